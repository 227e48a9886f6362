"""Fits the Raft log to its disk: as free space shrinks, so do the segments and their total size."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from dwd.base.units import MIB
from dwd.raft.log.bounds import LogSegments
from dwd.runtime.journal.appender import Appender
from dwd.runtime.journal.frames import Position

SEGMENT_BYTES_MIN = MIB
SEGMENTS_IN_FREE_SPACE = 32
SMALL_SEGMENTS_MAX = 8


def fit_segment_bytes(free_bytes: int, segment_bytes: int) -> int:
    """Returns the size for new segments, which is at most `segment_bytes`."""
    share = max(SEGMENT_BYTES_MIN, free_bytes // SEGMENTS_IN_FREE_SPACE)
    return min(segment_bytes, 1 << (share.bit_length() - 1))


class LogSpace:
    """Tracks the sizes of the segments, and ends the newest one early when space is short. Used on the event loop."""

    def __init__(self, policy: LogSegments, appender: Appender, sizes: Mapping[int, int], budget_bytes: int) -> None:
        self._policy, self._appender, self._budget_bytes = policy, appender, budget_bytes
        self._sizes = dict(sizes)

    def fit(self, free_bytes: int) -> None:
        """Sets the size of new segments. Ending a much larger one returns its unused part to the file system."""
        size = self._policy.allocate_bytes = fit_segment_bytes(free_bytes, self._policy.segment_bytes)
        if self._sizes and self._sizes[newest := max(self._sizes)] > 2 * size:
            self._appender.seal(newest)

    def note_written(self, last: Position) -> None:
        """Takes note of the last frame of a durable write."""
        end, size = last.offset + last.length, self._policy.allocate_bytes
        self._sizes[last.segment] = max(end, self._sizes.get(last.segment, size))
        if end >= size:
            self._appender.seal(last.segment)

    def find_last_excess_segment(self, segments: Sequence[int]) -> int:
        """Returns the newest of the log's segments that must be removed, or 0 while the log is within its budget.

        Half of the budget stays, because a follower that misses entries needs a snapshot, and that needs space.
        """
        size, budget = self._policy.allocate_bytes, self._budget_bytes
        if size < self._policy.segment_bytes:
            budget = min(budget, SMALL_SEGMENTS_MAX * size)
        self._sizes = {segment: self._sizes.get(segment, size) for segment in segments}
        total, last = sum(self._sizes.values()), 0
        if total > budget:
            for segment in segments[:-1]:
                if total > budget // 2:
                    total, last = total - self._sizes[segment], segment
        return last
