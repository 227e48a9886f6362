"""How much buckets hold, over all shards."""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Collection, Mapping, Sequence

from dwd.base.ids import GroupId
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import GetUsage
from dwd.meta.core.shard.replication.conflict_commands import CountConflicts
from dwd.meta.core.shard.rows import Usage

LOOKED_UP_MAX = 1_000
"""For more buckets every shard is asked: finding out which shards hold each of them would take longer."""


async def buckets_of(meta: MetaClient, user: str) -> list[str]:
    """The names of a user's buckets, in order. Others have a turn of the loop for each page: there may be many."""
    found: list[str] = []
    for page in meta.view.bucket_pages(user):
        found += (row.name for row in page)
        await asyncio.sleep(0)
    return found


async def usage(meta: MetaClient, buckets: Collection[str], *, deadline: float) -> AsyncIterator[Usage]:
    """What each shard holds of the buckets. Raises Unavailable, DeadlineExceeded."""
    for group, names in by_shard(meta, buckets).items():
        for found in await usage_in(meta, group, names, deadline=deadline):
            yield found


def by_shard(meta: MetaClient, buckets: Collection[str]) -> Mapping[GroupId, Sequence[str]]:
    """The shards that may hold something of the buckets, and of which, in order."""
    names = sorted(buckets)
    if len(names) > LOOKED_UP_MAX:
        return {held.group: names for held in meta.view.shard_ranges()}
    found: dict[GroupId, list[str]] = {}
    for name in names:
        for group in meta.holders(name):
            found.setdefault(group, []).append(name)
    return found


async def usage_in(meta: MetaClient, group: GroupId, buckets: Sequence[str], *, deadline: float) -> list[Usage]:
    """What one shard holds of the buckets, which are given in order. Each page begins with one that is wanted: so few
    are found at once among many others, and many take no more questions than there are pages.
    """
    found: list[Usage] = []
    at, more = 0, True
    while more and at < len(buckets):
        query = GetUsage(after=_just_before(buckets[at]), limit=len(buckets) - at)
        page = await meta.read_group(group, query, deadline=deadline)
        more = page.more
        end = bisect_right(buckets, page.buckets[-1].bucket) if more else len(buckets)
        wanted = frozenset(buckets[at:end])
        found += (one for one in page.buckets if one.bucket in wanted)
        at = end
    return found


async def conflict_bytes_in(meta: MetaClient, group: GroupId, *, deadline: float) -> dict[str, int]:
    """Returns the bytes of one shard's open conflict records, by bucket. The shard reads the row of each record."""
    if meta.view.federation() is None:
        return {}
    return {
        one.bucket: one.bytes for one in (await meta.read_group(group, CountConflicts(), deadline=deadline)).buckets
    }


def _just_before(bucket: str) -> str:
    """Sorts after every name of a bucket that sorts before this one."""
    return f"{bucket[:-1]}{chr(ord(bucket[-1]) - 1)}\x7f"
