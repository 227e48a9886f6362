"""Lists, counts and purges the trash of all shards. Callers check access."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from typing import NamedTuple

from dwd.base.clock import Clock
from dwd.base.ids import GroupId, Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.queries import QUERY_PAGE_MAX
from dwd.meta.core.shard.trash.commands import (
    DropTrash,
    GetTrashTotals,
    ListTrash,
    TrashCursor,
    TrashEntry,
    TrashPage,
    TrashTotal,
    TrashTotals,
)
from dwd.meta.trash.buckets import DeletedBucket, DeletedBuckets, can_return
from dwd.meta.trash.settings import trash_seconds
from dwd.runtime.concurrency import iter_with_pauses, map_concurrent

BUCKETS_AT_ONCE = 32
_NO_BUCKET = "-"
"""A name from which nothing is ever removed. Its trash is complete since the shard has had one."""


class Reach(NamedTuple):
    """How far back a bucket's trash is complete. Shards record this even while the trash is off."""

    start: Stamp
    """The time after which no removal is missing."""
    last_loss: Stamp
    """The time of the last removal that is known to be missing, or 0."""


class Trash:
    """The region's trash. Calls raise what `MetaClient` raises."""

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock

    def seconds(self, bucket: str = "") -> int:
        """Returns how long the bucket or the store keeps entries, or 0 if it keeps none."""
        return trash_seconds(self._meta.view.topology(), bucket)

    async def page(self, query: ListTrash) -> TrashPage:
        read = self._read_by_time if query.by_time else self._read_by_key
        return await self._meta.retry_on_wrong_shard(lambda: read(query), deadline=self._deadline())

    async def each(self, query: ListTrash) -> AsyncIterator[TrashEntry]:
        """Yields the entries of all pages."""
        while True:
            page = await self.page(query)
            for entry in page.entries:
                yield entry
            if page.next is None:
                return
            query = replace(query, after=page.next)

    def iter_shard_totals(self, group: GroupId, after: str = "") -> AsyncIterator[TrashTotal]:
        def read(after: str) -> Awaitable[TrashTotals]:
            return self._meta.read_group(group, GetTrashTotals(after=after), deadline=self._deadline())

        return iter_totals(read, after)

    def iter_totals(self, bucket: str = "", after: str = "") -> AsyncIterator[TrashTotal]:
        """Yields the totals of every bucket that has entries, or of those with one name, after a name or position."""

        def read(after: str) -> Awaitable[TrashTotals]:
            query = GetTrashTotals(bucket=bucket, after=after)
            return self._meta.retry_on_wrong_shard(lambda: self._sum_shards(query), deadline=self._deadline())

        return iter_totals(read, after)

    async def totals(self, bucket: str, after: str = "") -> list[TrashTotal]:
        return [total async for total in self.iter_totals(bucket, after)]

    async def read_reach(self, bucket: str, created: Stamp) -> Reach:
        async def read(group: GroupId) -> Reach:
            queries = (GetTrashTotals(bucket=name) for name in (_NO_BUCKET, bucket))
            began, start = [
                (await self._meta.read_group(group, query, deadline=self._deadline())).complete_since
                for query in queries
            ]
            last_loss = Stamp(start if start > began else 0)
            return Reach(Stamp(start) if created < began else last_loss, last_loss)

        shards = await self._meta.retry_on_wrong_shard(
            lambda: map_concurrent(self._meta.holders(bucket), read), deadline=self._deadline()
        )
        return Reach(max(shard.start for shard in shards), max(shard.last_loss for shard in shards))

    async def purge(self, command: DropTrash) -> int:
        """Drops all matching entries, and the deleted buckets that have none left. Returns the number of entries."""
        dropped, more = 0, True

        async def drop(group: GroupId) -> bool:
            nonlocal dropped
            receipt = await self._meta.shard(group, command, deadline=self._deadline())
            dropped += receipt.count
            return receipt.more

        while more:
            more = any(await self._ask_shards(command.bucket, drop))
        records = DeletedBuckets(self._meta, self._clock).records
        async for kept in records.each(command.bucket and f"{command.bucket}/{command.created or ''}"):
            await self.forget_if_empty(kept.value)
            await asyncio.sleep(0)  # a read of the local replica does not yield
        return dropped

    async def forget_if_empty(self, bucket: DeletedBucket) -> None:
        """Deletes the key and the settings of a deleted bucket, unless it has entries."""
        query = ListTrash(bucket=bucket.name, created=bucket.created, by_time=True, limit=1)
        if can_return(self._meta.view, bucket):
            page = await self.page(query)
            if not page.entries and page.next is None:
                await DeletedBuckets(self._meta, self._clock).forget(bucket)

    async def _sum_shards(self, query: GetTrashTotals) -> TrashTotals:
        """Returns one page. The shards are in the order of names, so those beyond its last name are not read."""
        sums, last = dict[str, TrashTotal](), None
        for group in self._meta.holders(query.bucket) if query.bucket else self._meta.shards():
            if last and group not in self._meta.holders(last.bucket):
                break
            page = await self._meta.read_group(group, query, deadline=self._deadline())
            for total in page.buckets:
                if total.position > query.after:  # release 1.5 answers with all totals of a name
                    sums[total.position] = add_totals(sums.get(total.position), total)
            if page.more:
                last = min(page.buckets[-1], last or page.buckets[-1], key=lambda total: total.position)
            elif not last and len(sums) >= QUERY_PAGE_MAX:
                last = sums[max(sums)]
        certain = (sums[position] for position in sorted(sums) if not last or position <= last.position)
        return TrashTotals(buckets=tuple(certain), more=last is not None)

    async def _ask_shards[A](self, bucket: str, ask: Callable[[GroupId], Awaitable[A]]) -> list[A]:
        async def ask_all() -> list[A]:
            return [await ask(group) for group in (self._meta.holders(bucket) if bucket else self._meta.shards())]

        return await self._meta.retry_on_wrong_shard(ask_all, deadline=self._deadline())

    async def _read_by_key(self, query: ListTrash) -> TrashPage:
        start, entries = max(query.after_key, query.after.key if query.after else ""), list[TrashEntry]()
        for group in self._meta.shards_for_prefix(query.bucket, query.prefix, start):
            if entries and len(entries) >= query.limit:
                return TrashPage(entries=tuple(entries), next=entries[-1].cursor)
            rest = replace(query, limit=query.limit - len(entries))
            page = await self._meta.read_group(group, rest, deadline=self._deadline())
            entries += page.entries
            if page.next:
                return TrashPage(entries=tuple(entries), next=page.next)
        return TrashPage(entries=tuple(entries))

    async def _read_by_time(self, query: ListTrash) -> TrashPage:
        entries, ends, limit = list[TrashEntry](), list[TrashCursor](), max(query.limit, 1)
        for group in self._meta.shards_for_prefix(query.bucket, query.prefix, ""):
            page = await self._meta.read_group(group, query, deadline=self._deadline())
            entries = sorted((*entries, *page.entries), key=lambda entry: _time_order(entry.cursor), reverse=True)
            if len(entries) > limit:
                del entries[limit:]
                ends.append(entries[-1].cursor)
            if page.next:
                ends.append(page.next)
        end = max(ends, key=_time_order, default=None)  # some shard has not been read beyond it
        certain = (entry for entry in entries if end is None or _time_order(entry.cursor) >= _time_order(end))
        return TrashPage(entries=tuple(certain), next=end)

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


async def iter_totals(read: Callable[[str], Awaitable[TrashTotals]], after: str = "") -> AsyncIterator[TrashTotal]:
    """Yields the totals of all pages, and lets other tasks run in between. `read` gets the last position."""
    while True:
        page = await read(after)
        async for total in iter_with_pauses(page.buckets):
            yield total
        if not page.more:
            return
        after = page.buckets[-1].position


def _time_order(cursor: TrashCursor) -> tuple[int, str, int]:
    return cursor.entry.removed, cursor.key, cursor.entry.modified


def add_totals(left: TrashTotal | None, right: TrashTotal) -> TrashTotal:
    if left is None:
        return right
    return replace(
        left,
        entries=left.entries + right.entries,
        size=left.size + right.size,
        block_bytes=left.block_bytes + right.block_bytes,
        meta_bytes=left.meta_bytes + right.meta_bytes,
        oldest=min(left.oldest, right.oldest),
    )
