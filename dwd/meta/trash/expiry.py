"""Drops the entries whose period has passed, in the shards that this node leads."""

from collections import defaultdict
from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, stamp_from_unix_ms, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.shard.trash.commands import DropTrash, TrashTotal, format_position
from dwd.meta.idle_groups import ALWAYS, IdleGroups
from dwd.meta.trash.buckets import KIND, DeletedBucket, DeletedBuckets, exists, find_record
from dwd.meta.trash.client import BUCKETS_AT_ONCE, Trash
from dwd.meta.trash.settings import OFF
from dwd.runtime.concurrency import for_each_concurrent

RECHECK_SECONDS = 3_600.0
"""The longest wait for an entry's end, because the time of day may jump."""
PAUSE_SECONDS, PAUSE_SECONDS_PER_BUCKET = 1.0, 0.002
"""The pause after a pass. Reading a bucket takes less than a tenth of its part."""
BUCKETS_A_BATCH = 1_000


class TrashExpiry:
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock, self._trash = meta, clock, Trash(meta, clock)
        self._idle = IdleGroups()
        self._settings: tuple[SettingRow, ...] = ()
        self._paused_until, self._buckets_read = 0.0, 0

    def seconds_until_due(self, led: Iterable[GroupId]) -> float:
        if self._settings != self._meta.view.topology().settings:
            return 0.0
        return self._idle.seconds_until_recheck(led, self._meta.position, self._clock.monotonic())

    async def expire(self, led: list[GroupId]) -> bool:
        """Drops a batch for each bucket in these shards, and returns whether more is due."""
        settings = self._meta.view.topology().settings
        self._idle.retain_only(led if settings == self._settings else ())
        self._settings, now, more = settings, self._clock.monotonic(), False
        due = [group for group in led if not self._idle.is_idle(group, self._meta.position(group), now)]
        if not due or now < self._paused_until:
            return False
        self._buckets_read = 0
        try:
            for group in due:
                more = await self._expire_shard(group) or more
            if self._meta.view.has_records(KIND):
                self._buckets_read = max(self._buckets_read, await self._forget_buckets(due))
        except DwError:
            self._idle.retain_only(set(led).difference(due))  # so that the next pass forgets their buckets
            raise
        if not more:
            self._paused_until = self._clock.monotonic() + PAUSE_SECONDS + PAUSE_SECONDS_PER_BUCKET * self._buckets_read
        return more

    async def _expire_shard(self, group: GroupId) -> bool:
        position, began = self._meta.position(group), self._clock.monotonic()
        wait, more, due = ALWAYS, False, list[TrashTotal]()
        async for total in self._trash.iter_shard_totals(group):
            self._buckets_read += 1
            wait = min(wait, left := self._seconds_left(total), RECHECK_SECONDS)
            if left <= 0:
                due.append(total)
            if len(due) == BUCKETS_A_BATCH:
                more, due = await self._drop_expired(group, due, began) or more, []
        if wait > 0:
            self._idle.mark_idle(group, position, until=began + wait)
        return (bool(due) and await self._drop_expired(group, due, began)) or more

    async def _drop_expired(self, group: GroupId, totals: list[TrashTotal], began: float) -> bool:
        """A large bucket may take as long as the pass has taken, so that many small ones do not slow its expiry."""
        meta, more, until = self._meta, False, 2 * self._clock.monotonic() - began

        async def drop(total: TrashTotal) -> None:
            nonlocal more
            while self._seconds_left(total) <= 0:
                through = stamp_from_unix_ms(self._clock.unix_ms() + 1 - 1000 * self._period(total))
                command = DropTrash(bucket=total.bucket, created=total.created, through=through)
                receipt = await meta.shard(group, command, deadline=self._clock.monotonic() + CALL_SECONDS)
                if not receipt.more or self._clock.monotonic() >= until:
                    more |= receipt.more
                    return

        await meta.refresh_view(deadline=self._clock.monotonic() + CALL_SECONDS)  # a stale period would drop too much
        await for_each_concurrent(totals, drop, at_once=BUCKETS_AT_ONCE)
        return more

    async def _forget_buckets(self, groups: list[GroupId]) -> int:
        """Forgets the deleted buckets of these shards that have no entries left. Returns how many records it read."""
        batch, count = list[DeletedBucket](), 0
        async for kept in DeletedBuckets(self._meta, self._clock).records.each():
            batch.append(kept.value)
            count += 1
            if len(batch) == BUCKETS_A_BATCH:
                await self._forget_batch(groups, batch)
                batch = []
        await self._forget_batch(groups, batch)
        return count

    async def _forget_batch(self, groups: list[GroupId], batch: list[DeletedBucket]) -> None:
        """Compares the buckets with a range of each shard's totals, which is cheaper than a query for each."""
        by_shard = defaultdict[GroupId, dict[str, DeletedBucket]](dict)
        for bucket in batch:
            for group in set(self._meta.holders(bucket.name)).intersection(groups):
                by_shard[group][format_position(bucket.name, bucket.created)] = bucket
        for group, absent in by_shard.items():
            first, last = absent[min(absent)], max(absent)
            async for total in self._trash.iter_shard_totals(group, format_position(first.name, first.created - 1)):
                absent.pop(total.position, None)
                if total.position >= last:
                    break
            await for_each_concurrent(absent.values(), self._trash.forget_if_empty, at_once=BUCKETS_AT_ONCE)

    def _seconds_left(self, total: TrashTotal) -> float:
        return self._period(total) - (self._clock.unix_ms() - stamp_ms(total.oldest)) / 1000

    def _period(self, total: TrashTotal) -> int:
        view = self._meta.view
        is_present, deleted = exists(view, total.bucket, total.created), find_record(view, total.bucket, total.created)
        if deleted is not None and (deleted.is_returning or not is_present):
            return self._trash.seconds() if deleted.seconds is None else deleted.seconds
        return self._trash.seconds(total.bucket) if is_present else OFF
