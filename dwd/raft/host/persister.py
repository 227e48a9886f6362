"""Batches the log writes of many Raft groups into few writes to the node's shared log.

While `in_flight_max` writes are running, new work joins the next batch, so load makes writes larger rather than more
frequent. A batch closes at WRITE_BYTES_MAX, but one group's write is never split. The bytes in flight stay below the
log's own queue limit.

The log refuses a write if its disk or its queue is full. That write and all later ones are then retried in order, even
later ones that succeeded. The log thus ends up as if nothing had failed. Meanwhile, no later write is reported durable,
so groups see only a slow disk. While the disk is full, `Persister.refusal` holds the error, so that callers start no
new work.

Invariant: `done` callbacks run in queue order, each after everything queued before it is durable.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Any

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, NoSpace
from dwd.base.ids import GroupId, LogIndex
from dwd.base.units import MIB
from dwd.raft.host.disk_latency import DiskLatency
from dwd.raft.ports import LogStore, LogWrite
from dwd.raft.telemetry import PERSIST_SECONDS

WRITE_BYTES_MAX = 8 * MIB
IN_FLIGHT_BYTES_MAX = 16 * MIB
SPACE_RETRY_SECONDS = 0.5
BUSY_RETRY_SECONDS = 0.02
REMEMBERED_WRITES = 256

_log = structlog.get_logger("dwd.raft")


class _WriteState(Enum):
    OPEN = "open"
    DURABLE = "durable"
    REFUSED = "refused"


class _Batch:
    __slots__ = ("bytes", "callbacks", "fate", "writes")

    def __init__(self) -> None:
        self.writes: list[LogWrite] = []
        self.callbacks: list[Callable[[], None]] = []
        self.bytes = 0
        self.fate = _WriteState.OPEN


class Persister:
    """Writes the node's shared log. If a write fails for good, `on_failure` gets its error.

    Groups that `try_admit` turned away are woken when there is capacity. `refusal` is set while the log's disk is full.
    """

    def __init__(
        self,
        log: LogStore,
        clock: Clock,
        on_failure: Callable[[BaseException], None],
        *,
        in_flight_max: int,
        stir: Callable[[GroupId], None],
        pace: DiskLatency | None = None,
    ) -> None:
        self._log = log
        self._clock = clock
        self._on_failure = on_failure
        self._closed = False
        self._in_flight_max = in_flight_max
        self._stir = stir
        self._pace = pace
        self._starved: set[GroupId] = set()
        self._pending: deque[_Batch] = deque()
        self._in_flight: deque[_Batch] = deque()
        self._recent: deque[tuple[GroupId, LogIndex, LogIndex, float, float]] = deque(maxlen=REMEMBERED_WRITES)
        """The (group, first index, last index, start time, end time) of each recent write."""
        self._refused = False
        """Whether the log refused a write. If so, no new write starts until all writes in flight have ended."""
        self._retry_at = float("-inf")
        self.refusal: NoSpace | None = None
        self.refused_at = float("-inf")
        """When the log's disk became full, in monotonic seconds."""

    def queue(self, write: LogWrite | None, done: Callable[[], None]) -> None:
        """Queues `write`, and calls `done` once this write and all earlier ones are durable.

        `done` is not called if the write fails.
        """
        if not self._pending or self._pending[-1].bytes >= WRITE_BYTES_MAX:
            self._pending.append(_Batch())
        batch = self._pending[-1]
        if write is not None:
            batch.writes.append(write)
            for entry in write.entries:
                batch.bytes += len(entry.payload)
        batch.callbacks.append(done)

    def discard_writes(self, group: GroupId) -> None:
        """Discards a removed replica's pending writes, so they cannot reach the log after its removal."""
        for batch in (*self._in_flight, *self._pending):
            batch.writes = [write for write in batch.writes if write.group != group]

    def try_admit(self, group: GroupId) -> bool:
        """Returns whether there is capacity for new proposals. If not, `group` is woken once there is."""
        if self._has_room():
            return True
        self._starved.add(group)
        return False

    def flush(self) -> None:
        """Submits pending batches while the log has capacity. The host's main loop calls this on every iteration."""
        while self._pending and self._has_room() and self._clock.monotonic() >= self._retry_at:
            batch = self._pending.popleft()
            self._in_flight.append(batch)
            if batch.writes:
                self._write(batch)
            else:
                self._finish_batch(batch, _WriteState.DURABLE)

    def close(self) -> None:
        """Ignores the outcome of the writes that are still running."""
        self._closed = True

    def get_write_times(self, group: GroupId, index: LogIndex) -> tuple[float, float] | None:
        """Returns the start and end time of the entry's write, for tracing, or None if the write is not recent."""
        for written_group, first, last, began, ended in reversed(self._recent):
            if written_group == group and first <= index <= last:
                return began, ended
        return None

    def _has_room(self) -> bool:
        if self._refused or len(self._in_flight) >= self._in_flight_max:
            return False
        return not self._in_flight or sum(batch.bytes for batch in self._in_flight) < IN_FLIGHT_BYTES_MAX

    def _write(self, batch: _Batch) -> None:
        """Starts writing a batch at once, so that the disk works while the engine encodes outgoing messages."""
        began = self._clock.monotonic()
        try:
            written = self._log.write(batch.writes)
        except (NoSpace, Busy) as error:
            self._pause_writes(error)
            self._finish_batch(batch, _WriteState.REFUSED)
        else:
            written.add_done_callback(partial(self._on_written, batch, began))

    def _on_written(self, batch: _Batch, began: float, written: asyncio.Future[Any]) -> None:
        if written.cancelled():
            return
        error = written.exception()
        if self._closed:
            return
        try:
            if error is None:
                self._record_write_time(batch, began)
                self._finish_batch(batch, _WriteState.DURABLE)
            elif isinstance(error, (NoSpace, Busy)):
                self._pause_writes(error)
                self._finish_batch(batch, _WriteState.REFUSED)
            else:
                self._on_failure(error)
        except Exception as failure:  # noqa: BLE001 - the event loop would only log it
            self._on_failure(failure)

    def _record_write_time(self, batch: _Batch, began: float) -> None:
        now = self._clock.monotonic()
        PERSIST_SECONDS.record(now - began)
        for write in batch.writes:
            if write.entries:
                self._recent.append((write.group, write.entries[0].index, write.entries[-1].index, began, now))
        if self._pace is not None:
            self._pace.record_write(now - began, now)

    def _pause_writes(self, error: NoSpace | Busy) -> None:
        self._refused = True
        pause = BUSY_RETRY_SECONDS if isinstance(error, Busy) else SPACE_RETRY_SECONDS
        self._retry_at = self._clock.monotonic() + pause
        if isinstance(error, NoSpace) and self.refusal is None:
            self.refusal, self.refused_at = error, self._clock.monotonic()
            _log.error("log disk is full: writes are paused until space is freed", error=error.message)

    def _finish_batch(self, batch: _Batch, outcome: _WriteState) -> None:
        batch.fate = outcome
        while self._in_flight and self._in_flight[0].fate is _WriteState.DURABLE:
            first = self._in_flight.popleft()
            if first.writes and self.refusal is not None:
                self.refusal = None
                _log.info("log disk has free space again")
            for done in first.callbacks:
                done()
        if self._refused and all(waiting.fate is not _WriteState.OPEN for waiting in self._in_flight):
            self._requeue_in_flight()
        starved, self._starved = self._starved, set()
        for group in starved:
            self._stir(group)
        self.flush()

    def _requeue_in_flight(self) -> None:
        """Requeues the first refused write and all writes after it."""
        for batch in self._in_flight:
            batch.fate = _WriteState.OPEN
        self._pending.extendleft(reversed(self._in_flight))
        self._in_flight.clear()
        self._refused = False
