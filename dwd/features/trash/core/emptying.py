"""Recognizes from samples of its object count that most of a bucket was deleted, and whether that is routine."""

from collections.abc import Sequence
from dataclasses import dataclass

from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS

OBJECTS_MIN = 20
PAUSE_MS = 3 * 60_000
"""Deletions with no longer pause between them belong together."""
IN_FLIGHT_MS = 10_000
"""How long after its timestamp a deletion may still be missing from a sample."""
ALERT_MS = DAY_MS
OCCASION_MS = 3_600_000
"""Emptyings this close together count once, so that repeated attacks and undos do not become routine."""
ROUTINE_OCCASIONS = 3
ROUTINE_MS = 70 * DAY_MS
"""The time in which ROUTINE_OCCASIONS make a routine. It covers a monthly cleanup."""


@frozen
class Decline:
    """A fall from a count of `objects`, which was last seen at `since_ms`.

    If the count was still rising then, the deletions may have begun as early as `earliest_ms`.
    """

    objects: int
    since_ms: int
    earliest_ms: int


@dataclass(slots=True, kw_only=True)
class ObjectCount:
    """The latest sample of one bucket."""

    objects: int
    seen_ms: int
    rose_after_ms: int = 0
    """The time of the previous sample, if that was lower."""
    fell_ms: int = 0
    decline: Decline | None = None

    def add(self, objects: int, now_ms: int) -> Decline | None:
        """Records a sample. Returns the current decline if it has taken most of the objects."""
        if self.decline and (objects >= self.decline.objects or self.seen_ms - self.fell_ms > PAUSE_MS):
            self.decline = None
        if objects < self.objects:
            self.fell_ms = now_ms
            self.decline = self.decline or Decline(
                objects=self.objects, since_ms=self.seen_ms, earliest_ms=self.rose_after_ms or self.seen_ms
            )
        self.rose_after_ms = self.seen_ms if objects > self.objects else 0
        self.objects, self.seen_ms = objects, now_ms
        before = self.decline.objects if self.decline else 0
        return self.decline if before >= OBJECTS_MIN and 2 * objects < before else None


@frozen
class Emptying:
    """The latest emptying of a bucket that had `objects`. `occasions_ms` includes it."""

    objects: int
    since_ms: int
    noticed_ms: int
    occasions_ms: tuple[int, ...]
    is_refilled: bool = False

    def is_open(self, now_ms: int) -> bool:
        return not self.is_refilled and now_ms < self.noticed_ms + ALERT_MS

    def is_alarming(self, now_ms: int) -> bool:
        return self.is_open(now_ms) and len(self.occasions_ms) < ROUTINE_OCCASIONS


def find_start_ms(deletions: Sequence[tuple[int, int]], earliest_ms: int, *, is_whole: bool, search_ms: int = 0) -> int:
    """Returns a time before the decline's first deletion, and if possible after the uploads that preceded it.

    Each of `deletions` is the time of an object's write and of its removal. A removal before `earliest_ms` belongs to
    the decline if it may have been in flight, unless one of the decline's objects was uploaded after it. An unbroken
    series of removals is followed back for `search_ms` more.
    """
    if not deletions:
        return earliest_ms - IN_FLIGHT_MS
    counted = sorted(removed for _, removed in deletions if removed >= earliest_ms - search_ms) or [earliest_ms]
    first_ms = counted[len(counted) // 2]
    for removed in reversed(counted[: len(counted) // 2]):  # the search may reach back to unrelated deletions
        if first_ms - removed > PAUSE_MS:
            break
        first_ms = removed
    if not is_whole:  # the keys that were not read may have gone first
        first_ms = min(first_ms, earliest_ms)
    uploads = (written for written, removed in deletions if written < first_ms <= removed)
    floor_ms = max(first_ms - IN_FLIGHT_MS, max(uploads, default=0))
    first_ms = min((removed for _, removed in deletions if floor_ms <= removed < first_ms), default=first_ms)
    return first_ms - 1 if is_whole else min(first_ms - 1, floor_ms + 1)


def add_occasion(earlier_ms: tuple[int, ...], now_ms: int) -> tuple[int, ...]:
    """Returns the recent occasions of a bucket that has just been emptied."""
    recent = tuple(at for at in earlier_ms if now_ms - at < ROUTINE_MS)
    return recent if recent and now_ms - recent[-1] < OCCASION_MS else (*recent, now_ms)[-ROUTINE_OCCASIONS:]
