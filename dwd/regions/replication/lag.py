"""Measures how far other regions lag behind this one. Any node can do so by asking the shards."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, RegionId, stamp_ms
from dwd.base.regions import Federation
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import GetBacklogs
from dwd.meta.core.shard.replication.rows import Backlog, Share
from dwd.regions.replication import shard_config


@frozen
class Lag:
    """Several backlogs as one. `seconds` is the age of the oldest change in them."""

    seconds: float
    operations: int
    bytes: int
    parked: int


def lag_of(found: Sequence[Backlog], now_unix_ms: int) -> Lag:
    """Returns the sum of the backlogs. Its seconds are zero only where there is none."""
    return Lag(
        seconds=max((max(now_unix_ms - stamp_ms(one.oldest), 1) for one in found), default=0) / 1000,
        operations=sum(one.operations for one in found),
        bytes=sum(one.bytes for one in found),
        parked=sum(one.parked for one in found),
    )


async def backlogs(
    meta: MetaClient, *, bucket: str = "", without_parked: bool = False, deadline: float
) -> tuple[Backlog, ...]:
    """Returns what each region lacks of each bucket, or of this one, summed over the shards.

    An empty answer proves that all that was written before the call has arrived. Raises as `MetaClient` does.
    """
    await meta.refresh_view(deadline=deadline)
    found: list[Backlog] = []
    for group in meta.holders(bucket) if bucket else meta.shards():
        found += await shard_backlogs(meta, group, bucket=bucket, without_parked=without_parked, deadline=deadline)
    return summed(found)


def summed(found: Iterable[Backlog]) -> tuple[Backlog, ...]:
    """Returns one backlog for each bucket and region, in their order."""
    sums: dict[tuple[str, RegionId], Backlog] = {}
    for one in found:
        before = sums.get((one.bucket, one.region))
        sums[one.bucket, one.region] = one if before is None else _added(before, one)
    return tuple(sums[key] for key in sorted(sums))


async def shard_backlogs(
    meta: MetaClient, group: GroupId, *, bucket: str = "", without_parked: bool = False, deadline: float
) -> list[Backlog]:
    """Returns what each region lacks of one shard."""
    federation = meta.view.federation()
    if federation is None:
        return []
    shares = await shard_config.shares_of(meta, group, bucket=bucket, deadline=deadline)
    found: list[Backlog] = []
    for row in (meta.view.bucket(bucket),) if bucket else meta.view.buckets():
        if row is not None and group in meta.holders(row.name):
            found += await _of_bucket(
                meta, group, federation, row, shares.get(row.name), without_parked=without_parked, deadline=deadline
            )
    return found


async def _of_bucket(
    meta: MetaClient,
    group: GroupId,
    federation: Federation,
    row: BucketRow,
    share: Share | None,
    *,
    without_parked: bool,
    deadline: float,
) -> list[Backlog]:
    """A region that does not follow all of the bucket yet lacks all of it, as far as anybody knows."""
    peers = _followers(meta, federation, row, share)
    found: dict[RegionId, Backlog] = {}
    following: set[RegionId] = set()
    if share is not None and (share.created, share.identity) == (row.created, meta.view.shared_bucket(row.name)):
        following = (
            set() if share.adopting else {feed.region for feed in share.feeds if feed.filters == peers.get(feed.region)}
        )
        states = {(feed.cursor, feed.small_due_unix_ms, feed.large_due_unix_ms) for feed in share.feeds}
        if states - {(share.head, None, None)}:
            query = GetBacklogs(bucket=row.name, without_parked=without_parked)
            answer = await meta.read_group(group, query, deadline=deadline)
            found = {one.region: one for one in answer.backlogs}
    if unknown := set(peers) - following:
        for usage in (await meta.read_group(group, GetUsage(bucket=row.name), deadline=deadline)).buckets:
            for region in unknown if usage.objects else ():
                found[region] = Backlog(
                    bucket=row.name, region=region, operations=usage.objects, bytes=usage.bytes, oldest=row.created
                )
    return [found[region] for region in peers if region in found]


def _followers(meta: MetaClient, federation: Federation, row: BucketRow, share: Share | None) -> dict[RegionId, str]:
    """Returns the fingerprint of each one's filters. A bucket whose settings cannot be read stays shared as it was."""
    settings = shard_config.readable_replication(meta.view, row.name)
    if settings is not None:
        return {region.number: fingerprint(settings.filters(region)) for region in settings.peers(federation)}
    members = {region.number: "" for region in federation.peers()}
    return members if share is None else {feed.region: feed.filters for feed in share.feeds if feed.region in members}


def _added(one: Backlog, other: Backlog) -> Backlog:
    return replace(
        one,
        operations=one.operations + other.operations,
        bytes=one.bytes + other.bytes,
        oldest=min(one.oldest, other.oldest),
        parked=one.parked + other.parked,
        newest=max(one.newest, other.newest),
    )
