"""Drops the entries whose period has passed, in the shards that this node leads."""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.clock import Clock
from dwd.base.ids import GroupId, stamp_from_unix_ms, stamp_ms
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.shard.trash.commands import DropTrash, TrashTotal
from dwd.meta.idle_groups import ALWAYS, IdleGroups
from dwd.meta.trash.buckets import KIND, exists, find_record, list_identities
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import OFF

RECHECK_SECONDS = 3_600.0
"""The longest wait for an entry's end, because the time of day may jump."""
PAUSE_SECONDS, PAUSE_SECONDS_MAX = 1.0, 60.0
PAUSE_FACTOR = 20
"""A pass over many buckets is followed by a pause this many times as long."""


class TrashExpiry:
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock, self._trash = meta, clock, Trash(meta, clock)
        self._idle = IdleGroups()
        self._settings: tuple[SettingRow, ...] = ()
        self._paused_until = 0.0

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
        for group in due:
            more = await self._expire_shard(group) or more
        if not more:
            pause = PAUSE_FACTOR * (self._clock.monotonic() - now)
            self._paused_until = now + max(PAUSE_SECONDS, min(pause, PAUSE_SECONDS_MAX))
        return more

    async def _expire_shard(self, group: GroupId) -> bool:
        meta, position = self._meta, self._meta.position(group)
        totals, more = await self._trash.shard_totals(group), False
        wait = min(map(self._seconds_left, totals), default=ALWAYS)
        if wait > 0:
            if meta.view.has_records(KIND):
                await self._forget_buckets(group, totals)
            until = self._clock.monotonic() + min(wait, RECHECK_SECONDS) if totals else ALWAYS
            self._idle.mark_idle(group, position, until=until)
            return False
        await meta.refresh_view(deadline=self._clock.monotonic() + CALL_SECONDS)  # a stale period would drop too much
        for total in totals:
            if self._seconds_left(total) <= 0:
                through = stamp_from_unix_ms(self._clock.unix_ms() + 1 - 1000 * self._period(total))
                command = DropTrash(bucket=total.bucket, created=total.created, through=through)
                more |= (await meta.shard(group, command, deadline=self._clock.monotonic() + CALL_SECONDS)).more
        return more

    async def _forget_buckets(self, group: GroupId, totals: list[TrashTotal]) -> None:
        here = {(total.bucket, total.created) for total in totals}
        for name in {name for name, created in list_identities(self._meta.view) if (name, created) not in here}:
            if group in self._meta.holders(name):
                await self._trash.forget_emptied_buckets(name)

    def _seconds_left(self, total: TrashTotal) -> float:
        return self._period(total) - (self._clock.unix_ms() - stamp_ms(total.oldest)) / 1000

    def _period(self, total: TrashTotal) -> int:
        view = self._meta.view
        is_present, deleted = exists(view, total.bucket, total.created), find_record(view, total.bucket, total.created)
        if deleted is not None and (deleted.is_returning or not is_present):
            return self._trash.seconds() if deleted.seconds is None else deleted.seconds
        return self._trash.seconds(total.bucket) if is_present else OFF
