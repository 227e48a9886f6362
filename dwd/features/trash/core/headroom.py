"""Decides, step by step, how much of a disk the trash gives back.

A step is followed by another only once the disk has gained its space. After a step that gained too little, the next
is half as large, and the buckets that did not help are spared for a while. So a trash that cannot help loses about two
steps, and then a sixteenth of one for each further try.

The trash may always keep as much as is free beside it. It gives way to writes and to other programs' files, but not to
deletions: emptying a nearly full store drops next to nothing.
"""

from collections.abc import Collection

from dwd.base.frozen import frozen
from dwd.base.units import GIB, HOUR_SECONDS, MIB
from dwd.features.trash.core.fairness import BucketId

SPARE_BYTES_MIN = MIB
"""Dropping must be able to leave clients this much room."""
SHARE_MIN = 0.03
"""The share of a disk that is freed even if nobody writes."""
TOLERATED_SHARE = 0.1
"""How much of a small headroom writes may take before the trash gives way."""
STEP_SHARE, STEP_BYTES_MAX = 1 / 16, 4 * GIB
"""The usual size of a step. It spans volumes, so that compaction can remove them without copying."""
HELPFUL_SHARE, COMPLETE_SHARE = 0.25, 0.75
"""The gains, as shares of a step, at which it has helped, and at which the rest is not awaited."""
WAIT_SECONDS = 30.0
FAILURES_MAX = 4
"""How often a step is halved, and the wait doubled while no bucket is to blame."""
SPARED_SECONDS, SPARED_SECONDS_MAX = 60.0, HOUR_SECONDS
"""How long a bucket is spared, times the square of the number of its steps that failed in a row."""


@frozen
class DiskSpace:
    """A measurement of one file system, in bytes."""

    room: int
    """What clients can write beside the trash, after compaction. It is negative once the reserve is in use."""
    used: int
    wanted: float
    """The room with which the disk works well."""
    weight: int
    """The size of the trash, as the shards count it."""
    scale: float = 1.0
    """The bytes of this disk for each byte that the shards count."""
    released: int
    """A counter of the bytes that were deleted from the disk. Unlike `room`, it does not depend on writers."""
    dropped: int = 0
    """A counter that estimates the weight that has left the trash, whichever node dropped it."""
    is_settled: bool = True
    """Whether no deleted data is on its way to `released`."""

    @property
    def trash(self) -> int:
        return int(self.weight * self.scale)

    @property
    def size(self) -> int:
        """The space that other programs leave to the store."""
        return self.room + self.used

    @property
    def spare(self) -> int:
        """The room that the disk would have without a trash."""
        return self.room + self.trash

    @property
    def is_full(self) -> bool:
        return self.room < SHARE_MIN * self.size

    @property
    def step_bytes(self) -> float:
        return min(STEP_SHARE * self.size, STEP_BYTES_MAX)


@frozen
class _Step:
    before: DiskSpace
    expected: float
    began: float
    buckets: Collection[BucketId]
    deferred: float


class Headroom:
    """Follows one disk. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._last: DiskSpace | None = None
        self._step: _Step | None = None
        self._room_max = 0
        """The most room that the disk has had or aimed at since the last step, or since the trash was empty."""
        self._target = self._gain = self._failures = 0
        self._failed: dict[BucketId, tuple[int, float]] = {}
        """The number of steps in a row in which a bucket did not help, and when. A full disk counts each twice."""

    @property
    def is_waiting(self) -> bool:
        """Whether the space of a step is still expected."""
        return self._step is not None

    def can_help(self, space: DiskSpace) -> bool:
        return not self._failures and min(space.trash, space.spare) >= SPARE_BYTES_MIN

    def list_spared(self, space: DiskSpace, now: float) -> set[BucketId]:
        """Returns the buckets that do not help this disk. Unless it is full, one failure may be chance."""
        return {
            bucket
            for bucket, (count, at) in self._failed.items()
            if (count > 1 or space.is_full) and now < at + min(SPARED_SECONDS * count**2, SPARED_SECONDS_MAX)
        }

    def plan_step(self, space: DiskSpace, now: float) -> int:
        """Records a measurement, and returns the weight that the trash should lose now."""
        last, self._last = self._last or space, space
        lost = max(last.weight - space.weight, space.dropped - last.dropped)
        if self._step is not None:
            lost = 0 if self._step.before is last else lost
            self._finish_step(self._step, space, now)
        if self._step is None and not space.is_settled and lost * space.scale > space.step_bytes / 4:
            self.begin_step(last, lost, now)  # another node's, or a purge
        self._room_max = max(self._room_max, space.room) if space.trash else space.room
        if self._step is not None or not space.trash or space.spare < SPARE_BYTES_MIN:
            return 0
        floor = SHARE_MIN * space.size
        if space.room >= min(space.wanted, max(floor, (1 - TOLERATED_SHARE) * self._room_max)):
            return 0
        target = min(space.spare / 2, space.wanted + space.step_bytes, max(floor, 2 * self._room_max - space.room))
        self._target = int(target)
        limit = max(STEP_SHARE * space.size, 2 * self._gain) / 2**self._failures
        return max(0, int(min(target - space.room, limit) / space.scale))

    def begin_step(
        self, before: DiskSpace, weight: int, now: float, buckets: Collection[BucketId] = (), deferred: int = 0
    ) -> None:
        """Records that the trash has lost `weight`. The `buckets` are to blame if the disk gains too little.

        The part `deferred` may return only with later steps. A full disk takes those without awaiting it.
        """
        expected, scale = weight * before.scale, before.scale
        self._step = _Step(before=before, expected=expected, began=now, buckets=buckets, deferred=deferred * scale)

    def _finish_step(self, step: _Step, space: DiskSpace, now: float) -> None:
        gain, is_own = max(0, space.released - step.before.released), bool(step.buckets or step.deferred)
        excused = step.deferred if space.is_full and space.is_settled else 0
        has_helped = gain >= HELPFUL_SHARE * (step.expected - excused)
        is_complete = gain >= COMPLETE_SHARE * step.expected or (space.is_settled and (has_helped or not is_own))
        is_blamed = bool(step.buckets) and space.is_settled  # a stalled collection is no fault of the buckets
        if not is_complete and now < step.began + WAIT_SECONDS * (1 if is_blamed else 2**self._failures):
            return
        self._failed = {bucket: row for bucket, row in self._failed.items() if now < row[1] + 2 * SPARED_SECONDS_MAX}
        for bucket in step.buckets:
            if has_helped:
                self._failed.pop(bucket, None)
            elif is_blamed or self._failures == FAILURES_MAX:
                count, _ = self._failed.get(bucket, (0, now))
                self._failed[bucket] = (count + (2 if space.is_full else 1), now)
        if has_helped or is_own:
            self._failures = 0 if has_helped else min(self._failures + 1, FAILURES_MAX)
        self._step, self._gain = None, min(gain, int(step.expected))
        self._room_max = max(self._target, step.before.room + self._gain)
