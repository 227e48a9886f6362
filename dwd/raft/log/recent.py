"""Caches each group's newest log entries.

Every entry stays cached until it is durable. Durable entries are kept only within a byte budget.
"""

from collections import deque
from collections.abc import Sequence

from dwd.base.ids import GroupId
from dwd.raft.core.types import Entry
from dwd.raft.log.records import ENTRY_HEADER_BYTES


class RecentEntries:
    """The newest entries of each group's log, even unwritten ones. Only durable entries are evicted, oldest first."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._bytes = 0
        self._groups: dict[GroupId, deque[Entry]] = {}
        self._arrivals: deque[tuple[GroupId, Entry, int]] = deque()

    def append(self, group: GroupId, entries: Sequence[Entry], ticket: int) -> None:
        """Caches entries. `ticket` is the sequence number of the journal write that will make them durable."""
        cached = self._groups.setdefault(group, deque())
        first = entries[0].index
        if cached and first > cached[-1].index + 1:
            cached.clear()
        while cached and cached[-1].index >= first:
            cached.pop()
        cached.extend(entries)
        for entry in entries:
            self._arrivals.append((group, entry, ticket))
            self._bytes += ENTRY_HEADER_BYTES + len(entry.payload)

    def mark_durable(self, ticket: int) -> None:
        """Treats the writes up to `ticket` as durable, and evicts their entries while the cache exceeds its budget."""
        while self._bytes > self._bytes_max and self._arrivals and self._arrivals[0][2] <= ticket:
            group, entry, _ = self._arrivals.popleft()
            self._bytes -= ENTRY_HEADER_BYTES + len(entry.payload)
            cached = self._groups.get(group)
            if cached and cached[0] is entry:
                cached.popleft()

    def evict_group(self, group: GroupId) -> None:
        """Drops a group's cached entries after its log is reset or removed.

        The entries still count toward the byte budget until they reach the front of the eviction queue.
        """
        self._groups.pop(group, None)

    def first_cached_index(self, group: GroupId) -> int | None:
        """Returns the first cached index, or None."""
        cached = self._groups.get(group)
        return cached[0].index if cached else None

    def slice(self, group: GroupId, first: int, last: int) -> list[Entry]:
        """Returns the cached entries in [first, last], or none if `first` is not cached."""
        cached = self._groups.get(group)
        if not cached or first < cached[0].index:
            return []
        start = first - cached[0].index
        return [cached[offset] for offset in range(start, min(len(cached), last + 1 - cached[0].index))]
