"""Tracks which slices of a restore's step wait, run or are done, and derives the job's cursor from them.

Invariant: the slices hold every remaining name once, in the order of the restore. Each name therefore counts once, even
if several nodes have worked on it. The cursor covers the slices before the first gap, so it has a fixed size.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from dwd.base.estimates import Work
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.restore.core.order import NameRange
from dwd.features.backup.restore.item_loop import RangeProgress, Tally


class State(Enum):
    WAITING = auto()
    RUNNING = auto()
    DONE = auto()


@dataclass(slots=True, eq=False)
class Slice:
    names: NameRange
    state: State = State.WAITING
    progress: RangeProgress = field(default_factory=RangeProgress)
    is_for_runner: bool = False
    """Whether only the node that runs the job may take it, because another node met an error that may be its own."""


class Ledger:
    """The slices of one step. Neighbors that are done become one, so their number depends only on that of the nodes."""

    def __init__(self, start: Tally, ranges: Iterable[NameRange]) -> None:
        passed = Slice(NameRange(), State.DONE, RangeProgress(tally=start, done=start.done))
        self._slices = [passed, *map(Slice, ranges)]

    @property
    def is_done(self) -> bool:
        return len(self._slices) == 1

    @property
    def cursor(self) -> Tally:
        return sum((entry.progress.tally for entry in self._slices[:2]), Tally())

    @property
    def done(self) -> int:
        """The bytes that have been processed, including those beyond the cursor."""
        return sum(entry.progress.done for entry in self._slices)

    @property
    def work(self) -> Work:
        return sum((entry.progress.work for entry in self._slices), Work())

    def count_running(self) -> int:
        return sum(entry.state is State.RUNNING for entry in self._slices)

    def find_waiting(self, *, for_runner: bool) -> Slice | None:
        waiting = (entry for entry in self._slices if entry.state is State.WAITING)
        return next((entry for entry in waiting if for_runner or not entry.is_for_runner), None)

    def begin(self, entry: Slice, last: VersionName) -> None:
        """Marks a waiting slice as running up to `last`. The rest of it waits as a new slice."""
        if last != entry.names.last:
            self._slices.insert(self._slices.index(entry) + 1, Slice(replace(entry.names, after=last)))
        entry.names, entry.state = replace(entry.names, last=last), State.RUNNING

    def end(self, entry: Slice, *, is_rest_for_runner: bool = False) -> None:
        """Ends the work on a running slice. Its names beyond its tally wait again."""
        index, tally = self._slices.index(entry), entry.progress.tally
        if tally.after != entry.names.last:
            rest = replace(entry.names, after=tally.after or entry.names.after)
            self._slices.insert(index + 1, Slice(rest, is_for_runner=is_rest_for_runner))
        entry.state, entry.progress = State.DONE, replace(entry.progress, done=tally.done)
        if tally.after is None:
            del self._slices[index]
            return
        self._merge_with_next(index)
        self._merge_with_next(index - 1)

    def _merge_with_next(self, index: int) -> None:
        pair = self._slices[index : index + 2]
        if [entry.state for entry in pair] == [State.DONE, State.DONE]:
            first, later = (entry.progress for entry in pair)
            tally = first.tally + later.tally
            pair[0].progress = RangeProgress(tally=tally, done=tally.done, work=first.work + later.work)
            del self._slices[index + 1]
