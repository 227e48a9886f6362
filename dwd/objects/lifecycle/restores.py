"""Copies of archived objects that have had their days: the objects go back to where their class is kept.

So do those whose blocks a backup's hold shared when they moved (`dwd.meta.core.shard.deferred_moves`).
"""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.placement.core.classes import STANDARD
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import DueRestores, Moved, Restored, RestoreVersion
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.idle_groups import IdleGroups
from dwd.objects.core.headers import decode_more
from dwd.objects.restore import restoring
from dwd.runtime.worker import Progress

PAGE = 100
LOOK_SECONDS_MAX = 3600.0
"""A shard where nothing changes is looked at so often while it has copies."""


class RestoreWorker:
    """Worker "objects.restores"."""

    name = "objects.restores"
    idle_seconds = 60.0

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._none = IdleGroups()

    async def work(self) -> Progress:
        """One page of each shard led here."""
        groups = [group for group in self._meta.shards() if self._meta.leads(group)]
        self._none.keep(groups)
        busy = False
        for group in groups:
            if not self._none.holds(group, self._meta.position(group), self._clock.monotonic()):
                busy |= await self._page(group)
        return Progress.BUSY if busy else Progress.IDLE

    async def _page(self, group: GroupId) -> bool:
        position, now_ms = self._meta.position(group), self._clock.unix_ms()
        query = DueRestores(before_unix_ms=now_ms, limit=PAGE)
        found = await self._meta.read_group(group, query, deadline=self._soon())
        for one in found.restored:
            await self._end(group, one, now_ms)
        if not found.restored:
            self._none.note(
                group, position, until=self._clock.monotonic() + self._wait_seconds(found.next_unix_ms, now_ms)
            )
        return len(found.restored) == PAGE

    def _wait_seconds(self, next_unix_ms: int, now_ms: int) -> float:
        return min(LOOK_SECONDS_MAX, (next_unix_ms - now_ms) / 1_000) if next_unix_ms else float("inf")

    async def _end(self, group: GroupId, one: Restored, now_ms: int) -> None:
        """What changes at this moment is due again in the next round. A copy that got more days meanwhile stays."""
        bucket = self._meta.view.bucket(one.bucket)
        query = HeadObject(bucket=one.bucket, key=one.key, version=one.version)
        row = (await self._meta.read_group(group, query, deadline=self._soon())).object
        until_ms = 0 if row is None or row.marker else decode_more(row.headers).restored_until_ms
        if until_ms > now_ms:
            return
        deferred = one.until_unix_ms < 0 and row and not row.marker and decode_more(row.headers).storage_class
        if bucket is None or row is None or not (until_ms or deferred):
            gone = Moved(key=one.key, version=one.version, seen=LogIndex(0), headers=b"")
            command = RestoreVersion(
                bucket=one.bucket, key=one.key, bucket_epoch=0, version=gone, storage_class=STANDARD, until_unix_ms=0
            )
        else:
            command = restoring(row, bucket, 0)
        try:
            _ = await self._meta.shard(group, command, deadline=self._soon())
        except Conflict as error:
            if error.code != "meta.bucket_stale":
                raise

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
