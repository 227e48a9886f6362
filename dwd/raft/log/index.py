"""Indexes the disk location of each durable entry, using 12 bytes per entry."""

from array import array
from bisect import bisect_right
from collections.abc import Sequence

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import ReplicaId
from dwd.raft.core.types import SnapshotMeta


@frozen
class Run:
    """Adjacent entries in one segment, which can be fetched with one read."""

    segment: int
    offset: int
    length: int


class GroupIndex:
    """The disk locations of one group's durable, uncompacted entries. `first` is the oldest entry's log index.

    Invariant: segment numbers never decrease, so the first entry is in the oldest segment that the group needs.
    """

    __slots__ = ("_lengths", "_offsets", "_segments", "bytes", "compacted", "first", "replica", "submitted_last")

    def __init__(self, replica: ReplicaId, compacted: SnapshotMeta) -> None:
        self.replica = replica
        self.compacted = compacted
        self.first = compacted.index + 1
        self.bytes = 0
        self.submitted_last: int = compacted.index
        """The last index submitted for writing. `last` reaches this index once the write is durable."""
        self._segments = array("I")
        self._offsets = array("I")
        self._lengths = array("I")

    @property
    def last(self) -> int:
        """The last durable entry's index; `first` - 1 if there is none."""
        return self.first + len(self._offsets) - 1

    @property
    def oldest_segment(self) -> int | None:
        return self._segments[0] if self._segments else None

    def find_last_index_in(self, segment: int) -> int:
        """Returns the index of the last entry that lies in this segment or an older one."""
        return self.first + bisect_right(self._segments, segment) - 1

    def append(self, index: int, segment: int, offset: int, lengths: Sequence[int]) -> None:
        """Records entries stored contiguously from byte `offset`, replacing any from log index `index` onward."""
        if index > self.last + 1:
            if self._offsets:
                raise InvariantViolation(f"log entry {index} does not follow {self.last}")
            self.first = index
        self.first = min(self.first, index)
        self._truncate(index - self.first)
        for length in lengths:
            self._segments.append(segment)
            self._offsets.append(offset)
            self._lengths.append(length)
            offset += length
        self.bytes += sum(lengths)

    def compact(self, position: SnapshotMeta) -> None:
        if position.index <= self.compacted.index:
            return
        self.compacted = position
        dropped = min(position.index + 1 - self.first, len(self._offsets))
        if dropped > 0:
            self.bytes -= sum(self._lengths[:dropped])
            for column in (self._segments, self._offsets, self._lengths):
                del column[:dropped]
        self.first = max(self.first, position.index + 1)

    def reset(self, position: SnapshotMeta) -> None:
        """Forgets all entry locations. The next entry follows `position`."""
        self._truncate(0)
        self.compacted = position
        self.first = position.index + 1

    def locate_entries(self, first: int, last: int, bytes_max: int) -> list[Run]:
        """Returns the disk ranges of entries [first, last], which must all be present.

        It stops at `bytes_max`, but always includes one entry.
        """
        runs: list[Run] = []
        total_bytes = 0
        for slot in range(first - self.first, last + 1 - self.first):
            segment, offset, length = self._segments[slot], self._offsets[slot], self._lengths[slot]
            if runs and total_bytes + length > bytes_max:
                break
            total_bytes += length
            if runs and runs[-1].segment == segment and runs[-1].offset + runs[-1].length == offset:
                runs[-1] = Run(segment=segment, offset=runs[-1].offset, length=runs[-1].length + length)
            else:
                runs.append(Run(segment=segment, offset=offset, length=length))
        return runs

    def _truncate(self, count: int) -> None:
        if count < len(self._offsets):
            self.bytes -= sum(self._lengths[count:])
            for column in (self._segments, self._offsets, self._lengths):
                del column[count:]
