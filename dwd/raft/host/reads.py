"""Batches linearizable reads, so that one leadership confirmation, called a round, serves many reads.

A read may only use a round that starts after it arrived. Reads that arrive during a round therefore wait, and share the
next one. This also keeps rounds few under load. If a round gets no answer within `round_seconds`, the next one starts
anyway.

Source: Ongaro's thesis, 6.4.
"""

import asyncio
import heapq
from collections.abc import Iterable

from dwd.base.errors import Busy, DwError, Unavailable
from dwd.base.ids import GroupId, LogIndex
from dwd.raft.core.effects import ReadReady, ReadRefused
from dwd.raft.core.types import ReadId

BOOT_BITS = 31
COUNT_BITS = 32
"""The width of the counter in a read ID.

A read ID is the random boot ID followed by this counter, so replies from before a restart match no read.
"""


class _Read:
    __slots__ = ("deadline", "future")

    def __init__(self, deadline: float, future: asyncio.Future[LogIndex]) -> None:
        self.deadline = deadline
        self.future = future

    def fail(self, error: DwError) -> None:
        if not self.future.done():
            self.future.set_exception(error)


class Reads:
    """All reads of one group on this node."""

    def __init__(self, group: GroupId, *, limit: int, boot: int, round_seconds: float) -> None:
        self._group = group
        self._limit = limit
        self._next = boot << COUNT_BITS
        self._round_seconds = round_seconds
        self._arrived: list[_Read] = []
        self._rounds: dict[ReadId, tuple[float, list[_Read]]] = {}
        self._applying: list[tuple[LogIndex, int, list[_Read]]] = []
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def add(self, deadline: float, future: asyncio.Future[LogIndex]) -> None:
        """Queues a read. Raises Busy if the queue is full."""
        if self._count >= self._limit:
            raise Busy("raft.reads_full", f"{self._limit} reads are waiting in group {self._group}", group=self._group)
        self._count += 1
        self._arrived.append(_Read(deadline, future))

    def has_waiting(self) -> bool:
        return bool(self._arrived)

    def is_awaiting_apply(self) -> bool:
        """Returns whether any read is waiting for the state machine to reach its read index."""
        return bool(self._applying)

    def begin_round(self, now: float) -> ReadId | None:
        """Starts a round for all queued reads and returns its ID, or None while another is in flight."""
        if any(now - began < self._round_seconds for began, _ in self._rounds.values()):
            return None
        self._next += 1
        read = ReadId(self._next)
        self._rounds[read] = (now, self._arrived)
        self._arrived = []
        return read

    def record_read_indexes(self, answers: Iterable[ReadReady], applied: LogIndex) -> None:
        for answer in answers:
            batch = self._rounds.pop(answer.read, None)
            if batch is None:
                continue
            if answer.index <= applied:
                self._resolve(batch[1], applied)
            else:
                heapq.heappush(self._applying, (answer.index, answer.read, batch[1]))

    def fail_refused(self, answers: Iterable[ReadRefused]) -> None:
        for answer in answers:
            batch = self._rounds.pop(answer.read, None)
            if batch is not None:
                self._fail(batch[1], answer.error)

    def applied(self, index: LogIndex) -> None:
        """Reports that the state machine has applied `index`, and completes the reads that waited for it."""
        while self._applying and self._applying[0][0] <= index:
            self._resolve(heapq.heappop(self._applying)[2], index)

    def fail_overdue(self, now: float) -> None:
        """Fails expired reads, and drops the rounds that have no readers left."""
        if not self._count:
            return
        late = Unavailable(
            "raft.read_unconfirmed", "no leader confirmed in time that this read is up to date", group=self._group
        )
        batches = [self._arrived, *(reads for _, reads in self._rounds.values()), *(b[2] for b in self._applying)]
        for batch in batches:
            for read in batch:
                if read.deadline <= now:
                    read.fail(late)
            alive = [read for read in batch if not read.future.done()]
            self._count -= len(batch) - len(alive)
            batch[:] = alive
        self._rounds = {read: pending for read, pending in self._rounds.items() if pending[1]}
        self._applying = [waiting for waiting in self._applying if waiting[2]]
        heapq.heapify(self._applying)

    def close(self, error: DwError) -> None:
        for batch in (self._arrived, *(b for _, b in self._rounds.values()), *(w[2] for w in self._applying)):
            self._fail(batch, error)
        self._arrived = []
        self._rounds.clear()
        self._applying.clear()

    def _resolve(self, reads: list[_Read], index: LogIndex) -> None:
        self._count -= len(reads)
        for read in reads:
            if not read.future.done():
                read.future.set_result(index)

    def _fail(self, reads: list[_Read], error: DwError) -> None:
        self._count -= len(reads)
        for read in reads:
            read.fail(error)
