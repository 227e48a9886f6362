"""Reads the storage usage of buckets across all shards."""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Collection, Mapping, Sequence

from dwd.base.ids import GroupId
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.conflict_commands import CountConflicts
from dwd.meta.core.shard.rows import Usage

LOOKED_UP_MAX = 1_000
"""The most buckets whose shards are looked up individually. For more buckets, querying every shard is faster."""


async def list_user_buckets(meta: MetaClient, user: str) -> list[str]:
    """Returns the sorted names of a user's buckets. Yields to the event loop after each page."""
    names: list[str] = []
    for page in meta.view.bucket_pages(user):
        names += (row.name for row in page)
        await asyncio.sleep(0)
    return names


async def iter_bucket_usage(
    meta: MetaClient, buckets: Collection[str], *, deadline: float, with_parts: bool = False
) -> AsyncIterator[Usage]:
    """Yields the usage of each bucket in each shard. Raises Unavailable or DeadlineExceeded."""
    for group, names in group_buckets_by_shard(meta, buckets).items():
        for bucket_usage in await usage_in(meta, group, names, deadline=deadline, with_parts=with_parts):
            yield bucket_usage


def group_buckets_by_shard(meta: MetaClient, buckets: Collection[str]) -> Mapping[GroupId, Sequence[str]]:
    """Maps each shard to the sorted names of the buckets whose keys it may hold."""
    names = sorted(buckets)
    if len(names) > LOOKED_UP_MAX:
        return {shard_range.group: names for shard_range in meta.view.shard_ranges()}
    names_by_shard: dict[GroupId, list[str]] = {}
    for name in names:
        for group in meta.holders(name):
            names_by_shard.setdefault(group, []).append(name)
    return names_by_shard


async def usage_in(
    meta: MetaClient, group: GroupId, buckets: Sequence[str], *, deadline: float, with_parts: bool = False
) -> list[Usage]:
    """Returns the usage of `buckets`, which must be sorted, in one shard.

    Each page starts at the next requested bucket. This skips unrelated buckets, and needs no more queries than a full
    listing.
    """
    usages: list[Usage] = []
    start, more = 0, True
    while more and start < len(buckets):
        query = GetUsage(after=_make_cursor_before(buckets[start]), limit=len(buckets) - start, with_parts=with_parts)
        page = await meta.read_group(group, query, deadline=deadline)
        more = page.more
        end = bisect_right(buckets, page.buckets[-1].bucket) if more else len(buckets)
        wanted = frozenset(buckets[start:end])
        usages += (row for row in page.buckets if row.bucket in wanted)
        start = end
    return usages


async def conflict_bytes_in(meta: MetaClient, group: GroupId, *, deadline: float) -> dict[str, int]:
    """Returns the bytes that unresolved cross-region write conflicts occupy in one shard, by bucket.

    To count them, the shard reads one row per conflict.
    """
    if meta.view.federation() is None:
        return {}
    return {
        row.bucket: row.bytes for row in (await meta.read_group(group, CountConflicts(), deadline=deadline)).buckets
    }


def _make_cursor_before(bucket: str) -> str:
    """Returns a cursor that sorts just before this bucket, and after every smaller bucket name."""
    return f"{bucket[:-1]}{chr(ord(bucket[-1]) - 1)}\x7f"
