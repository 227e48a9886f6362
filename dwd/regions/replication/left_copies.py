"""Decides how long a region keeps its copies of a bucket from which it was removed."""

import math
from collections.abc import Iterable
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS
from dwd.base.versions import UNLOCKED
from dwd.meta.client import MetaClient
from dwd.meta.core.control.replication.accounts import LIVE, MERGED_INTO
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.objects.class_retention import classification_of, with_class_lock
from dwd.regions.replication.lag import read_backlogs
from dwd.regions.replication.shard_config import try_get_replication
from dwd.regions.settings import LEAVE_GRACE
from dwd.runtime.concurrency import for_each_concurrent

LOCKED_AGAIN_MS = 7 * DAY_MS
"""How often locked copies are checked again. Each check reads all of them, and they may stay for years."""
LOCKED_AGAIN_MS_PER_COPY = 80
"""Stretches that period in a large bucket: 100 million copies are checked every three months."""
READS_AT_ONCE = 32


@frozen
class LeftCopies:
    """Records since when this region has had copies of a bucket that it no longer stores."""

    since_unix_ms: int
    locked_unix_ms: int = 0
    """When the last job found a locked copy, or 0 if it found none."""
    kept: int = 0
    """How many copies that job left."""
    outlives_bucket: bool = False
    """Whether that job found a lock although the other regions had deleted the bucket."""
    compared_move_unix_ms: int = 0
    """The change of the bucket's regions for which the job that only compares was started."""

    def compute_due_unix_ms(self, view: ControlView, bucket: str) -> float:
        """Returns when the next job is to drop the copies. That is never, if they wait for an operator."""
        if self.locked_unix_ms:
            return self.locked_unix_ms + max(LOCKED_AGAIN_MS, self.kept * LOCKED_AGAIN_MS_PER_COPY)
        federation, settings = view.federation(), try_get_replication(view, bucket)
        if federation is not None and settings is not None and federation.own.name in settings.kept:
            return math.inf
        return self.since_unix_ms + 1_000 * LEAVE_GRACE.effective_value(view.topology())


def left_copies(meta: MetaClient, clock: Clock) -> Records[LeftCopies]:
    """Returns the records, by bucket."""
    return Records("left-copies", LeftCopies, meta=meta, clock=clock)


def is_deleted_elsewhere(view: ControlView, bucket: str) -> bool:
    """Returns whether another region has deleted a bucket that still exists here."""
    notes = view.replicated_bucket_state(bucket, view.shared_bucket_id(bucket))
    return bool(notes.seen) and not (notes.values(LIVE) or notes.values(MERGED_INTO))


async def is_drop_pending(meta: MetaClient, clock: Clock, bucket: str) -> bool:
    """Returns whether the bucket's copies only wait for their next job, so that they must not revive it."""
    federation, settings = meta.view.federation(), try_get_replication(meta.view, bucket)
    if federation is None or settings is None or settings.is_stored_in(federation.own):
        return False
    record = await left_copies(meta, clock).find(bucket)
    left = record.value if record else LeftCopies(since_unix_ms=settings.moved_unix_ms)
    if left.outlives_bucket or left.compute_due_unix_ms(meta.view, bucket) <= clock.unix_ms():
        return False
    return not await read_backlogs(meta, bucket=bucket, deadline=clock.monotonic() + CALL_SECONDS)


async def read_locks(meta: MetaClient, clock: Clock, bucket: str, slots: Iterable[Slot]) -> dict[Slot, bool]:
    """Returns the locked versions, each with whether a client of another region could have lifted its lock.

    That holds for governance mode and a version's own legal hold. The locks of data classes reach every region.
    """
    row, locks = meta.view.bucket(bucket), dict[Slot, bool]()
    if row is None or not row.object_lock:
        return locks

    async def read_lock(slot: Slot) -> None:
        query, now = HeadObject(bucket=bucket, key=slot.key, version=slot.name), clock.unix_ms()
        version = (await meta.read_key(bucket, query.key, query, deadline=clock.monotonic() + CALL_SECONDS)).object
        if version is not None:
            of_class = with_class_lock(classification_of(meta.view, row), replace(version, lock=UNLOCKED)).lock
            if of_class.forbids_deletion(now) or replace(version.lock, hold=False).forbids_deletion(now, bypass=True):
                locks[slot] = False
            elif version.lock.forbids_deletion(now):
                locks[slot] = True

    await for_each_concurrent(slots, read_lock, at_once=READS_AT_ONCE)
    return locks
