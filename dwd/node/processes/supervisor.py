"""Keeps one worker process running: replaces a process that exits, stops responding or uses too much memory.

Timeouts are measured by counting short waits, not by reading the clock. If the daemon itself is paused for a long time,
the pause counts as one wait, and the worker does not look hung.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, suppress

import structlog

from dwd.api.admin.gateway_workers import ChildProcesses, GatewayWorker, GatewayWorkerState
from dwd.api.config import Gateway
from dwd.base import backoff
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.units import format_bytes
from dwd.node.processes.child import ChildProcess
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.processes import cpu_seconds, resident_bytes
from dwd.runtime.tasks import Tasks

HEARTBEAT_SECONDS = 1.0
RESTING_HEARTBEATS = 10
"""The number of heartbeat intervals between two heartbeats to an idle process."""
START_SECONDS = 120
SILENT_SECONDS = 3
"""How long a worker may leave a heartbeat unanswered before the daemon accepts new connections in its place."""
SILENT_AT_STOP_SECONDS = 10
"""How long a stopping daemon waits for a hung worker.

It is short, so that the service manager does not kill the daemon.
"""
BACKOFF_SECONDS_MIN = 0.25
BACKOFF_SECONDS_MAX = 60.0
"""The longest delay before a restart. The delay is reset once a worker has run for this long."""

_REPLACED = metrics.counter(
    "dwd.gateway.workers.replaced",
    "Gateway workers that exited or were terminated",
    "{process}",
    needed_by=Audience.ON_CALL,
)
_ = metrics.gauge(
    "dwd.process.children.lag",
    "Heartbeat delay of the slowest gateway worker or device process: the median of its last five",
    "s",
    lambda: max((worker.lag_seconds for worker in list(_supervised)), default=0.0),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.node")
_STOP_REQUESTED = "was asked to stop"
_supervised: set[WorkerProcess] = set()


@frozen
class ProcessKind:
    """How a process appears in the log, and the metric that counts its replacements."""

    name: str
    fields: Mapping[str, object]
    count_replacement: Callable[[], None]


class WorkerProcess:
    """Supervises one worker process across its restarts. `changed` is called whenever `state` changes."""

    def __init__(
        self,
        number: int,
        start: Callable[[], AbstractAsyncContextManager[ChildProcess]],
        limits: Gateway,
        changed: Callable[[], None],
        *,
        clock: Clock,
        tasks: Tasks,
        kind: ProcessKind | None = None,
    ) -> None:
        """Creates the supervisor. If `kind` is None, the process is logged and counted as a gateway worker."""
        self._kind = kind or ProcessKind(
            name="gateway worker", fields={"gateway_worker": number}, count_replacement=lambda: _REPLACED.add(1)
        )
        self._number, self._start, self._limits, self._changed = number, start, limits, changed
        self._clock, self._tasks = clock, tasks
        self._child: ChildProcess | None = None
        self._woken, self._stopping = asyncio.Event(), asyncio.Event()
        self.last_end = ""
        self.last_failure = (0.0, "")
        """The monotonic time and the reason of the last process exit, not counting requested stops."""
        self.state = GatewayWorkerState.STARTING
        self.replaced = 0
        self._delays = deque([0.0] * 5, maxlen=5)
        self.lag_seconds: float = 0.0
        """The median response time of the last five heartbeats. A single pause does not raise a median."""
        self.on_crash: Callable[[int], None] = lambda _: None
        """Called with the worker's number when a worker that had finished starting exits unexpectedly or hangs."""

    async def run(self) -> None:
        """Keeps the worker running until `stop` is called and the process has exited."""
        _supervised.add(self)
        try:
            await self._restart_until_stopped()
        finally:
            _supervised.discard(self)

    async def _restart_until_stopped(self) -> None:
        pause = 0.0
        while not self._stopping.is_set():
            began = self._clock.monotonic()
            reason = await self._run_process()
            if self._stopping.is_set():
                return
            lasted = self._clock.monotonic() - began >= BACKOFF_SECONDS_MAX
            pause = backoff.double_pause(0.0 if lasted else pause, BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX)
            self.last_end, self.replaced = reason, self.replaced + 1
            if reason != _STOP_REQUESTED:
                self.last_failure = (self._clock.monotonic(), f"{self._kind.name} {reason}")
            self._kind.count_replacement()
            _log.warning(
                f"replacing a {self._kind.name}",
                **self._kind.fields,
                reason=reason,
                in_seconds=pause,
                hint="report it if it repeats",
            )
            self._set_state(GatewayWorkerState.BACKING_OFF)
            await _wait(self._stopping, pause)

    def wake(self) -> None:
        """Triggers the next heartbeat immediately."""
        self._woken.set()

    def stop(self) -> None:
        self._stopping.set()
        self.wake()

    async def collect_report(self) -> None:
        """Collects the worker's report now, if it answers in time."""
        if self._child is not None and self.state is GatewayWorkerState.SERVING:
            _ = await asyncio.wait({self._tasks.spawn(self._child.heartbeat(), name="pulse")}, timeout=SILENT_SECONDS)

    def status(self) -> GatewayWorker:
        child = self._child
        return GatewayWorker(
            number=self._number,
            state=self.state,
            pid=child.pid if child else 0,
            resident_bytes=resident_bytes(child.pid) if child else 0,
            requests=child.active if child else 0,
            replaced=self.replaced,
            last_end=self.last_end,
        )

    async def _run_process(self) -> str:
        """Runs one process, and returns why it ended."""
        self._set_state(GatewayWorkerState.STARTING)
        try:
            async with self._start() as child:
                self._child = child
                child.gone.add_done_callback(lambda _: self.wake())
                return await self._watch(child)
        except (OSError, DwError) as error:
            return f"could not be started: {error}"
        finally:
            self._child = None

    async def _watch(self, child: ChildProcess) -> str:
        while True:
            self._woken.clear()
            if reason := await self._send_heartbeat(child):
                if self.state is not GatewayWorkerState.STARTING:
                    self.on_crash(self._number)
                return reason
            if reason := self._find_drain_reason(child):
                self._set_state(GatewayWorkerState.DRAINING)
                await child.drain()
                return reason
            self._set_state(GatewayWorkerState.SERVING)
            for _ in range(RESTING_HEARTBEATS):
                await _wait(self._woken, HEARTBEAT_SECONDS)
                if self._woken.is_set() or not child.is_resting():
                    break

    async def _send_heartbeat(self, child: ChildProcess) -> str:
        """Sends a heartbeat. Returns why it failed, or an empty string."""
        starting = self.state is GatewayWorkerState.STARTING
        timeout_seconds = START_SECONDS if starting else self._limits.worker_silence_seconds
        sent, heartbeat = self._clock.monotonic(), self._tasks.spawn(child.heartbeat(), name="pulse")
        for waited in range(1, timeout_seconds + 1):
            _ = await asyncio.wait({heartbeat}, timeout=HEARTBEAT_SECONDS)
            if heartbeat.done():
                self._delays.append(0.0 if starting else self._clock.monotonic() - sent)
                self.lag_seconds = sorted(self._delays)[2]
                return await child.describe_failure() if heartbeat.exception() else ""
            if self._stopping.is_set() and (starting or waited >= SILENT_AT_STOP_SECONDS):
                break
            if waited == SILENT_SECONDS and not starting:
                self._set_state(GatewayWorkerState.SILENT)
        return f"did not respond for {timeout_seconds} s"

    def _find_drain_reason(self, child: ChildProcess) -> str:
        if child.leaving or self._stopping.is_set():
            return _STOP_REQUESTED
        if (memory_bytes := resident_bytes(child.pid)) > self._limits.worker_bytes_max:
            return f"used {format_bytes(memory_bytes)} of memory, more than [gateway] worker_bytes_max"
        return ""

    def _set_state(self, state: GatewayWorkerState) -> None:
        if state is not self.state:
            self.state = state
            self._changed()


def summarize_child_processes() -> ChildProcesses:
    failed_at, failure = max((worker.last_failure for worker in _supervised), default=(0.0, ""))
    children = [worker.status() for worker in _supervised]
    return ChildProcesses(
        memory_bytes=sum(worker.resident_bytes for worker in children),
        largest_bytes=max((worker.resident_bytes for worker in children), default=0),
        cpu_seconds=sum(cpu_seconds(worker.pid) for worker in children),
        last_failure=failure,
        failed_at=failed_at,
    )


async def _wait(event: asyncio.Event, seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            _ = await event.wait()
