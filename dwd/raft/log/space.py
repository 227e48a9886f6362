"""Adapts the Raft log to the free space on its disk.

As free space shrinks, the log uses smaller segment files and a smaller total size.
"""

import math
from collections.abc import Mapping, Sequence

from dwd.base.ids import stamp_ms
from dwd.base.units import DAY_MS, MIB
from dwd.raft.core.types import Entry, EntryKind
from dwd.raft.log.bounds import LogSegments
from dwd.raft.log.index import GroupIndex
from dwd.runtime.journal.appender import Appender
from dwd.runtime.journal.frames import Position

SEGMENT_BYTES_MIN = MIB
SEGMENTS_IN_FREE_SPACE = 32
SMALL_SEGMENTS_MAX = 8
FREE_SHARE_MAX = 0.25
"""The share of the disk's free space, counting its own, that the log may take while a follower catches up."""
SPARE_SHARE_MAX = 0.9
"""The share of the spare space, counting its own, that the log may take once FREE_SHARE_MAX has proved too little.

The rest is for what is written between two measurements of the disk.
"""
OPEN_MS, KEPT_MS = DAY_MS, 2 * DAY_MS
"""How long after its first entry a segment is appended to, and how long it is kept.

Without these limits, a quiet node would retain deleted data until the log reached its byte budget.
"""


def fit_segment_bytes(free_bytes: int, segment_bytes: int) -> int:
    """Returns the size for new segments, which is at most `segment_bytes`."""
    share = max(SEGMENT_BYTES_MIN, free_bytes // SEGMENTS_IN_FREE_SPACE)
    return min(segment_bytes, 1 << (share.bit_length() - 1))


class LogSpace:
    """Tracks the sizes of the segments, and ends the newest one early when space is short. Used on the event loop."""

    def __init__(self, policy: LogSegments, appender: Appender, sizes: Mapping[int, int], budget_bytes: int) -> None:
        self._policy, self._appender, self._budget_bytes = policy, appender, budget_bytes
        self._sizes = dict(sizes)
        self._begun_ms: dict[int, int] = {}
        self._now_ms = 0
        self._open_segment = max(sizes, default=0)
        self._free_bytes: int | None = None
        self.reserved_bytes = math.inf

    def record_recovered_ages(self, index: GroupIndex, entries: Sequence[Entry]) -> None:
        """Dates each segment by its oldest recovered command. Other entries may repeat a quiet group's old time."""
        first = index.first
        for segment in sorted(self._sizes):
            if (last := index.find_last_index_in(segment)) >= first:
                held = entries[first - index.first : last + 1 - index.first]
                if oldest := next((entry for entry in held if entry.kind is EntryKind.COMMAND), None):
                    begun_ms = stamp_ms(oldest.stamp)
                    self._begun_ms[segment] = min(begun_ms, self._begun_ms.get(segment, begun_ms))
                first = last + 1

    def advance_time(self, unix_ms: int) -> None:
        """Takes the time of this node's clock, and ends the current segment if it is old."""
        self._now_ms = unix_ms
        self._begun_ms.setdefault(self._open_segment, unix_ms)
        if self._is_older(self._open_segment, OPEN_MS):
            self._appender.seal(self._open_segment)

    def fit_to_free_space(self, free_bytes: int) -> None:
        """Sets the size of new segments. Ends the current segment if it is much larger, to free its unused space."""
        self._free_bytes = free_bytes
        size = self._policy.allocate_bytes = fit_segment_bytes(free_bytes, self._policy.segment_bytes)
        if self._sizes and self._sizes[newest := max(self._sizes)] > 2 * size:
            self._appender.seal(newest)

    def has_room_to_grow(self, *, is_retry: bool = False) -> bool:
        """Returns whether the log is within its share of the disk, or the free space is unknown."""
        if self._free_bytes is None:
            return True
        total = sum(self._sizes.values())
        room = total + self._free_bytes
        return total <= FREE_SHARE_MAX * room or (is_retry and total <= SPARE_SHARE_MAX * (room - self.reserved_bytes))

    def record_written(self, last: Position) -> None:
        """Updates a segment's size after a durable write whose final frame is at `last`. Seals the segment if full."""
        end, size = last.offset + last.length, self._policy.allocate_bytes
        self._sizes[last.segment] = max(end, self._sizes.get(last.segment, size))
        self._open_segment = last.segment
        if self._now_ms:
            self._begun_ms.setdefault(last.segment, self._now_ms)
        if end >= size:
            self._appender.seal(last.segment)

    def find_last_excess_segment(self, segments: Sequence[int]) -> int:
        """Returns the newest segment that should be deleted because of its age or the log's byte budget, or 0.

        For a log over its budget, enough old segments are selected to shrink it to half of the budget. The rest is
        kept because a follower that lacks deleted entries needs a snapshot, which also takes disk space.
        """
        size, budget = self._policy.allocate_bytes, self._budget_bytes
        if size < self._policy.segment_bytes:
            budget = min(budget, SMALL_SEGMENTS_MAX * size)
        self._sizes = {segment: self._sizes.get(segment, size) for segment in segments}
        self._begun_ms = {segment: begun for segment, begun in self._begun_ms.items() if segment in self._sizes}
        total, last = sum(self._sizes.values()), 0
        target = budget // 2 if total > budget else budget
        for segment in segments[:-1]:
            if total <= target and not self._is_older(segment, KEPT_MS):
                break
            total, last = total - self._sizes[segment], segment
        return last

    def _is_older(self, segment: int, age_ms: int) -> bool:
        """A date far in the future comes from a wrong clock. It counts as old, since the true age is unknown."""
        return abs(self._now_ms - self._begun_ms.get(segment, 0)) > age_ms
