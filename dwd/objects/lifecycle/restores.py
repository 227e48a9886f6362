"""Expires restored copies of archived objects, which moves the objects back to their archive storage class.

It also retries storage class changes that skipped some blocks because a backup still used them
(`dwd.meta.core.shard.deferred_moves`).
"""

from dwd.base.clock import Clock
from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.placement.core.classes import STANDARD
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import DueRestores, Moved, Restored, RestoreVersion
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.idle_groups import IdleGroups
from dwd.objects.core.headers import decode_if_extended
from dwd.objects.restore import build_restore_command
from dwd.runtime.worker import Progress

PAGE = 100
LOOK_SECONDS_MAX = 3600.0
"""The longest wait before a metadata shard with restored copies is scanned again, even if it has not changed."""


class RestoreWorker:
    """A worker that expires restored copies in the shards that this node leads."""

    name = "objects.restores"
    idle_seconds = 60.0

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._idle_groups = IdleGroups()

    async def work(self) -> Progress:
        """Processes one page of each shard that this node leads."""
        groups = [group for group in self._meta.shards() if self._meta.leads(group)]
        self._idle_groups.retain_only(groups)
        busy = False
        for group in groups:
            if not self._idle_groups.is_idle(group, self._meta.position(group), self._clock.monotonic()):
                busy |= await self._expire_page(group)
        return Progress.BUSY if busy else Progress.IDLE

    async def _expire_page(self, group: GroupId) -> bool:
        position, now_ms = self._meta.position(group), self._clock.unix_ms()
        query = DueRestores(before_unix_ms=now_ms, limit=PAGE)
        page = await self._meta.read_group(group, query, deadline=self._new_deadline())
        for restore in page.restored:
            await self._expire_restore(group, restore, now_ms)
        if not page.restored:
            self._idle_groups.mark_idle(
                group, position, until=self._clock.monotonic() + self._compute_wait_seconds(page.next_unix_ms, now_ms)
            )
        return len(page.restored) == PAGE

    def _compute_wait_seconds(self, next_unix_ms: int, now_ms: int) -> float:
        return min(LOOK_SECONDS_MAX, (next_unix_ms - now_ms) / 1_000) if next_unix_ms else float("inf")

    async def _expire_restore(self, group: GroupId, restore: Restored, now_ms: int) -> None:
        """Expires a restored copy unless it has been extended.

        A version that changes concurrently is retried in the next scan.
        """
        bucket = self._meta.view.bucket(restore.bucket)
        query = HeadObject(bucket=restore.bucket, key=restore.key, version=restore.version)
        row = (await self._meta.read_group(group, query, deadline=self._new_deadline())).object
        until_ms = 0 if row is None or row.marker else decode_if_extended(row.headers).restored_until_ms
        if until_ms > now_ms:
            return
        deferred = (
            restore.until_unix_ms < 0 and row and not row.marker and decode_if_extended(row.headers).storage_class
        )
        if bucket is None or row is None or not (until_ms or deferred):
            placeholder = Moved(key=restore.key, version=restore.version, seen=LogIndex(0), headers=b"")
            command = RestoreVersion(
                bucket=restore.bucket,
                key=restore.key,
                bucket_epoch=0,
                version=placeholder,
                storage_class=STANDARD,
                until_unix_ms=0,
            )
        else:
            command = build_restore_command(row, bucket, 0)
        try:
            _ = await self._meta.shard(group, command, deadline=self._new_deadline())
        except Conflict as error:
            if error.code != "meta.bucket_stale":
                raise

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
