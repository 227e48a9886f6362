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
    """The sum of several replication backlogs.

    `seconds` is the age of the oldest change, and `parked` counts dead letters (changes that were rejected).
    """

    seconds: float
    operations: int
    bytes: int
    parked: int


def lag_of(found: Sequence[Backlog], now_unix_ms: int) -> Lag:
    """Returns the sum of the backlogs. `seconds` is zero only if `found` is empty."""
    return Lag(
        seconds=max((max(now_unix_ms - stamp_ms(backlog.oldest), 1) for backlog in found), default=0) / 1000,
        operations=sum(backlog.operations for backlog in found),
        bytes=sum(backlog.bytes for backlog in found),
        parked=sum(backlog.parked for backlog in found),
    )


async def read_backlogs(
    meta: MetaClient, *, bucket: str = "", without_parked: bool = False, deadline: float
) -> tuple[Backlog, ...]:
    """Returns each region's backlog for every bucket, or only for `bucket`, summed over the shards.

    An empty result proves that every write before the call has been replicated. Raises as `MetaClient` does.
    """
    await meta.refresh_view(deadline=deadline)
    per_shard: list[Backlog] = []
    for group in meta.holders(bucket) if bucket else meta.shards():
        per_shard += await read_shard_backlogs(
            meta, group, bucket=bucket, without_parked=without_parked, deadline=deadline
        )
    return sum_backlogs(per_shard)


def sum_backlogs(found: Iterable[Backlog]) -> tuple[Backlog, ...]:
    """Sums the backlogs by bucket and region, and returns them sorted."""
    sums: dict[tuple[str, RegionId], Backlog] = {}
    for backlog in found:
        before = sums.get((backlog.bucket, backlog.region))
        sums[backlog.bucket, backlog.region] = backlog if before is None else _add_backlogs(before, backlog)
    return tuple(sums[key] for key in sorted(sums))


async def read_shard_backlogs(
    meta: MetaClient, group: GroupId, *, bucket: str = "", without_parked: bool = False, deadline: float
) -> list[Backlog]:
    """Returns each region's backlogs in one shard."""
    federation = meta.view.federation()
    if federation is None:
        return []
    shares = await shard_config.read_replication_states(meta, group, bucket=bucket, deadline=deadline)
    per_bucket: list[Backlog] = []
    for row in (meta.view.bucket(bucket),) if bucket else meta.view.buckets():
        if row is not None and group in meta.holders(row.name):
            per_bucket += await _read_bucket_backlogs(
                meta, group, federation, row, shares.get(row.name), without_parked=without_parked, deadline=deadline
            )
    return per_bucket


async def _read_bucket_backlogs(
    meta: MetaClient,
    group: GroupId,
    federation: Federation,
    row: BucketRow,
    share: Share | None,
    *,
    without_parked: bool,
    deadline: float,
) -> list[Backlog]:
    """Returns one bucket's backlogs in a shard.

    If the shard is not yet set up to replicate the bucket to a region, that region is assumed to lack every object.
    """
    peers = _get_filters_by_peer(meta, federation, row, share)
    by_region: dict[RegionId, Backlog] = {}
    following: set[RegionId] = set()
    if share is not None and (share.created, share.identity) == (row.created, meta.view.shared_bucket_id(row.name)):
        following = (
            set() if share.adopting else {feed.region for feed in share.feeds if feed.filters == peers.get(feed.region)}
        )
        states = {(feed.cursor, feed.small_due_unix_ms, feed.large_due_unix_ms) for feed in share.feeds}
        if states - {(share.head, None, None)}:
            query = GetBacklogs(bucket=row.name, without_parked=without_parked)
            answer = await meta.read_group(group, query, deadline=deadline)
            by_region = {backlog.region: backlog for backlog in answer.backlogs}
    if unknown := set(peers) - following:
        for usage in (await meta.read_group(group, GetUsage(bucket=row.name), deadline=deadline)).buckets:
            for region in unknown if usage.objects else ():
                by_region[region] = Backlog(
                    bucket=row.name, region=region, operations=usage.objects, bytes=usage.bytes, oldest=row.created
                )
    return [by_region[region] for region in peers if region in by_region]


def _get_filters_by_peer(
    meta: MetaClient, federation: Federation, row: BucketRow, share: Share | None
) -> dict[RegionId, str]:
    """Returns a fingerprint of the bucket's replication filters for each peer region.

    If the bucket's settings are unreadable, it uses the fingerprints that the shard has stored in `share`.
    """
    settings = shard_config.try_get_replication(meta.view, row.name)
    if settings is not None:
        return {region.number: fingerprint(settings.encode_filters(region)) for region in settings.peers(federation)}
    members = {region.number: "" for region in federation.peers()}
    return members if share is None else {feed.region: feed.filters for feed in share.feeds if feed.region in members}


def _add_backlogs(first: Backlog, second: Backlog) -> Backlog:
    return replace(
        first,
        operations=first.operations + second.operations,
        bytes=first.bytes + second.bytes,
        oldest=min(first.oldest, second.oldest),
        parked=first.parked + second.parked,
        newest=max(first.newest, second.newest),
    )
