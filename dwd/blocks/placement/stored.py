"""Totals the stored data by redundancy profile, to estimate the cost and risk of a layout change.

A layout is the table that assigns blocks to devices. A profile is the redundancy that a bucket asks for, and a scheme
is how a block is actually stored.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable
from dataclasses import replace

from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId
from dwd.base.policy import Policy
from dwd.base.settings.declaration import TIER, Stored
from dwd.blocks.placement.core.conversion import is_auto
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import fragment_losses
from dwd.blocks.placement.core.movement import Load
from dwd.blocks.placement.core.profiles import parse_scheme, scheme_for
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import group_buckets_by_policy
from dwd.blocks.placement.policies import choose_for_layout
from dwd.blocks.placement.settings import AUTO_CONVERT
from dwd.blocks.placement.topology import DeviceHealth, Topology
from dwd.meta.bucket_settings import list_configured_buckets
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import EVERY_BUCKET, GetHoldings, Holding
from dwd.meta.usage import iter_bucket_usage
from dwd.meta.view import BUCKETS_A_TURN, ControlView

BUCKETS_PER_PAGE = 500


async def read_block_counts(meta: MetaClient, group: GroupId, *, deadline: float) -> list[Holding]:
    """Returns a shard's block counts by bucket and scheme, without remote tiers.

    Raises Unavailable or DeadlineExceeded.
    """
    holdings, more = list[Holding](), True
    while more:
        query = GetHoldings(bucket=EVERY_BUCKET, limit=BUCKETS_PER_PAGE, after=holdings[-1].bucket if holdings else "")
        page = await meta.read_group(group, query, deadline=deadline)
        holdings += page.holdings
        more = page.more
    return [holding for holding in holdings if not is_remote_tier(holding.profile)]


async def read_profile_usage(meta: MetaClient, layout: Layout, *, deadline: float) -> tuple[Load, ...]:
    """Returns the stored bytes for each profile in use. Raises Unavailable or DeadlineExceeded.

    A bucket's bytes are split among its schemes in proportion to their block counts. Even an erasure-coded bucket
    stores its small blocks as replicas. Those blocks are counted under the bucket's profile. This never overstates
    their protection, because the profile tolerates no more failures than the replicas do.

    A bucket without block counts has all its bytes counted under its profile.
    """
    schemes: dict[str, Counter[str]] = {}
    for group in meta.shards():
        for holding in await read_block_counts(meta, group, deadline=deadline):
            schemes.setdefault(holding.bucket, Counter())[holding.profile] += holding.blocks
    settings, sizes, totals = meta.view.topology(), Counter[str](), Counter[Load]()
    groups = group_buckets_by_policy(meta.view)
    policies: dict[str, Policy] = {}
    for policy, names in groups.items():
        policies |= dict.fromkeys(names, policy)
    async for held in iter_bucket_usage(meta, policies, deadline=deadline):
        sizes[held.bucket] += held.stored
    block_totals, fragment_totals = Counter[Load](), Counter[Load]()
    empty = {policy: make_empty_usage(policy, layout, settings) for policy in groups}
    configured = list_configured_buckets(settings.settings, AUTO_CONVERT.name)
    # Of the empty buckets with one policy and no setting of their own, one stands for all.
    plain = (next((name for name in names if name not in configured), "") for names in groups.values())
    for number, bucket in enumerate(sorted(policies.keys() & {*plain, *configured, *sizes, *schemes}), 1):
        if not number % BUCKETS_A_TURN:
            await asyncio.sleep(0)
        policy = policies[bucket]
        own = replace(empty[policy], is_kept=not AUTO_CONVERT.effective_value(settings, bucket=bucket))
        counts = schemes.get(bucket) or Counter([own.profile.scheme])
        for scheme, blocks in counts.items():
            is_own = scheme in {own.profile.scheme, scheme_for(own.profile, 0).scheme}
            load = own if is_own else replace(own, profile=parse_scheme(scheme))
            totals[load] += -(-sizes[bucket] * blocks // counts.total())
            if bucket in schemes:
                block_totals[load] += blocks
                fragment_totals[load] += blocks * parse_scheme(scheme).fragments
    return tuple(
        replace(load, data_bytes=size, blocks=block_totals[load], fragments=fragment_totals[load])
        for load, size in totals.items()
    )


def make_empty_usage(policy: Policy, layout: Layout, settings: Stored) -> Load:
    """Returns a `Load` of zero bytes, with the profile that the policy gives to new blocks."""
    auto = replace(policy, tier=policy.tier or TIER.effective_value(settings)) if is_auto(policy) else None
    return Load(profile=choose_for_layout(policy, layout, settings).profile, data_bytes=0, auto=auto)


def count_tolerated_failures(holdings: Iterable[Holding], topology: Topology) -> int | None:
    """Returns how many more device failures the weakest of these blocks survives, or None without blocks."""
    up = {view.device: view.device for view in topology.devices().values() if view.health is DeviceHealth.UP}
    kinds = {(parse_scheme(held.profile), held.missing) for held in holdings if not is_remote_tier(held.profile)}
    # Fragments are usually missing because their devices are down, so the two are not added.
    spare = (
        scheme.parity - max(missing, fragment_losses(topology.layout(), scheme.fragments, up).now)
        for scheme, missing in kinds
    )
    return max(0, min(spare)) if kinds else None


def count_single_copy_buckets(view: ControlView, topology: Topology) -> int:
    """Counts the buckets whose profile, on the newest layout, has no redundancy."""
    try:
        layout = topology.layout()
    except Unavailable:
        return 0
    settings = view.topology()
    groups = group_buckets_by_policy(view).items()
    return sum(len(names) for policy, names in groups if not choose_for_layout(policy, layout, settings).profile.parity)
