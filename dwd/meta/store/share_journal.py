"""Remembers in memory which buckets of a shard have changed, so that replication between regions reads only those.

Every replica keeps its own journal. They agree because a position is an index of the shard's Raft log. A journal is
bounded and starts empty, so a reader must be able to start over.

Invariant: a batch is in the journal before the Raft host counts it as applied, so a linearizable read covers it.
"""

import threading
from collections import OrderedDict
from collections.abc import Iterable, Mapping
from itertools import takewhile

from dwd.base.ids import LogIndex
from dwd.meta.core.shard.replication.queries import ChangedShares, ListChangedShares
from dwd.meta.core.tx import Row
from dwd.raft.core.types import SnapshotMeta

BUCKETS_MAX = 5_000
"""The most buckets in a journal. A reader that has missed the changes of more starts over."""
_TABLES = frozenset({"shares", "feeds", "debts", "entries", "buckets"})
"""The tables from which a bucket's replication state and backlog are read. The first column of each is the bucket."""


class ShareJournal:
    """The log index of the last change of each recently changed bucket. Any thread may use it."""

    def __init__(self, position: SnapshotMeta) -> None:
        self._lock = threading.Lock()
        self._changed_at = OrderedDict[str, LogIndex]()
        self._position = position
        self._first_index, self._first_stamp = position.index, position.stamp

    def record(self, position: SnapshotMeta, buckets: Iterable[str] | None) -> None:
        """Adds the buckets that changed up to `position`. None means that any bucket may have changed.

        A new term also empties the journal. After a forced recovery, the log may differ from the one that a reader saw.
        """
        with self._lock:
            if buckets is None or position.term != self._position.term:
                self._changed_at.clear()
                self._first_index, self._first_stamp = position.index, position.stamp
            else:
                for bucket in buckets:
                    self._changed_at[bucket] = position.index
                    self._changed_at.move_to_end(bucket)
                while len(self._changed_at) > BUCKETS_MAX:
                    self._first_index = self._changed_at.popitem(last=False)[1]
            self._position = position

    def skip_to(self, position: SnapshotMeta) -> None:
        """Starts over if the database is further than the journal, as when a shard process died before its reply."""
        if position.index != self._position.index:
            self.record(position, None)

    def list_since(self, query: ListChangedShares, *, index_min: LogIndex) -> ChangedShares:
        """Answers the query. The answer is incomplete if the journal has not reached `index_min`."""
        with self._lock:
            index, stamp = self._position.index, self._position.stamp
            if (
                query.index < self._first_index
                or query.stamp < self._first_stamp
                or index < max(query.index, index_min)
            ):
                return ChangedShares(index=index, stamp=stamp)
            newer = takewhile(lambda change: change[1] > query.index, reversed(self._changed_at.items()))
            return ChangedShares(index=index, stamp=stamp, is_complete=True, buckets=tuple(name for name, _ in newer))


def list_buckets_in_rows(rows_by_table: Mapping[str, Iterable[Row]]) -> set[str]:
    """Returns the buckets that these added or removed rows of a shard belong to, as far as replication reads them."""
    return {row[0] for table in rows_by_table if table in _TABLES for row in rows_by_table[table]}
