"""Measures how far other regions lag behind this one. Any node can do so by asking the shards.

A node remembers which buckets are behind, and their last counts. It reads a bucket again only when that has changed.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from operator import itemgetter

from dwd.base.errors import Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, RegionId, stamp_ms
from dwd.meta.backlog_counter import LaggingBucket, ShardLag
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.backlog_pages import sum_parts
from dwd.meta.core.shard.replication.filters import fingerprint
from dwd.meta.core.shard.replication.queries import GetBacklogs
from dwd.meta.core.shard.replication.rows import Backlog, Feed, Share
from dwd.regions.replication import shard_config
from dwd.runtime.concurrency import iter_with_pauses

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
    if meta.view.federation() is None:
        return []
    if bucket:
        shares = await shard_config.read_replication_states(meta, group, bucket=bucket, deadline=deadline)
        candidates = {bucket: LaggingBucket(share=shares.get(bucket))} if group in meta.holders(bucket) else {}
    else:
        candidates = (await _read_shard_lag(meta, group, deadline)).lagging
    uncounted = (each.share for each in candidates.values() if exact or without_parked not in each.counts)
    behind = sum(not _is_delivered(share, feed) for share in uncounted if share for feed in share.feeds)
    seconds = COUNT_SECONDS / max(1, behind * len(meta.holders(bucket) if bucket else meta.shards()))
    count = partial(
        _count_feeds, meta, group, without_parked=without_parked, seconds=None if exact else seconds, deadline=deadline
    )
    per_bucket: list[Backlog] = []
    async for name, lagging in iter_with_pauses(sorted(candidates.items(), key=itemgetter(0))):
        backlogs = None if exact else lagging.counts.get(without_parked)
        if backlogs is None and (row := meta.view.bucket(name)):
            backlogs = await _read_bucket_backlogs(meta, group, row, lagging.share, count=count, deadline=deadline)
            if not any(backlog.is_estimate for backlog in backlogs):
                lagging.counts[without_parked] = backlogs
        per_bucket += backlogs or ()
    return per_bucket


async def read_high_watermark(meta: MetaClient, *, deadline: float) -> int:
    """Returns a timestamp that no change before the call exceeds, or 0 while some bucket is still being set up."""
    await meta.refresh_view(deadline=deadline)  # the view then has every bucket with a write
    mark = 0
    for group in meta.shards():
        shard = await _read_shard_lag(meta, group, deadline)
        if not all(each.is_set_up for each in shard.lagging.values()):
            return 0
        mark = max(mark, shard.newest)
    return mark


async def _read_shard_lag(meta: MetaClient, group: GroupId, deadline: float) -> ShardLag:
    """Returns the buckets of a shard that may have a backlog. A call that runs out of time leaves less to the next."""
    async with meta.shard_lags.lock(group, deadline=deadline) as (follower, shard):

        def see(name: str, share: Share | None) -> None:
            shard.lagging.pop(name, None)
            if not follower.holds(name) or (row := meta.view.bucket(name)) is None:
                return
            shard.newest = max(shard.newest, row.created, share.head if share else 0)
            if share is None or share.adopting or share.created != row.created:
                shard.lagging[name] = LaggingBucket(share=share, is_set_up=False)
            elif not _is_in_sync(meta, row, share):
                shard.lagging[name] = LaggingBucket(share=share)
            else:
                for feed in share.feeds:
                    meta.backlogs.forget(group, name, feed.region)

        await follower.poll(deadline=deadline)
        if follower.is_scanning:  # a scan does not show the buckets that are gone
            follower.repeat(name for name in shard.lagging if not meta.view.has_bucket(name))
        while not follower.is_current:
            await follower.continue_scan(see, deadline=deadline)
            await follower.show_changed(see, deadline=deadline)
        return ShardLag(lagging=dict(shard.lagging), newest=shard.newest)


def _is_in_sync(meta: MetaClient, row: BucketRow, share: Share) -> bool:
    """Returns whether the shard replicates the bucket to all its regions, and they have acknowledged everything."""
    peers = _get_filters_by_peer(meta, row, share)
    is_following = _is_share_of(meta, row, share) and _list_following(share, peers) == peers.keys()
    return is_following and all(_is_delivered(share, feed) for feed in share.feeds)


async def _read_bucket_backlogs(
    meta: MetaClient,
    group: GroupId,
    row: BucketRow,
    share: Share | None,
    *,
    count: Callable[[Share], Awaitable[Sequence[Backlog]]],
    deadline: float,
) -> list[Backlog]:
    """Returns one bucket's backlogs in a shard.

    If the shard is not yet set up to replicate the bucket to a region, that region is assumed to lack every object.
    """
    peers = _get_filters_by_peer(meta, row, share)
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
    row = meta.view.bucket(bucket)
    share = (await shard_config.read_replication_states(meta, group, bucket=bucket, deadline=deadline)).get(bucket)
    if row is not None and share is not None and _is_share_of(meta, row, share):
        following = _list_following(share, _get_filters_by_peer(meta, row, share))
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
    if seconds is None:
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


def _get_filters_by_peer(meta: MetaClient, row: BucketRow, share: Share | None) -> dict[RegionId, str]:
    """Returns a fingerprint of the bucket's replication filters for each peer region.

    If the bucket's settings are unreadable, it uses the fingerprints that the shard has stored in `share`.
    """
    if (federation := meta.view.federation()) is None:
        return {}
    settings = shard_config.try_get_replication(meta.view, row.name)
    if settings is not None:
        return {region.number: fingerprint(settings.encode_filters(region)) for region in settings.peers(federation)}
    members = {region.number: "" for region in federation.peers()}
    return members if share is None else {feed.region: feed.filters for feed in share.feeds if feed.region in members}
