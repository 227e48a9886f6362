"""Runs one query from the daemon's side: sends it to a worker process, enforces its limits and forwards the result.

Invariants:
* The first outcome, a result or an error, is final. The worker is killed at that moment, even if the caller is not
  reading the result.
* The worker first reports any suspected SQL injection. Until that report is checked, the daemon reads no data for the
  worker and forwards no result.
* At most one batch of rows is queued for the caller, and the daemon holds one more.
"""

import asyncio
import pickle  # nosec B403 - the daemon only writes a pickle, and never reads one
import weakref
from collections.abc import AsyncGenerator, Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import KINDS, DwError
from dwd.features.sql.core.answers import Batch, Head, Part, Progress, Summary
from dwd.features.sql.core.errors import CODES, Failure, out_of_memory_error
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.core.frames import (
    FRACTION_WHOLE,
    LINE_BYTES_MAX,
    NOTICES_MAX,
    Failed,
    Findings,
    Kind,
    Protection,
    Ready,
    WorkerTask,
)
from dwd.features.sql.engine.channel import Frame, HungUp, decode_message, decode_text, protocol_violation
from dwd.features.sql.engine.source_server import SourceServer
from dwd.features.sql.engine.template import Worker
from dwd.runtime.processes import anonymous_bytes
from dwd.runtime.tasks import Tasks

LOOK_SECONDS = 0.025
"""The interval between checks of the timeout and the worker's memory."""
PROGRESS_SECONDS = 0.25
_FIELDS = ("sqlstate", "position")
_HIDE_FILES = frozenset({Protection.OWN_USER, Protection.EMPTY_ROOT, Protection.LANDLOCK})
"""The protections that hide the node's files, including its keys, from a worker. Any one of them is enough."""

type Judge = Callable[[tuple[InjectionFinding, ...]], None]

_log = structlog.get_logger("dwd.sql")


