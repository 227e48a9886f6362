"""Copies an outward mirror's large objects in the background, so that the changes of other keys need not wait.

The download of a large copy in doubt (`contents`) runs here too, as a copy after which its key is compared again.

Invariants:
* A key has at most one copy here, and the mirror does nothing else to that key meanwhile. A later change is handled
  when the copy has ended, or at once if it has yet to start.
* `find_oldest_point` precedes every change whose copy is unfinished. The mirror's saved positions and its lag never
  pass that point, so another runner reads those changes again.
* A moved object is deleted under its old key only after its copy has ended. The target would otherwise lack both.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto

from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.objects.transfer.change_feed import Positions
from dwd.objects.transfer.core.comparison import read_source_etag
from dwd.objects.transfer.core.progress import FailedObject
from dwd.objects.transfer.differences import Mismatch

COPIES_MAX = 4_000
"""With this many unfinished copies, the mirror reads no more changes."""
MEDIUM_BYTES_MAX = 64 * MIB


class Lane(Enum):
    """A queue of copies. None waits for those of another lane."""

    CHECK = auto()
    MEDIUM_CHANGE = auto()
    LARGE_CHANGE = auto()


AT_ONCE = {Lane.CHECK: 8, Lane.MEDIUM_CHANGE: 6, Lane.LARGE_CHANGE: 4}
"""With three parts each, these copies leave some of a remote's connections to small objects."""
Outcome = FailedObject | bool
"""A failure, True if the copy was written, or False if its key must be compared again."""


@frozen
class FeedPoint:
    """The positions after the `number`th page of the feed, and a time up to which all changes had been read then."""

    number: int
    positions: Positions
    read_ms: int


@dataclass
class BackgroundCopy:
    due: Mismatch
    lane: Lane
    since: FeedPoint
    task: asyncio.Task[None] | None = None
    has_started: bool = False
    outcome: Outcome | None = None
    changed_since: FeedPoint | None = None
    """The point before the first change of its key since it started."""
    moved_from: str = ""
    """A key with the same contents, whose deletion waits for this copy."""

    @property
    def is_for_check(self) -> bool:
        return self.lane is Lane.CHECK


class BackgroundCopies:
    """The unfinished copies of one mirror. The follower keeps `point` before the changes that it is handling."""

    def __init__(self, tasks: asyncio.TaskGroup, point: FeedPoint) -> None:
        self.point = point
        self._tasks = tasks
        self._copies: dict[str, BackgroundCopy] = {}
        self._slots = {lane: asyncio.Semaphore(count) for lane, count in AT_ONCE.items()}
        self._inherited: dict[str, FeedPoint] = {}
        """The points of the keys that have just left, while the mirror compares them again."""

    @property
    def keys(self) -> Collection[str]:
        return self._copies.keys()

    @property
    def moved_keys(self) -> set[str]:
        """The keys whose deletions wait for a copy."""
        return {copy.moved_from for copy in self._copies.values() if copy.moved_from}

    def count_new_objects(self) -> int:
        """Returns how many objects the source has gained that have yet to arrive."""
        return sum(copy.due.target is None and not copy.is_for_check for copy in self._copies.values())

    @property
    def is_full(self) -> bool:
        return len(self._copies) >= COPIES_MAX

    def start(self, due: Mismatch, size: int, send: Callable[[bool], Awaitable[Outcome]], *, is_check: bool) -> None:
        """Queues a copy. `send` learns whether it had to wait. An error that it raises ends the mirror's run."""
        lane = Lane.CHECK if is_check else Lane.MEDIUM_CHANGE if size <= MEDIUM_BYTES_MAX else Lane.LARGE_CHANGE
        copy = self._copies[due.key] = BackgroundCopy(due, lane, self._inherited.get(due.key, self.point))

        async def run() -> None:
            must_wait = self._slots[lane].locked()
            async with self._slots[lane]:
                copy.has_started = True
                copy.outcome = await send(must_wait)

        copy.task = self._tasks.create_task(run())

    def postpone_moves(self, deletions: Sequence[Mismatch]) -> list[Mismatch]:
        """Returns the deletions that may happen now. Each copy makes at most one wait, which has its contents."""
        if not deletions:
            return []
        free: defaultdict[str, list[BackgroundCopy]] = defaultdict(list)
        for copy in self._copies.values():
            if copy.due.source and not copy.moved_from:
                free[copy.due.source.etag].append(copy)
        moved = self.moved_keys
        for item in deletions:
            if item.target and item.key not in moved and (copies := free[read_source_etag(item.target)]):
                copy = copies.pop()
                copy.moved_from = item.key
                copy.since = min(copy.since, self._inherited.get(item.key, self.point), key=_get_number)
                moved.add(item.key)
        return [item for item in deletions if item.key not in moved]

    def compare_all_again(self) -> None:
        """Has each key compared again after its copy, because changes may have been missed."""
        for copy in self._copies.values():
            copy.changed_since = copy.changed_since or self.point

    async def interrupt_all(self) -> None:
        """Ends the unfinished copies. Their keys are then compared again."""
        if tasks := [copy.task for copy in self._copies.values() if copy.task and copy.task.cancel()]:
            _ = await asyncio.wait(tasks)
        for copy in self._copies.values():
            copy.has_started, copy.outcome = True, copy.outcome or False

    @contextmanager
    def release(self, changed: Collection[str]) -> Iterator[set[str]]:
        """Yields the keys that the mirror may handle now. The waiting copies of changed keys are cancelled."""
        keys = set(changed)
        for copy in [self._copies[key] for key in changed if key in self._copies]:
            if copy.has_started:
                copy.changed_since = copy.changed_since or self.point
            elif copy.task is not None:
                _ = copy.task.cancel()
                keys.update(self._remove(copy, copy.since))
        yield keys - self._copies.keys()
        self._inherited.clear()

    def pop_ended(self) -> list[BackgroundCopy]:
        """Returns the copies that have ended. Those that must be compared again go through `release` next."""
        ended = [copy for copy in self._copies.values() if copy.outcome is not None]
        for copy in ended:
            _ = self._remove(copy, (copy.outcome is True and copy.changed_since) or copy.since)
        return ended

    def _remove(self, copy: BackgroundCopy, since: FeedPoint) -> list[str]:
        """Returns the key whose deletion has waited for the copy, if any."""
        del self._copies[copy.due.key]
        moved = [copy.moved_from] if copy.moved_from else []
        self._inherited |= {copy.due.key: since} | dict.fromkeys(moved, copy.since)
        return moved

    async def wait_for_check(self, seconds: float) -> bool:
        """Waits at most this long for the copies of the check. Returns False if `pop_ended` has returned them all."""
        if tasks := [copy.task for copy in self._copies.values() if copy.task and copy.is_for_check]:
            _ = await asyncio.wait(tasks, timeout=seconds)
        return bool(tasks)

    def find_oldest_point(self) -> FeedPoint | None:
        return min((copy.since for copy in self._copies.values()), key=_get_number, default=None)


def _get_number(point: FeedPoint) -> int:
    return point.number
