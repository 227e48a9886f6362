"""The Raft core's in-memory view of the log.

It holds the recent entries, the term of every index since compaction, and the last durable index.

When the cache exceeds its byte limit, entries that are durable and applied are evicted. They are fetched from the log
store if a slow follower needs them. Terms are stored as one (first index, term) pair per election, and found by binary
search.

Invariants:

* base.index <= stable <= last_index, where `base` is the compacted position and `stable` is the last durable index.
  After a reset to a snapshot, this holds only once the snapshot is durable.
* cache_first <= last_index + 1.
* Entries that are not yet durable are always in memory.

Source: Ongaro & Ousterhout 2014, 5.3 (log matching), 5.4.2 end (conflicts skipped a term at a time), 7 (compaction).
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Sequence

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex, Stamp, Term
from dwd.raft.core.options import APPEND_OVERHEAD_BYTES
from dwd.raft.core.types import Entry, SnapshotMeta


def entry_bytes(entry: Entry) -> int:
    """Returns an entry's size for the purpose of byte limits: its payload plus a fixed overhead."""
    return len(entry.payload) + APPEND_OVERHEAD_BYTES


def total_bytes(entries: Sequence[Entry]) -> int:
    """Returns the total size of the entries, as `entry_bytes` measures it."""
    return sum([len(entry.payload) for entry in entries]) + len(entries) * APPEND_OVERHEAD_BYTES