class Execution:
    """Talks to one worker until its query has ended. `kill` ends the worker's process."""

    def __init__(
        self, worker: Worker, order: WorkerTask, supply: SourceServer, clock: Clock, kill: Callable[[], None]
    ) -> None:
        self.limits = order.limits
        self.ready: Ready | None = None
        self.engaged = False
        """Whether the worker has been used. An unused worker is not killed, and may serve another query."""
        self._worker = worker
        self._order = order
        self._source_server = supply
        self._clock = clock
        self._kill = kill
        self._began = clock.monotonic()
        self._idle_bytes = 0
        self._fraction: float | None = None
        self._notices: list[str] = []
        self._parts: asyncio.Queue[Part | BaseException] = asyncio.Queue()
        self._room = asyncio.Semaphore()
        self._ended = False
        weak = weakref.proxy(self)  # a cycle would keep rows and ranges until the next full collection
        self._tasks = Tasks("sql.query", lambda _, error: weak.end(error))

    def start(self, judge: Judge) -> None:
        _ = self._tasks.spawn(self._run_protocol(judge), name="line")
        _ = self._tasks.spawn(self._enforce_limits(), name="watch")

    async def iter_parts(self) -> AsyncGenerator[Part]:
        """Yields the parts of the result, ending with the summary. Raises the query's error if the query fails."""
        while True:
            part = await self._parts.get()
            if isinstance(part, BaseException):
                raise part
            if isinstance(part, Batch):
                self._room.release()
            yield part
            if isinstance(part, Summary):
                return

    def end(self, outcome: Summary | BaseException) -> None:
        """Ends the query with a summary or an error, and kills the worker if it was used. Later calls do nothing."""
        if not self._ended:
            self._ended = True
            if self.engaged:
                self._kill()
            self._parts.put_nowait(outcome)

    async def close(self) -> None:
        self.end(Failure.CANCELLED.error("the query was cancelled"))
        try:
            await self._tasks.close()
        finally:
            await self._tasks.close()  # the query may have been stopped during the first wait
            while not self._parts.empty():
                self._parts.get_nowait()
            await self._source_server.close()

    async def _run_protocol(self, check_findings: Judge) -> None:
        await self._worker.line.wait_readable()
        if self._ended:
            return
        self.engaged = True
        self.ready = decode_message(Ready, (await self._receive_frame(Kind.READY)).payload)
        if self._order.limits.sandbox_required and _HIDE_FILES.isdisjoint(self.ready.protections):
            raise Failure.NO_SANDBOX.error(
                "this node cannot run queries because it cannot isolate them from its own files"
            )
        self._idle_bytes = anonymous_bytes(self.ready.process)
        await self._worker.line.send(Kind.ORDER, pickle.dumps(self._order))
        check_findings(decode_message(Findings, (await self._receive_frame(Kind.FINDINGS)).payload).findings)
        for lane in self._worker.lanes:
            _ = self._tasks.spawn(self._source_server.serve(lane), name="lane")
        self._parts.put_nowait(decode_message(Head, (await self._receive_frame(Kind.HEAD)).payload))
        rows, rows_max = 0, self.limits.rows
        while (frame := await self._receive_frame(Kind.BATCH, Kind.DONE)).kind is Kind.BATCH:
            rows += frame.number
            if rows > rows_max:
                raise Failure.TOO_MANY_ROWS.error(f"the result has more than {rows_max:,} rows")
            await self._room.acquire()
            self._parts.put_nowait(Batch(rows=frame.number, data=frame.payload))
        seconds = self._clock.monotonic() - self._began
        self.end(
            Summary(
                rows=rows,
                scanned_bytes=self._source_server.scanned_bytes,
                seconds=seconds,
                plan=decode_text(frame.payload),
                notices=tuple(self._notices),
            )
        )

    async def _receive_frame(self, *kinds: Kind) -> Frame:
        """Returns the next frame, which must be one of `kinds`. Records any progress and notices that precede it."""
        sizes = {kind: LINE_BYTES_MAX[kind] for kind in (*kinds, Kind.FRACTION, Kind.NOTICE, Kind.FAILED)}
        try:
            while (frame := await self._worker.line.receive(sizes)).kind in {Kind.FRACTION, Kind.NOTICE}:
                if frame.kind is Kind.FRACTION:
                    self._fraction = min(frame.number / FRACTION_WHOLE, 1.0)
                elif len(self._notices) < NOTICES_MAX:
                    self._notices.append(decode_text(frame.payload))
        except HungUp:
            raise (self._report_worker_lost() if self.ready else worker_start_error()) from None
        if frame.kind is Kind.FAILED:
            raise _decode_error(decode_message(Failed, frame.payload))
        return frame

    def _report_worker_lost(self) -> DwError:
        if not self._ended:
            _log.warning(
                "query process exited before completing its result",
                hint="check the node's free memory, and repeat the query",
            )
        return Failure.WORKER_LOST.error("the query process exited unexpectedly")

    async def _enforce_limits(self) -> None:
        limits, reported_at = self.limits, self._began
        while not self._ended:
            now = self._clock.monotonic()
            if now - self._began >= limits.seconds:
                raise Failure.TIMEOUT.error(f"the query timed out after {limits.seconds:g} s")
            if self.ready and anonymous_bytes(self.ready.process) - self._idle_bytes > limits.memory_bytes:
                raise out_of_memory_error(limits.memory_bytes)
            if now - reported_at >= PROGRESS_SECONDS and self._parts.empty():
                reported_at = now
                self._parts.put_nowait(
                    Progress(fraction=self._fraction, scanned_bytes=self._source_server.scanned_bytes)
                )
            await asyncio.sleep(LOOK_SECONDS)


def worker_start_error() -> DwError:
    return Failure.WORKER_LOST.error(
        "this node cannot start a process for the query",
        hint="try another node; see this node's log for the cause, and restart the node if it was upgraded",
    )


def _decode_error(failed: Failed) -> DwError:
    kind = KINDS.get(failed.kind)
    if kind is None or failed.code not in CODES:
        return protocol_violation()
    fields = {name: failed.fields[name] for name in _FIELDS if name in failed.fields}
    error = kind(failed.code, failed.message, hint=failed.hint, **fields)
    if failed.origin:
        _log.error("query failed with an internal error", origin=failed.origin)
    return error
