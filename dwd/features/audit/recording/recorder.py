"""Appends this node's events to the audit log: in batches, in order, and exactly once.

One task sends a batch at a time, and retries until the log has it. Another task saves waiting batches to the spool, a
directory on this node's disk. They are plain tasks rather than background workers, because operators can pause workers.
Both sleep while there are no events.

Hazard: a crash loses the queued events that are neither committed nor spooled, about a second's worth at most. At its
next start, the node records in the log that events may have been lost.
"""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, InvalidArgument, StorageFailed
from dwd.base.formats.audit.events import AuditEvent, decode_event, encode_event
from dwd.base.ids import NodeId
from dwd.features.audit.recording import metrics
from dwd.features.audit.recording.core.backlog import (
    BACKLOG_BYTES_MAX,
    Backlog,
    Batch,
    RecorderStatus,
    encode_loss_event,
    make_crash_event,
    unavailable_error,
)
from dwd.features.audit.recording.spool import Spool
from dwd.meta.core.audit.commands import AppendActs
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import INTEGER_MAX
from dwd.runtime.tasks import Tasks

LINGER_SECONDS = 0.25
"""How long a batch collects more events before it is sent, if no caller waits for it."""
GLANCE_SECONDS = 0.001
QUIET_GLANCES = 5
GATHER_SECONDS_MAX = 0.05
"""The longest time that a batch accepts more events while new callers of `record` keep arriving.

The batch is sent earlier once QUIET_GLANCES polls in a row find no new caller.
"""
RECORD_SECONDS = 5.0
"""The timeout of `record`. If a batch is in flight for longer, the log counts as unavailable."""
UNAVAILABLE_SECONDS = 1.0
"""How long `record` waits for an unavailable log to recover."""
TICK_SECONDS = 0.05
"""The timer resolution. The two timeouts above may end this much early.

Callers share timers, because a timer for each caller would cost more than encoding its event.
"""
RETRY_SECONDS = 0.25
SAVE_SECONDS = 0.5
BATCHES_UNSAVED_MAX = 2
"""If more batches than this wait to be sent, they are written to the spool, however recent they are.

The queue is checked every SAVE_SECONDS. A shorter queue is written only if a batch has been waiting since the previous
check.
"""
LAST_SECONDS = 0.5
"""How long a stopping node waits for the audit log before it spools the remaining events."""

_log = structlog.get_logger("dwd.audit")


class Appender(Protocol):
    """What the recorder needs of `MetaClient`."""

    def has_trail(self) -> bool:
        """Returns whether the audit log's Raft group exists."""
        ...

    def random_id(self) -> int: ...

    async def trail(self, command: AppendActs, *, deadline: float) -> Receipt:
        """Commits a batch of events to the audit log's Raft group."""
        ...


class _Waiting:
    """The callers that wait for one batch. Callers whose timeouts end in the same tick share a timer."""

    def __init__(self) -> None:
        self.count, self._done = 0, False
        self._alarms: dict[float, tuple[asyncio.Event, asyncio.TimerHandle]] = {}

    async def wait(self, seconds: float) -> bool:
        """Waits up to `seconds`, and returns whether the batch was delivered."""
        loop = asyncio.get_running_loop()
        tick = (loop.time() + seconds) // TICK_SECONDS
        if tick not in self._alarms:
            self._alarms[tick] = asyncio.Event(), loop.call_later(seconds, self._wake_waiters, tick)
        await self._alarms[tick][0].wait()
        return self._done

    def finish(self) -> None:
        self._done = True
        for tick in list(self._alarms):
            self._wake_waiters(tick)

    def _wake_waiters(self, tick: float) -> None:
        event, timer = self._alarms.pop(tick)
        timer.cancel()
        event.set()