class LogView:
    __slots__ = (
        "_batches",
        "_cache_stamp",
        "_entries",
        "_run_first",
        "_run_term",
        "base",
        "cache_bytes",
        "cache_first",
        "last_index",
        "last_stamp",
        "last_term",
        "stable",
        "unwritten",
    )

    def __init__(self, base: SnapshotMeta, entries: Sequence[Entry]) -> None:
        self.base = base
        self._reset()
        self.append(entries)
        self.stable = self.last_index
        self.unwritten = LogIndex(self.last_index + 1)

    def _reset(self) -> None:
        """Clears everything except the base position."""
        base = self.base
        self._run_first: list[int] = [base.index]
        self._run_term: list[Term] = [base.term]
        self._entries: list[Entry] = []
        self._batches: deque[tuple[int, int]] = deque()
        """The (last index, bytes) of each appended batch, so eviction need not measure every entry."""
        self.cache_first = LogIndex(base.index + 1)
        self.cache_bytes = 0
        self._cache_stamp = base.stamp
        self.last_index: LogIndex = base.index
        self.last_term: Term = base.term
        self.last_stamp: Stamp = base.stamp
        self.stable = LogIndex(0)
        """The last index that is locally durable and has not been truncated since."""
        self.unwritten = self.cache_first
        """The index of the first entry that `take_unwritten` has not returned yet."""

    def term_of(self, index: int) -> Term | None:
        """Returns the term at `index`, or None below the compacted position or past the end."""
        if index > self.last_index or index < self.base.index:
            return None
        if index >= self._run_first[-1]:
            return self._run_term[-1]
        return self._run_term[bisect_right(self._run_first, index) - 1]

    def find_last_at_or_below(self, index: int, term: int) -> tuple[LogIndex, Term]:
        """Returns the last position up to `index` whose term is at most `term`.

        Below the compacted position the term is unknown, and is returned as 0.
        """
        position = min(index, self.last_index)
        run = bisect_right(self._run_first, position) - 1
        while run >= 0 and self._run_term[run] > term:
            position = self._run_first[run] - 1
            run -= 1
        return LogIndex(max(position, 0)), self._run_term[run] if run >= 0 else Term(0)

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Returns whether a log with this last entry is at least as up-to-date as the local one (figure 2; 5.4.1)."""
        return last_term > self.last_term or (last_term == self.last_term and last_index >= self.last_index)

    def append(self, entries: Sequence[Entry]) -> None:
        """Appends entries. Raises InvariantViolation if they leave a gap or their terms decrease."""
        if not entries:
            return
        last = entries[-1]
        if entries[0].index != self.last_index + 1 or last.index != self.last_index + len(entries):
            raise InvariantViolation("the log would have a gap", last=self.last_index, first=entries[0].index)
        if last.term != self.last_term:
            self._record_term_changes(entries)
        self._entries.extend(entries)
        size = total_bytes(entries)
        self._batches.append((last.index, size))
        self.cache_bytes += size
        self.last_index, self.last_term, self.last_stamp = last.index, last.term, last.stamp

    def _record_term_changes(self, entries: Sequence[Entry]) -> None:
        term = self.last_term
        for entry in entries:
            if entry.term != term:
                if entry.term < term:
                    raise InvariantViolation("terms in the log would decrease", index=entry.index)
                term = entry.term
                self._run_first.append(entry.index)
                self._run_term.append(term)

    def truncate_after(self, index: int) -> None:
        """Drops the entries above `index`, none of which may have been evicted."""
        keep = index + 1 - self.cache_first
        if keep < 0 or index > self.last_index:
            raise InvariantViolation("settled log entries would be truncated", index=index, first=self.cache_first)
        del self._entries[keep:]
        self._recompute_cache_size(LogIndex(index))
        while len(self._run_first) > 1 and self._run_first[-1] > index:
            self._run_first.pop()
            self._run_term.pop()
        self.last_index, self.last_term = LogIndex(index), self._run_term[-1]
        self.last_stamp = self._entries[-1].stamp if self._entries else self._cache_stamp
        self.stable = LogIndex(min(self.stable, index))
        self.unwritten = LogIndex(min(self.unwritten, index + 1))

    def reset(self, base: SnapshotMeta) -> None:
        """Empties the log at a snapshot's position. `stable` advances once the snapshot is durable."""
        self.base = base
        self._reset()

    def compact(self, base: SnapshotMeta) -> None:
        """Drops the cached entries and terms up to `base.index`."""
        run = bisect_right(self._run_first, base.index) - 1
        if run > 0:
            del self._run_first[:run]
            del self._run_term[:run]
        self._run_first[0] = base.index
        self.base = base
        if base.index >= self.cache_first:
            self._drop_cached(base.index)
            self._recompute_cache_size(self.last_index)

    def evict(self, upto: int, bytes_max: int) -> None:
        """Evicts entries at or below `upto` while more than `bytes_max` are cached.

        It waits until the cache is 25% over the limit, to amortize the cost of shifting the list.
        """
        if self.cache_bytes <= bytes_max + bytes_max // 4:
            return
        limit, last = min(upto, self.stable), 0
        while self._batches and self._batches[0][0] <= limit and self.cache_bytes > bytes_max:
            last, size = self._batches.popleft()
            self.cache_bytes -= size
        self._drop_cached(last)

    def _drop_cached(self, upto: int) -> None:
        """Drops cached entries up to `upto`. The caller must update `_batches`."""
        count = upto + 1 - self.cache_first
        if count > 0:
            self._cache_stamp = self._entries[count - 1].stamp
            del self._entries[:count]
            self.cache_first = LogIndex(upto + 1)

    def _recompute_cache_size(self, last: LogIndex) -> None:
        """Recomputes the cache size and records the whole cache as one batch."""
        self.cache_bytes = total_bytes(self._entries)
        self._batches.clear()
        if self._entries:
            self._batches.append((last, self.cache_bytes))

    def slice(self, first: int, last: int, *, count_max: int, bytes_max: int) -> tuple[tuple[Entry, ...], int]:
        """Returns the cached entries in [first, last] and their size in bytes.

        The result is cut to `count_max` and `bytes_max`, but the first entry is returned whatever its size.
        """
        start = first - self.cache_first
        chosen = self._entries[start : min(last - self.cache_first + 1, start + count_max)]
        return limit_to_bytes(chosen, bytes_max)

    def is_consistent_with_cache(self, entry: Entry) -> bool:
        """Returns whether `entry` equals the cached entry at its index, or True if that index is not cached."""
        offset = entry.index - self.cache_first
        return not 0 <= offset < len(self._entries) or self._entries[offset] == entry

    def take_unwritten(self) -> tuple[Entry, ...]:
        """Returns the entries that need to be written. Each is returned only once."""
        if self.unwritten > self.last_index:
            return ()
        entries = tuple(self._entries[self.unwritten - self.cache_first :])
        self.unwritten = LogIndex(self.last_index + 1)
        return entries

    def cached_from(self, first: int) -> list[Entry]:
        """Returns the entries from `first` onward that are still cached."""
        return self._entries[max(0, first - self.cache_first) :]


def limit_to_bytes(entries: Sequence[Entry], bytes_max: int) -> tuple[tuple[Entry, ...], int]:
    """Returns the longest prefix that fits in `bytes_max`, but at least one entry, and its size."""
    total = total_bytes(entries)
    if total <= bytes_max or len(entries) <= 1:
        return tuple(entries), total
    total = 0
    for count, entry in enumerate(entries):
        size = entry_bytes(entry)
        if count and total + size > bytes_max:
            return tuple(entries[:count]), total
        total += size
    return tuple(entries), total
