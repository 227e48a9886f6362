"""Decides, step by step, how much of a disk the trash gives back.

A step is followed by another only once the disk has gained its space. After a step that gained too little, the next
is half as large and waits twice as long. So a trash that cannot help loses no more than about two steps.

The trash may always keep as much as is free beside it. It gives way to writes and to other programs' files, but not to
deletions: emptying a nearly full store drops next to nothing.
"""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.units import GIB, MIB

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
FAILURES_MAX = 12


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
    is_judged: bool


class Headroom:
    """Follows one disk. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._last: DiskSpace | None = None
        self._step: _Step | None = None
        self._room_max = 0
        """The most room that the disk has had or aimed at since the last step, or since the trash was empty."""
        self._target = self._gain = self._failures = 0

    @property
    def is_waiting(self) -> bool:
        """Whether the space of a step is still expected."""
        return self._step is not None

    def can_help(self, space: DiskSpace) -> bool:
        return not self._failures and min(space.trash, space.spare) >= SPARE_BYTES_MIN

    def plan_step(self, space: DiskSpace, now: float) -> int:
        """Records a measurement, and returns the weight that the trash should lose now."""
        last, self._last = self._last or space, space
        if self._step is not None:
            self._finish_step(self._step, space, now)
        elif not space.is_settled and (last.weight - space.weight) * space.scale > space.step_bytes / 4:
            self.begin_step(last, last.weight - space.weight, now, is_judged=False)  # another node's, or a purge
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

    def begin_step(self, before: DiskSpace, weight: int, now: float, *, is_judged: bool = True) -> None:
        """Records that the trash has lost `weight`. Unless `is_judged`, the step may gain nothing."""
        self._step = _Step(before=before, expected=weight * before.scale, began=now, is_judged=is_judged)

    def _finish_step(self, step: _Step, space: DiskSpace, now: float) -> None:
        gain = max(0, space.released - step.before.released)
        has_helped = gain >= HELPFUL_SHARE * step.expected or not step.is_judged
        is_complete = gain >= COMPLETE_SHARE * step.expected or (has_helped and space.is_settled)
        if is_complete or now >= step.began + WAIT_SECONDS * 2**self._failures:
            self._failures = 0 if has_helped else min(self._failures + 1, FAILURES_MAX)
            self._step, self._gain = None, min(gain, int(step.expected))
            self._room_max = max(self._target, step.before.room + self._gain)