class Recorder:
    """An `AuditLog` that queues this node's events, and sends them while the `running` context is open.

    Call `wake` whenever the control Raft group's state changes, so that the recorder notices when the audit log has
    been created.
    """

    def __init__(
        self, *, node: NodeId, meta: Appender, spool: Spool, clock: Clock, bytes_max: int = BACKLOG_BYTES_MAX
    ) -> None:
        self._node, self._meta, self._spool, self._clock = node, meta, spool, clock
        self._backlog = Backlog(meta.random_id(), clock, bytes_max=bytes_max)
        self._waiting: dict[Batch, _Waiting] = {}
        self._in_burst = False
        self._sending_since: float | None = None
        self._on_disk: set[Batch] = set()
        self._lost = 0
        self._disk_fails = False
        self._wakeup, self._filled, self._stopping = asyncio.Event(), asyncio.Event(), asyncio.Event()

    @asynccontextmanager
    async def running(self, on_fatal: Callable[[BaseException], None]) -> AsyncIterator[None]:
        """Recovers the spool, and sends events during the block. Raises whatever reading the spool raises."""
        recovered = await asyncio.to_thread(self._spool.recover_batches, self._clock.unix_ms())
        self._backlog.adopt(recovered)
        self._on_disk.update(recovered)
        if await asyncio.to_thread(self._spool.has_crash_marker):
            self.note(make_crash_event(self._clock.unix_ms()))
        else:
            await self._update_crash_marker(self._spool.mark_running)
        async with Tasks("audit", lambda _name, error: on_fatal(error)) as tasks:
            sending = tasks.spawn(self._run_send_loop(), name="send")
            saving = tasks.spawn(self._run_spool_loop(), name="save")
            try:
                yield
            finally:
                if self.available():
                    with suppress(DwError):
                        await self.flush(LAST_SECONDS)
                sending.cancel()
                self._stopping.set()
                self._filled.set()
                await asyncio.wait({saving})
                if all(batch.saved for batch in self._backlog.batches):
                    await self._update_crash_marker(self._spool.mark_stopped)

    def note(self, event: AuditEvent | bytes) -> None:
        """Queues an event without waiting, or counts it as lost if the backlog is full."""
        if self._add(event) is None:
            self._backlog.count_lost_event()
            self._count_lost(1, "overflow")

    async def record(self, event: AuditEvent | bytes) -> None:
        """Queues an event and waits until the audit log has it. Raises Unavailable."""
        if self._is_stalled():  # the event stays out of the spool: its caller is about to be refused
            await self._wait_for(self._backlog.batches[0], UNAVAILABLE_SECONDS)
        batch = self._add(event)
        if batch is None:
            raise unavailable_error("this node's spool is full")
        await self._wait_for(batch, RECORD_SECONDS)

    def available(self) -> bool:
        """Returns whether the audit group exists and delivery to it is not stalled."""
        return not self._is_stalled() and self._meta.has_trail()

    async def flush(self, seconds: float = RECORD_SECONDS) -> None:
        """Waits until the audit log has all events queued on this node. Raises Unavailable."""
        if self._backlog.batches:
            await self._wait_for(self._backlog.batches[-1], seconds)

    def wake(self) -> None:
        self._wakeup.set()

    def status(self) -> RecorderStatus:
        batches, exists = self._backlog.batches, self._meta.has_trail()
        return RecorderStatus(
            exists=exists,
            stalled=exists and self._is_stalled(),
            waiting=self._backlog.count,
            behind_seconds=max(0, self._clock.unix_ms() - batches[0].since_ms) / 1000 if batches else 0.0,
            lost=self._lost,
        )

    async def _update_crash_marker(self, change: Callable[[], None]) -> None:
        """Updates the spool's crash marker. Errors are only logged, so that a full disk cannot prevent a start."""
        try:
            await asyncio.to_thread(change)
        except DwError as error:
            _log.error(
                "a crash of this node may not be recorded in the audit log", code=error.code, error=error.message
            )

    def _add(self, event: AuditEvent | bytes) -> Batch | None:
        batch = self._backlog.add(event if isinstance(event, bytes) else encode_event(event))
        if batch is not None and (batch.count == 1 or batch.closed):
            self._wakeup.set()
            self._filled.set()
        return batch

    def _is_stalled(self) -> bool:
        return self._sending_since is not None and self._clock.monotonic() - self._sending_since >= RECORD_SECONDS

    async def _wait_for(self, batch: Batch, seconds: float) -> None:
        waiting = self._waiting.get(batch)
        if waiting is None:
            waiting = self._waiting[batch] = _Waiting()
            self._wakeup.set()
        waiting.count += 1
        if not await waiting.wait(seconds):
            raise unavailable_error(exists=self._meta.has_trail())

    async def _run_send_loop(self) -> None:
        batches = self._backlog.batches
        while True:
            while not batches:
                await self._wait_for_wakeup(None)
            batch = batches[0]
            await self._wait_for_more_events(batch)
            batch.closed, self._sending_since = True, self._clock.monotonic()
            await self._deliver(batch)
            self._backlog.pop()
            self._sending_since = None
            waiting = self._waiting.pop(batch, None)
            self._in_burst = waiting is not None and waiting.count > 1
            if waiting is not None:
                waiting.finish()

    async def _wait_for_more_events(self, batch: Batch) -> None:
        """Lets a batch collect events until it is full, a caller waits for it, or LINGER_SECONDS pass.

        If several callers waited for the previous batch, this also waits until new callers stop arriving.
        """
        age = min(max(0, self._clock.unix_ms() - batch.since_ms) / 1000, LINGER_SECONDS)
        began = self._clock.monotonic() - age
        while not batch.closed and batch not in self._waiting:
            left = began + LINGER_SECONDS - self._clock.monotonic()
            if left <= 0 or not await self._wait_for_wakeup(left):
                return
        if self._in_burst and (waiting := self._waiting.get(batch)):
            await self._wait_for_burst_end(batch, waiting, until=began + GATHER_SECONDS_MAX)

    async def _wait_for_burst_end(self, batch: Batch, waiting: _Waiting, *, until: float) -> None:
        """Delays the batch while new callers keep arriving, so that they share one commit.

        Each poll takes a whole turn of the event loop, so a busy node waits longer than an idle one.
        """
        quiet = 0
        while quiet < QUIET_GLANCES and not batch.closed and self._clock.monotonic() < until:
            callers = waiting.count
            await asyncio.sleep(GLANCE_SECONDS)
            quiet = quiet + 1 if waiting.count == callers else 0

    async def _wait_for_wakeup(self, seconds: float | None) -> bool:
        """Waits for a wakeup, and returns False if `seconds` pass first."""
        self._wakeup.clear()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wakeup.wait()
        return self._wakeup.is_set()

    async def _deliver(self, batch: Batch) -> None:
        events, reported = batch.acts, False
        while True:
            while not self._meta.has_trail():
                await self._wait_for_wakeup(None)
            try:
                events = events or await self._read(batch)
                command = AppendActs(node=self._node, stream=batch.stream, number=batch.number, acts=tuple(events))
                await self._meta.trail(command, deadline=self._clock.monotonic() + RECORD_SECONDS)
            except DwError as error:
                if isinstance(error, InvalidArgument):
                    events = [self._replace_if_malformed(event) for event in events]
                if not reported:
                    _log.warning(
                        "events are waiting for the audit log",
                        code=error.code,
                        error=error.message,
                        hint="see `dwctl audit status`",
                    )
                reported = True
                await asyncio.sleep(RETRY_SECONDS)
            else:
                metrics.RECORDED.add(len(events))
                return

    async def _read(self, batch: Batch) -> list[bytes]:
        try:
            return await asyncio.to_thread(self._spool.read, batch)
        except Corrupt, StorageFailed:
            self._count_lost(batch.count or 1, "damaged")
            return [encode_loss_event(batch.count, batch.since_ms, "a spool file on the node was corrupt")]

    def _replace_if_malformed(self, event: bytes) -> bytes:
        """Returns the event, or a loss notice if it is malformed, so that it cannot block later events."""
        with suppress(Corrupt):
            if decode_event(event).at_ms <= INTEGER_MAX:
                return event
        self._count_lost(1, "damaged")
        return encode_loss_event(1, self._clock.unix_ms(), "the event was malformed")

    def _count_lost(self, count: int, reason: str) -> None:
        if not self._lost:
            _log.error("audit events were lost", reason=reason)
        self._lost += count
        metrics.LOST.add(count, reason=reason)

    async def _run_spool_loop(self) -> None:
        batches = self._backlog.batches
        while not self._stopping.is_set():
            if not batches and not self._on_disk:
                self._filled.clear()
                await self._filled.wait()
            oldest = batches[0] if batches else None
            with suppress(TimeoutError):
                async with asyncio.timeout(SAVE_SECONDS):
                    await self._stopping.wait()
            await self._sync_spool(write=len(batches) > BATCHES_UNSAVED_MAX or oldest in batches)
        await self._sync_spool(write=True)

    async def _sync_spool(self, *, write: bool) -> None:
        """Removes the spool files of delivered batches. With `write`, also spools the batches that still wait.

        Disk errors are logged, and do not stop recording.
        """
        try:
            for batch in self._on_disk.difference(self._backlog.batches):
                await asyncio.to_thread(self._spool.remove, batch)
                self._on_disk.remove(batch)
            for batch in list(self._backlog.batches) if write else ():
                await self._write(batch)
        except DwError as error:
            if not self._disk_fails:
                _log.error("audit events are queued in memory only", code=error.code, error=error.message)
            self._disk_fails = True
        else:
            self._disk_fails = False

    async def _write(self, batch: Batch) -> None:
        if not batch.saved:
            self._on_disk.add(batch)
            written = batch.count, batch.lost
            await asyncio.to_thread(self._spool.write, batch, list(batch.acts))
            batch.saved = written == (batch.count, batch.lost)
        if batch.acts and batch in self._backlog.batches:
            self._backlog.free_memory(batch)
