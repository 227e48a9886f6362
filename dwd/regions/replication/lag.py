"""Measures how far other regions lag behind this one. Any node can do so by asking the shards."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, RegionId, stamp_ms
from dwd.base.regions import Federation
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.backlog_pages import sum_parts
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import BATCHES_VERSION, GetBacklogs
from dwd.meta.core.shard.replication.rows import Backlog, Feed, Share
from dwd.regions.replication import shard_config

COUNT_SECONDS = 1.0
"""The time that one call spends on counting long backlogs, in all shards together (`dwd.meta.backlog_counter`)."""


@frozen
class Lag:
    """The sum of several replication backlogs.

    `seconds` is the age of the oldest change, and `parked` counts dead letters (changes that were rejected).
    """

    seconds: float
    operations: int
    bytes: int
    parked: int
    is_estimate: bool = False


def lag_of(found: Sequence[Backlog], now_unix_ms: int) -> Lag:
    """Returns the sum of the backlogs. `seconds` is zero only if `found` is empty."""
    return Lag(
        seconds=max((max(now_unix_ms - stamp_ms(backlog.oldest), 1) for backlog in found), default=0) / 1000,
        operations=sum(backlog.operations for backlog in found),
        bytes=sum(backlog.bytes for backlog in found),
        parked=sum(backlog.parked for backlog in found),
        is_estimate=any(backlog.is_estimate for backlog in found),
    )


async def read_backlogs(
    meta: MetaClient, *, bucket: str = "", without_parked: bool = False, exact: bool = False, deadline: float
) -> tuple[Backlog, ...]:
    """Returns each region's backlog for every bucket, or only for `bucket`, summed over the shards.

    An empty result proves that every write before the call has been replicated. The figures of a long backlog
    may be too high (`is_estimate`), unless `exact` is set. Raises as `MetaClient` does.
    """
    await meta.refresh_view(deadline=deadline)
    per_shard: list[Backlog] = []
    for group in meta.holders(bucket) if bucket else meta.shards():
        per_shard += await read_shard_backlogs(
            meta, group, bucket=bucket, without_parked=without_parked, exact=exact, deadline=deadline
        )
    return sum_backlogs(per_shard)


def sum_backlogs(found: Iterable[Backlog]) -> tuple[Backlog, ...]:
    """Sums the backlogs by bucket and region, and returns them sorted."""
    parts: dict[tuple[str, RegionId], list[Backlog]] = {}
    for backlog in found:
        parts.setdefault((backlog.bucket, backlog.region), []).append(backlog)
    return tuple(filter(None, (sum_parts(tuple(parts[key])) for key in sorted(parts))))


async def read_shard_backlogs(
    meta: MetaClient,
    group: GroupId,
    *,
    bucket: str = "",
    without_parked: bool = False,
    exact: bool = False,
    deadline: float,
) -> list[Backlog]:
    """Returns each region's backlogs in one shard."""
    federation = meta.view.federation()
    if federation is None:
        return []
    shares = await shard_config.read_replication_states(meta, group, bucket=bucket, deadline=deadline)
    behind = sum(not _is_delivered(share, feed) for share in shares.values() for feed in share.feeds)
    seconds = COUNT_SECONDS / max(1, behind * len(meta.holders(bucket) if bucket else meta.shards()))
    count = partial(
        _count_feeds, meta, group, without_parked=without_parked, seconds=None if exact else seconds, deadline=deadline
    )
    per_bucket: list[Backlog] = []
    for row in (meta.view.bucket(bucket),) if bucket else meta.view.buckets():
        if row is not None and group in meta.holders(row.name):
            per_bucket += await _read_bucket_backlogs(
                meta, group, federation, row, shares.get(row.name), count=count, deadline=deadline
            )
    return per_bucket


async def _read_bucket_backlogs(
    meta: MetaClient,
    group: GroupId,
    federation: Federation,
    row: BucketRow,
    share: Share | None,
    *,
    count: Callable[[Share], Awaitable[Sequence[Backlog]]],
    deadline: float,
) -> list[Backlog]:
    """Returns one bucket's backlogs in a shard.

    If the shard is not yet set up to replicate the bucket to a region, that region is assumed to lack every object.
    """
    peers = _get_filters_by_peer(meta, federation, row, share)
    by_region: dict[RegionId, Backlog] = {}
    following: set[RegionId] = set()
    if share is not None and _is_share_of(meta, row, share):
        following = _list_following(share, peers)
        by_region = {backlog.region: backlog for backlog in await count(share)}
    if unknown := set(peers) - following:
        for usage in (await meta.read_group(group, GetUsage(bucket=row.name), deadline=deadline)).buckets:
            for region in unknown if usage.objects else ():
                by_region[region] = Backlog(
                    bucket=row.name, region=region, operations=usage.objects, bytes=usage.bytes, oldest=row.created
                )
    return [by_region[region] for region in peers if region in by_region]


async def has_complete_feed(
    meta: MetaClient, group: GroupId, bucket: str, region: RegionId, *, deadline: float
) -> bool:
    """Returns whether the shard tracks every change of the bucket that the region lacks.

    It returns False only if the shard has no objects of the bucket, and otherwise raises Unavailable.
    """
    federation, row = meta.view.federation(), meta.view.bucket(bucket)
    share = (await shard_config.read_replication_states(meta, group, bucket=bucket, deadline=deadline)).get(bucket)
    if federation is not None and row is not None and share is not None and _is_share_of(meta, row, share):
        following = _list_following(share, _get_filters_by_peer(meta, federation, row, share))
        if region in following:
            return True
    usages = (await meta.read_group(group, GetUsage(bucket=bucket), deadline=deadline)).buckets
    if share is not None or any(usage.objects for usage in usages):
        message = f"bucket {bucket} is still being prepared for replication, so any of its objects may be lacking"
        raise Unavailable("geo.not_shared", message, hint="try again soon")
    return False


def _is_share_of(meta: MetaClient, row: BucketRow, share: Share) -> bool:
    return (share.created, share.identity) == (row.created, meta.view.shared_bucket_id(row.name))


def _list_following(share: Share, filters_by_peer: Mapping[RegionId, str]) -> set[RegionId]:
    """Returns the regions whose feed has every version that they are to receive."""
    feeds = () if share.adopting else share.feeds
    return {feed.region for feed in feeds if feed.filters == filters_by_peer.get(feed.region)}


async def _count_feeds(
    meta: MetaClient, group: GroupId, share: Share, *, without_parked: bool, seconds: float | None, deadline: float
) -> Sequence[Backlog]:
    """Returns the backlogs of the regions that the shard replicates the bucket to, spending `seconds` on each.

    The count is exact without `seconds`.
    """
    if seconds is None or meta.version(CONTROL_GROUP) < BATCHES_VERSION:
        if all(_is_delivered(share, feed) for feed in share.feeds):
            return ()
        query = GetBacklogs(bucket=share.bucket, without_parked=without_parked)
        return (await meta.read_group(group, query, deadline=deadline)).backlogs
    backlogs = []
    for feed in share.feeds:
        if _is_delivered(share, feed):
            meta.backlogs.forget(group, share.bucket, feed.region)
        elif backlog := await meta.backlogs.count(
            group, share, feed, without_parked=without_parked, seconds=seconds, deadline=deadline
        ):
            backlogs.append(backlog)
    return backlogs


def _is_delivered(share: Share, feed: Feed) -> bool:
    return (feed.cursor, feed.small_due_unix_ms, feed.large_due_unix_ms) == (share.head, None, None)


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
