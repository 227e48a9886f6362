"""Tries what buckets share: shards, durability profiles, remote tiers and keys in Vault.

Invariant: no trial commits an object. A probe is a block that no metadata refers to, so listings, versions, events,
replication, quotas and backups never see it. If the node dies during a trial, the orphan sweep deletes the block.
"""

import secrets
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from dwd.base.blocks import Owner
from dwd.base.errors import Corrupt, InvalidArgument, NoSpace, Unavailable
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, GroupId, hex_id
from dwd.base.policy import Policy
from dwd.base.settings.keys import split_key
from dwd.base.units import KIB, MIB, join_first_few
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.one_node_writes import Permission, judge_one_node_writes
from dwd.blocks.placement.settings import CLASS_PLACES
from dwd.blocks.remote_tiers import LOST
from dwd.blocks.store import PROBE_KEY, ErasureBlockStore
from dwd.meta.core.control.rows import NamedKeyRow, Standing
from dwd.meta.core.shard.commands import DropStaged, GetSchemeUse
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, FindBlocks
from dwd.net.keys.vault import is_in_vault
from dwd.objects.bodies import GivenBody
from dwd.objects.context import Context, policy_for
from dwd.objects.tiering.remote_tiers import RemoteTiers
from dwd.objects.upload import Target, Upload
from dwd.regions.failover.core.trial_results import Dependency
from dwd.regions.failover.trials.samples import key_dependency, read_tier_block
from dwd.regions.failover.trials.survey import Survey
from dwd.regions.failover.trials.tier_blocks import TierBlockFinder
from dwd.runtime.concurrency import iter_with_pauses

PROBE_SIZES = (64 * KIB, 256 * KIB, MIB, 4 * MIB)
"""The probe has the first of these sizes that is stored like a full block. Small blocks are only copied."""
TIER_REQUESTS = 2
LISTED_WHOLE_MAX = 100
"""A listing of a tier with fewer names than this is taken to be complete."""

Trial = Callable[[float], Awaitable[None]]
"""Tries a dependency by the given monotonic deadline, and raises a DwError if it does not work, or NotTriedError."""
_Users = dict[tuple[Policy, Permission], dict[str, Target]]
"""For each way of writing, the buckets that use it, each with a probe."""


