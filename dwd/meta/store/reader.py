"""Queries a Raft group's database while its writer runs. Short queries run on the event loop, long ones on threads.

A point read takes about 20 us, which is less than handing it to a thread would cost.

Invariant: each result comes from one read transaction, at or after the requested log index.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from time import thread_time
from typing import Any, cast

import apsw

from dwd.base.errors import Corrupt, StorageFailed, Unavailable
from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, GroupId, LogIndex, Stamp, group_kind
from dwd.meta.core.audit import read as trail_read
from dwd.meta.core.control import read as control_read
from dwd.meta.core.migrations import applied_table
from dwd.meta.core.migrations.commands import CountRows, GetLedger
from dwd.meta.core.query import Query
from dwd.meta.core.shard import answer as shard_answer
from dwd.meta.core.shard.queries import GetUsage, ListAnswer, ListObjects, ListParts, PartsAnswer
from dwd.meta.core.shard.replication.queries import ChangedShares, ListChangedShares
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.resharding.commands import GetShardStanding
from dwd.meta.core.tx import Reader
from dwd.meta.store import database
from dwd.meta.store.database import SqliteTx
from dwd.meta.store.machine import Live
from dwd.meta.store.meter import Meter
from dwd.raft.core.types import ZERO_INDEX

THREADS = 2
"""The threads for long queries, shared by all groups of a node."""
SHORT_LISTING_ENTRIES = 4
_LONG = (*shard_answer.LONG, *trail_read.LONG, CountRows)
_OF_EVERY_GROUP = (GetLedger, CountRows)


class GroupReader:
    """One connection to one group's live database, for one thread at a time."""

    def __init__(self, group: GroupId, live: Callable[[], Live], *, vfs: str) -> None:
        self._group = group
        self._live = live
        self._vfs = vfs
        self._opened: tuple[int, apsw.Connection, SqliteTx] | None = None
        self._index = 0
        """The log index of the current or last transaction."""
        self._not_closed_at: int | None = None
        """A log index at which the shard was not closed. Only a log entry can close it, so this is checked once."""

    def answer[A](self, query: Query[A], *, index_min: LogIndex) -> A:
        """Runs the query and returns its result.

        Raises the query's own errors, Corrupt, or Unavailable if the database has not applied `index_min`.
        """
        result: A = self.run_in_transaction(partial(self._dispatch_query, query, index_min), index_min=index_min)
        return result

    def run_in_transaction[A](self, work: Callable[[Reader], A], *, index_min: LogIndex) -> A:
        """Runs `work` in one read transaction. Retries if the read fails because the database file was replaced."""
        while True:
            live = self._live()
            try:
                return self._run_transaction(live, work, index_min)
            except Corrupt, StorageFailed:
                if self._live().number == live.number:
                    raise
                self.close()

    def close(self) -> None:
        self._not_closed_at = None
        if self._opened is not None:
            self._opened[1].close()
            self._opened = None

    def _run_transaction[A](self, live: Live, work: Callable[[Reader], A], index_min: LogIndex) -> A:
        try:
            if self._opened is None or self._opened[0] != live.number:
                self.close()
                connection = database.connect_reader(live.path, vfs=self._vfs, guest=live.guest)
                self._opened = (live.number, connection, SqliteTx(connection))
            _, connection, tx = self._opened
            # An unfinished statement keeps its read transaction open, which saves a BEGIN and a COMMIT.
            position = connection.execute("SELECT log_index FROM position")
            try:
                if (row := next(position, None)) is None:
                    raise Corrupt("meta.no_position", "the database has no recorded log position")
                self._index = row[0]
                if row[0] < index_min:
                    raise Unavailable("meta.behind", f"this replica is at index {row[0]}, but {index_min} is required")
                return work(tx)
            finally:
                position.close()
        except apsw.Error as error:
            raise database.as_dw_error(error, "reading") from error

    def _dispatch_query(self, query: Query[Any], index_min: LogIndex, reader: Reader) -> Any:
        if isinstance(query, _OF_EVERY_GROUP):
            if group_kind(self._group) == "shard":
                self._require_not_closed(reader)
            return applied_table.run_query(reader, query)
        if self._group == CONTROL_GROUP:
            return control_read.run_query(reader, query)
        if self._group == AUDIT_GROUP:
            return trail_read.run_query(reader, query)
        if not isinstance(query, GetShardStanding):
            self._require_not_closed(reader)
        if isinstance(query, ListChangedShares):
            if (journal := self._live().shares) is None:
                return ChangedShares(index=ZERO_INDEX, stamp=Stamp(0))
            return journal.list_since(query, index_min=index_min)
        return shard_answer.run_query(reader, query)

    def _require_not_closed(self, reader: Reader) -> None:
        """Raises WrongShard if a split or merge has closed the shard."""
        if self._not_closed_at != self._index:
            if bounds.is_closed(reader):
                raise bounds.make_closed_error()
            self._not_closed_at = self._index


