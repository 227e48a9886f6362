"""Lists, counts and purges the trash of all shards. Callers check access."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from typing import NamedTuple

from dwd.base.clock import Clock
from dwd.base.ids import GroupId, Stamp
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.trash.commands import (
    DropTrash,
    GetTrashTotals,
    ListTrash,
    TrashCursor,
    TrashEntry,
    TrashPage,
    TrashTotal,
)
from dwd.meta.trash.buckets import DeletedBuckets, list_deleted_buckets
from dwd.meta.trash.settings import trash_seconds
from dwd.runtime.concurrency import map_concurrent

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

    async def shard_totals(self, group: GroupId, bucket: str = "") -> list[TrashTotal]:
        totals, more = list[TrashTotal](), True
        while more:
            query = GetTrashTotals(bucket=bucket, after=totals[-1].bucket if totals else "")
            page = await self._meta.read_group(group, query, deadline=self._deadline())
            totals, more = [*totals, *page.buckets], page.more
        return totals

    async def totals(self, bucket: str = "") -> list[TrashTotal]:
        """Returns the totals of every bucket that has entries, or of those with one name."""
        sums: dict[tuple[str, int], TrashTotal] = {}
        for of_shard in await self._ask_shards(bucket, lambda group: self.shard_totals(group, bucket)):
            for total in of_shard:
                name = (total.bucket, total.created)
                sums[name] = _add_totals(sums[name], total) if name in sums else total
        return [sums[name] for name in sorted(sums)]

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
        await self.forget_emptied_buckets(command.bucket)
        return dropped

    async def forget_emptied_buckets(self, name: str = "") -> None:
        """Deletes the keys and settings of the deleted buckets that have no entries."""
        if deleted := list_deleted_buckets(self._meta.view, name):
            left = {(total.bucket, total.created) for total in await self.totals(name)}
            for bucket in deleted:
                if (bucket.name, bucket.created) not in left:
                    await DeletedBuckets(self._meta, self._clock).forget(bucket)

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


def _time_order(cursor: TrashCursor) -> tuple[int, str, int]:
    return cursor.entry.removed, cursor.key, cursor.entry.modified


def _add_totals(left: TrashTotal, right: TrashTotal) -> TrashTotal:
    return replace(
        left,
        entries=left.entries + right.entries,
        size=left.size + right.size,
        block_bytes=left.block_bytes + right.block_bytes,
        meta_bytes=left.meta_bytes + right.meta_bytes,
        oldest=min(left.oldest, right.oldest),
    )