class DependencyTrials:
    def __init__(self, context: Context, store: ErasureBlockStore, tiers: RemoteTiers, finder: TierBlockFinder) -> None:
        self._finder = finder
        self._context, self._meta, self._store, self._tiers = context, context.meta, store, tiers

    async def list_trials(self, survey: Survey) -> dict[Dependency, Trial]:
        """Returns everything that the surveyed buckets depend on, each with its trial."""
        if not survey.buckets:
            return {}
        profiles = self._list_profiles(await self._group_by_policy(survey))
        return dict((*self._list_shards(survey), *profiles, *self._list_external(survey)))

    def _list_shards(self, survey: Survey) -> Iterator[tuple[Dependency, Trial]]:
        for group, names in survey.shards.items():
            action = f"read and write the metadata of shard {group}"
            shard = Dependency(
                name=shard_dependency(group), action=action, command="dwctl why cluster", buckets=tuple(names)
            )
            yield shard, partial(self._try_shard, group, names[0])

    async def _group_by_policy(self, survey: Survey) -> _Users:
        """Resolves the settings only once for all buckets that have the same policy and no settings of their own."""
        topology = self._meta.view.topology()
        classes = ["", *(name for name in CLASS_PLACES if self._find_class_place(name))]
        configured = {split_key(row.name)[1].bucket async for row in iter_with_pauses(topology.settings)}
        resolved: dict[tuple[Policy, str], tuple[Permission, list[Policy]]] = {}
        users: _Users = defaultdict(dict)
        async for row in iter_with_pauses(survey.buckets.values()):
            key = row.policy, row.name if row.name in configured else ""
            if key not in resolved:
                policies = [policy_for(self._context, row, storage_class) for storage_class in classes]
                resolved[key] = judge_one_node_writes(row.name, policies[0], topology), policies
            permission, policies = resolved[key]
            for storage_class, policy in zip(classes, policies, strict=True):
                users[policy, permission].setdefault(row.name, Target(row, PROBE_KEY, storage_class))
        return users

    def _list_profiles(self, users: _Users) -> Iterator[tuple[Dependency, Trial]]:
        for (policy, permission), targets in users.items():
            target, profile = next(iter(targets.values())), policy.profile
            with suppress(InvalidArgument, Unavailable):  # the trial reports it
                profile = self._store.resolve_policy(policy).profile.scheme
            in_class = f" for class {target.storage_class}" if target.storage_class else ""
            dependency = Dependency(
                name=f"profile {policy} {permission.name}",
                action=f"write in profile {profile}{in_class} ({join_first_few(list(targets))})",
                command="dwctl device list",
                buckets=tuple(targets),
            )
            yield dependency, partial(self._try_profile, target, policy)

    def _list_external(self, survey: Survey) -> Iterator[tuple[Dependency, Trial]]:
        configured = filter(is_remote_tier, map(self._find_class_place, CLASS_PLACES))
        for scheme in sorted({*survey.tiers, *configured}):
            holders = survey.tiers.get(scheme, {})
            dependency = Dependency(
                name=scheme,
                action=f"read from tier {self._meta.view.topology().setting(scheme) or scheme}",
                command="dwctl remote list",
                buckets=tuple(name for names in holders.values() for name in names),
                requests=TIER_REQUESTS,
            )
            yield dependency, partial(self._try_tier, scheme, survey)
        for row in self._meta.view.named_keys().values():
            if row.standing is Standing.ENABLED and is_in_vault(row.sealed_key):
                action, name = f"fetch named key {row.name}", key_dependency(row.name)
                dependency = Dependency(
                    name=name, action=action, command="dwctl keyring list", requests=1, named_key=row.name
                )
                yield dependency, partial(self._try_key, row)

    def _find_class_place(self, storage_class: str) -> str:
        return CLASS_PLACES[storage_class].effective_value(self._meta.view.topology()) or ""

    async def _try_shard(self, group: GroupId, bucket: str, deadline: float) -> None:
        """Commits the end of an upload that never began, which changes nothing."""
        for node, shortage in self._meta.disk_shortages.by_node().items():
            if group in shortage.full_shards:
                raise NoSpace("meta.no_space", f"the metadata disk of node {hex_id(node)} is full")
        command = DropStaged(bucket=bucket, key=PROBE_KEY, staged=self._meta.random_id())
        await self._meta.shard(group, command, deadline=deadline)

    async def _try_profile(self, target: Target, policy: Policy, deadline: float) -> None:
        """Uploads a probe as PutObject does, reads it back, and discards it in place of the commit."""
        profile = self._store.resolve_policy(policy).profile
        full = self._store.choose_scheme(profile, PROBE_SIZES[-1])
        data = secrets.token_bytes(next(n for n in PROBE_SIZES if self._store.choose_scheme(profile, n) == full))
        upload = Upload(self._context, target, lambda: None, inline=False, deadline=deadline)
        stored, owner = await upload.run(GivenBody(data)), Owner(bucket=target.row.name, key=target.key)
        try:
            pieces = []
            for block in stored.blocks:
                pieces += await self._store.read(block, owner=owner, offset=0, length=block.length, deadline=deadline)
        finally:
            await upload.discard()
        if b"".join(pieces) != data:
            raise Corrupt("failover.probe_differs", "the probe was read back with other contents")

    async def _try_tier(self, scheme: str, survey: Survey, deadline: float) -> None:
        """Lists the tier, and reads a block of a replicated bucket if any has blocks there."""
        names, holders = await self._tiers.list_names(scheme, ""), survey.tiers.get(scheme, {})
        query = FindBlocks(blocks=tuple(_parse_block_ids(names[:QUERY_PAGE_MAX])))
        is_any_listed = False
        for group in holders:
            page = await self._meta.read_group(group, query, deadline=deadline)
            listed = [block for block in page.blocks if block.stored.profile == scheme]
            is_any_listed |= bool(listed)
            if blocks := [block for block in listed if block.bucket in survey.buckets]:
                return await read_tier_block(self._context, secrets.choice(blocks), [group], deadline)
        for group in holders if len(names) < LISTED_WHOLE_MAX and not is_any_listed else ():
            if (await self._meta.read_group(group, GetSchemeUse(scheme=scheme), deadline=deadline)).blocks:
                raise Corrupt(LOST, "it lists none of the blocks that were stored there")
        if holders:
            block = await self._finder.find(survey, min(map(min, holders.values())), scheme, deadline)
            await read_tier_block(self._context, block, holders, deadline)
        return None

    async def _try_key(self, row: NamedKeyRow, _deadline: float) -> None:
        if (vault := self._context.keys.vault) is not None:
            await vault.refresh(row.name, row.sealed_key)
        self._context.keys.named_key(row.name)


def shard_dependency(group: GroupId) -> str:
    """Returns the name under which a shard's result is stored."""
    return f"shard {group}"


def _parse_block_ids(names: Sequence[str]) -> Iterator[BlockId]:
    for name in names:
        with suppress(ValueError):
            if len(block := bytes.fromhex(name)) == BLOCK_ID_BYTES:
                yield BlockId(block)
