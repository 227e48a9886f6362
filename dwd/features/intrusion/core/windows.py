"""Counts events in sliding time windows, separately for many subjects such as keys or addresses.

Memory is bounded, and is measured in cells. A cell is one stored count or timestamp.

Invariant: a window holds at most CELLS_MAX cells. Beyond that it evicts the least recently seen subjects.
"""

from collections import OrderedDict
from collections.abc import Hashable, Iterator

CELLS_MAX = 6_000
SUBJECT_CELLS = 3
"""The fixed memory cost of a subject, measured in cells."""
SLOTS = 12
"""The number of time slots in a window. Whole slots expire, so a count can expire up to one slot early."""


class _Window[Cell: Hashable]:
    """The base of sliding windows. It maps each subject to its numeric cells, oldest first."""

    def __init__(self, seconds: int) -> None:
        self._span_ms = seconds * 1000
        self._subjects: OrderedDict[str, dict[Cell, int]] = OrderedDict()
        self.cells = 0

    def forget(self, subject: str) -> None:
        if (cells := self._subjects.pop(subject, None)) is not None:
            self.cells -= SUBJECT_CELLS + len(cells)

    def _pop_cells(self, subject: str) -> dict[Cell, int]:
        cells = self._subjects.get(subject, {})
        self.forget(subject)
        return cells

    def _put(self, subject: str, cells: dict[Cell, int]) -> None:
        self._subjects[subject] = cells
        self.cells += SUBJECT_CELLS + len(cells)
        while self.cells > CELLS_MAX:
            self.forget(next(iter(self._subjects)))


class Counts(_Window[int]):
    """Counts events per subject in a sliding window. Each cell is a time slot with its count."""

    def add(self, subject: str, amount: int, now_ms: int) -> int:
        """Adds `amount` and returns the subject's total in the current window."""
        slot = self._slot(now_ms)
        cells = _drop_expired(self._pop_cells(subject), slot)
        cells[slot] = cells.get(slot, 0) + amount
        self._put(subject, cells)
        return sum(cells.values())

    def total(self, subject: str, now_ms: int) -> int:
        return sum(_drop_expired(self._subjects.get(subject, {}), self._slot(now_ms)).values())

    def totals(self, now_ms: int) -> Iterator[tuple[str, int]]:
        """Yields each subject that has events in the current window, with their total."""
        for subject in self._subjects:
            if total := self.total(subject, now_ms):
                yield subject, total

    def _slot(self, now_ms: int) -> int:
        return now_ms * SLOTS // self._span_ms


class Members(_Window[Hashable]):
    """Counts distinct values per subject in a sliding window. Each cell holds a value's last-seen time."""

    def add(self, subject: str, member: Hashable, now_ms: int) -> int:
        """Adds a member and returns the number of distinct members in the current window."""
        cells = self._pop_cells(subject)
        cells.pop(member, None)
        cells[member] = now_ms
        while cells[oldest := next(iter(cells))] <= now_ms - self._span_ms:
            del cells[oldest]
        self._put(subject, cells)
        return len(cells)


def _drop_expired(cells: dict[int, int], slot: int) -> dict[int, int]:
    """Returns the slots in the window. Future slots, left by a clock that was set back, are dropped too."""
    return {earlier: count for earlier, count in cells.items() if 0 <= slot - earlier < SLOTS}
