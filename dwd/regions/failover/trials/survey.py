"""Finds the replicated buckets of this region, and the profiles and tiers in which each has data."""

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX, GetHoldings
from dwd.meta.usage import usage_in
from dwd.regions.failover.core.trial_results import Stock
from dwd.regions.replication.shard_config import read_all_settings
from dwd.runtime.concurrency import iter_with_pauses, map_concurrent


@frozen
class Survey:
    """The buckets that this region stores together with another one."""

    buckets: Mapping[str, BucketRow]
    shards: Mapping[GroupId, Sequence[str]]
    """The sorted names of the buckets whose keys each shard may hold."""
    stocks: Mapping[str, Stock]
    """An entry for each bucket that has objects."""
    tiers: Mapping[str, Mapping[GroupId, Sequence[str]]]
    """For the scheme of each remote tier, the shards and buckets that have blocks there."""
    silent: Mapping[GroupId, str]
    """The shards that did not answer, each with the reason."""


async def survey_buckets(meta: MetaClient, clock: Clock, *, deadline: float) -> Survey:
    """Reads the shards' running totals, so its cost does not depend on the number of objects."""
    buckets, shards = await _find_replicated_buckets(meta), defaultdict[GroupId, list[str]](list)
    async for name in iter_with_pauses(buckets):
        for group in meta.holders(name):
            shards[group].append(name)
    schemes, silent = defaultdict[str, set[str]](set), dict[GroupId, str]()
    tiers: dict[str, dict[GroupId, list[str]]] = {}

    async def read_shard(group: GroupId) -> None:
        try:
            async with asyncio.timeout(deadline - clock.monotonic()):
                stored = await _read_schemes(meta, group, shards[group], deadline)
        except InvariantViolation:
            raise
        except (DwError, TimeoutError) as error:
            silent[group] = error.message if isinstance(error, DwError) else "it did not answer in time"
            return
        for name, used in stored.items():
            schemes[name] |= used
            for scheme in filter(is_remote_tier, used):
                tiers.setdefault(scheme, {}).setdefault(group, []).append(name)

    await map_concurrent(shards, read_shard)
    stocks = {
        name: Stock(
            contents=" ".join((f"{buckets[name].created:x}", *sorted(used))),
            tiers=tuple(filter(is_remote_tier, sorted(used))),
        )
        for name, used in sorted(schemes.items())
    }
    return Survey(buckets=buckets, shards=shards, stocks=stocks, tiers=tiers, silent=silent)


async def _find_replicated_buckets(meta: MetaClient) -> dict[str, BucketRow]:
    if (federation := meta.view.federation()) is None:
        return {}
    peers, all_settings = federation.peers(), await read_all_settings(meta.view)
    return {
        row.name: row
        async for row in meta.view.iter_buckets()
        if row.state is BucketState.ACTIVE
        and (settings := all_settings.get(row.name))
        and settings.is_stored_in(federation.own)
        and any(map(settings.is_stored_in, peers))
    }


async def _read_schemes(meta: MetaClient, group: GroupId, names: Sequence[str], deadline: float) -> dict[str, set[str]]:
    """Returns the schemes of the blocks of each named bucket that has objects or blocks in the shard."""
    usages = await usage_in(meta, group, names, deadline=deadline)
    schemes: dict[str, set[str]] = {usage.bucket: set() for usage in usages if usage.objects or usage.bytes}
    wanted, after = frozenset(names), ""
    while True:
        query = GetHoldings(bucket="", limit=QUERY_PAGE_MAX, after=after)
        page = await meta.read_group(group, query, deadline=deadline)
        for holding in page.holdings:
            if holding.bucket in wanted:
                schemes.setdefault(holding.bucket, set()).add(holding.profile)
        if not page.more:
            return schemes
        after = page.holdings[-1].bucket