class Readers:
    """A group's read connections: one for the event loop, and a pool for threads."""

    def __init__(
        self, group: GroupId, live: Callable[[], Live], threads: ThreadPoolExecutor, *, vfs: str, meter: Meter
    ) -> None:
        self._meter = meter
        self._group = group
        self._live = live
        self._vfs = vfs
        self._threads = threads
        self._loop_reader = GroupReader(group, live, vfs=vfs)
        self._idle: list[GroupReader] = []
        self._closed = False

    def run_in_transaction[A](self, work: Callable[[Reader], A], *, index_min: LogIndex = ZERO_INDEX) -> A:
        """Runs `work`, which must be short, in a read transaction on the event loop."""
        return self._loop_reader.run_in_transaction(work, index_min=index_min)

    async def answer[A](self, query: Query[A], *, index_min: LogIndex) -> A:
        """Runs the query: a short one on the event loop, a long one on a thread."""
        if not isinstance(query, _LONG) or (isinstance(query, GetUsage) and query.bucket and not query.with_parts):
            return self._run_metered_query(self._loop_reader, query, index_min)
        if isinstance(query, (ListObjects, ListParts)) and (listing := self._list_if_short(query, index_min)):
            return cast("A", listing)
        reader = self._idle.pop() if self._idle else GroupReader(self._group, self._live, vfs=self._vfs)
        work = asyncio.get_running_loop().run_in_executor(
            self._threads, self._run_metered_query, reader, query, index_min
        )
        work.add_done_callback(lambda done: self._release_reader(reader, done))
        return await asyncio.shield(work)  # a caller that gives up must not free the reader while it reads

    def close(self) -> None:
        self._closed = True
        self._loop_reader.close()
        while self._idle:
            self._idle.pop().close()

    def _list_if_short(self, query: ListObjects | ListParts, index_min: LogIndex) -> ListAnswer | PartsAnswer | None:
        """Answers on the event loop if the listing has only a few entries, as when a client looks for a folder."""
        began, limit = thread_time(), min(query.limit, SHORT_LISTING_ENTRIES)
        short: Query[Any] = replace(query, limit=limit)
        listing: ListAnswer | PartsAnswer = self._loop_reader.answer(short, index_min=index_min)
        if listing.truncated and limit < query.limit:
            return None
        self._meter.record_query(self._group, query, thread_time() - began)
        return listing

    def _run_metered_query[A](self, reader: GroupReader, query: Query[A], index_min: LogIndex) -> A:
        began = thread_time()
        result = reader.answer(query, index_min=index_min)
        self._meter.record_query(self._group, query, thread_time() - began)
        return result

    def _release_reader(self, reader: GroupReader, done: asyncio.Future[Any]) -> None:
        if not done.cancelled():
            done.exception()  # marks it as retrieved, in case the caller was canceled
        if self._closed or len(self._idle) >= THREADS:
            reader.close()
        else:
            self._idle.append(reader)
