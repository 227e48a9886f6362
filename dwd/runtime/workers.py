"""Runs a node's background workers: schedules them, paces them, retries failures and reports their status.

Invariants:
* A worker's `work` never runs twice at once.
* A wake-up is never lost. If it arrives during `work`, the worker runs again.
* `wake` ends only the wait of a worker that had nothing to do. It never shortens a pause for pacing, throttling or
  backoff.
* A worker with nothing to do polls every `idle_seconds`. It may sleep longer only if the whole node has been idle since
  before the worker's last run.
* When the node stops being idle, that long sleep is cut back to `idle_seconds`. The worker therefore runs no later, and
  no more often, than if it had kept polling.
"""

import asyncio
from collections.abc import Container
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum

import structlog

from dwd.base import backoff
from dwd.base.clock import Clock, Rng
from dwd.base.errors import DeadlineExceeded, DwError, InvariantViolation, NotFound, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
from dwd.runtime import changes
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.pacing import PACE_DEFAULT, Pacer
from dwd.runtime.quiet import QuietWatch
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import CURRENT_PACE, Progress, Worker, read_quiet_seconds

TIMER_GRAIN_SECONDS = 0.0015
"""How early a timer may fire, because uvloop counts whole milliseconds.

An idle wait with no more than this left counts as over, since waiting for the remainder would busy-loop.
"""
SLACK_SECONDS, SLACK_FROM_SECONDS = 0.1, 0.5
"""The rounding of idle waits: a wait of at least SLACK_FROM_SECONDS ends on a multiple of SLACK_SECONDS.

Several workers then share one wake-up of the event loop. A wake-up costs more than running an idle worker.
"""
THROTTLED_SECONDS = 1.0
BACKOFF_SECONDS_MIN = 0.5
BACKOFF_SECONDS_MAX = 60.0
QUIET_FAILURES = 4
"""How many times in a row a worker may fail to reach a peer or leader before a warning is logged.

The backoff after these failures adds up to a few seconds, which is enough for a restart or an election.
"""

_RUNS = metrics.counter(
    "dwd.runtime.worker.runs",
    "Background worker runs, by outcome",
    "{run}",
    labels=("worker", "outcome"),
    needed_by=Audience.ON_CALL,
)
_SECONDS = metrics.histogram(
    "dwd.runtime.worker.duration",
    "Duration of one background worker run",
    "s",
    labels=("worker",),
    needed_by=Audience.DEVELOPERS,
)
_log = structlog.get_logger("dwd.runtime")


class WorkerState(Enum):
    WAITING = "waiting"
    """Not run yet."""
    WORKING = "working"
    RESTING = "resting"
    """More work remains, but the worker is pausing to keep to its pace."""
    THROTTLED = "throttled"
    IDLE = "idle"
    BACKING_OFF = "backing_off"
    """The last run failed; it will be tried again."""
    PAUSED = "paused"
    FAILED = "failed"
    """The worker violated an invariant, and does not run again in this process."""


@frozen
class WorkerStatus:
    """What `dwctl worker list` shows. Times are Unix milliseconds, 0 for never."""

    name: str
    state: WorkerState
    pace: float
    """Seconds to pause per second of work."""
    runs: int
    failures: int
    failures_in_row: int
    last_run_ms: int
    last_error: str
    last_error_ms: int


class WorkerRunner:
    """Runs each worker of a node on its own task in `tasks`. It is not thread-safe: call it on the event loop.

    An InvariantViolation in a worker ends its task, so the owner of `tasks` is notified and can stop the node.
    """

    def __init__(self, tasks: Tasks, clock: Clock, rng: Rng) -> None:
        self._tasks = tasks
        self._clock = clock
        self._rng = rng
        self._started = clock.monotonic()
        self._runs: dict[str, _Run] = {}
        self._failing: set[str] = set()
        self._exempt: Container[str] = ()
        self._released = asyncio.Event()
        self._released.set()
        self.quiet = QuietWatch(clock, self._interrupt_sleeps)
        self.quiet.add_condition(lambda: not self._failing)

    def add(self, worker: Worker, *, pace: float = PACE_DEFAULT) -> None:
        """Starts running `worker`. Raises InvariantViolation when the name is taken."""
        if worker.name in self._runs:
            raise InvariantViolation(f"duplicate worker name {worker.name}")
        run = _Run(worker=worker, pacer=Pacer(pace))
        run.task = self._tasks.spawn(self._run_worker(run), name=worker.name)
        self._runs[worker.name] = run

    def hold_all_except(self, names: Container[str]) -> None:
        """Keeps the other workers that are added from now on from their first run, until `release_all`."""
        self._exempt = names
        self._released.clear()

    def release_all(self) -> None:
        self._released.set()

    async def remove(self, name: str) -> None:
        """Stops a worker, waits for it to end and unregisters it. Raises NotFound."""
        await self.stop(name)
        self._runs.pop(name, None)

    async def stop(self, name: str) -> None:
        """Stops a worker and waits for it to end. Waking it then does nothing. Raises NotFound."""
        if (task := self._get_scheduling_state(name).task) is not None:
            task.cancel()
            await asyncio.wait({task})
        self._failing.discard(name)

    def wake(self, name: str) -> None:
        """Ends the worker's idle wait, because it may have work. Raises NotFound."""
        run = self._get_scheduling_state(name)
        run.woken = True
        run.signal.set()

    def pause(self, name: str) -> None:
        """Pauses the worker until `resume`. A run in progress finishes normally. Raises NotFound."""
        run = self._get_scheduling_state(name)
        run.paused = True
        changes.notify()
        run.signal.set()

    def resume(self, name: str) -> None:
        """Resumes a paused worker immediately. Raises NotFound."""
        run = self._get_scheduling_state(name)
        run.paused = False
        changes.notify()
        run.signal.set()

    def set_pace(self, name: str, pace: float) -> None:
        """Sets the seconds of pause per second of work. 0 is full speed. Raises NotFound."""
        self._get_scheduling_state(name).pacer.set_pace(pace)

    def snapshot(self) -> tuple[WorkerStatus, ...]:
        """Returns the status of all workers, sorted by name."""
        return tuple(self._runs[name].status() for name in sorted(self._runs))

    def _get_scheduling_state(self, name: str) -> _Run:
        """Returns the named worker's scheduling state. Raises NotFound."""
        run = self._runs.get(name)
        if run is None:
            raise NotFound(
                "worker.not_found", f"worker {name[:80]!r} not found", hint="run `dwctl worker list` to see the workers"
            )
        return run

    def _interrupt_sleeps(self) -> None:
        for run in self._runs.values():
            run.signal.set()

    async def _run_worker(self, run: _Run) -> None:
        if run.worker.name not in self._exempt:
            await self._released.wait()
        while True:
            await self._wait_while_paused(run)
            run.woken, run.quiet_period = False, self.quiet.period
            _ = CURRENT_PACE.set(run.pacer.pace)
            began = self._clock.monotonic()
            progress = await self._work_once(run)
            seconds = self._clock.monotonic() - began
            _SECONDS.record(seconds, worker=run.worker.name)
            if progress is None:
                self._failing.add(run.worker.name)
            else:
                self._failing.discard(run.worker.name)
            match progress:
                case None:
                    await self._sleep_between_runs(
                        run, WorkerState.BACKING_OFF, self._compute_backoff_seconds(run.failures_in_row)
                    )
                case Progress.BUSY:
                    await self._sleep_between_runs(run, WorkerState.RESTING, run.pacer.compute_pause(seconds))
                case Progress.THROTTLED:
                    await self._sleep_between_runs(
                        run, WorkerState.THROTTLED, THROTTLED_SECONDS * self._rng.uniform(0.5, 1.5)
                    )
                case Progress.IDLE:
                    await self._sleep_between_runs(run, WorkerState.IDLE, run.worker.idle_seconds)

    async def _work_once(self, run: _Run) -> Progress | None:
        """Calls `work` once. Returns None if it failed."""
        run.state = WorkerState.WORKING
        run.runs += 1
        run.last_run_ms = self._clock.unix_ms()
        try:
            progress = await run.worker.work()
        except InvariantViolation as error:
            run.failed(error, self._clock.unix_ms())
            run.state = WorkerState.FAILED
            raise
        except DwError as error:
            run.failed(error, self._clock.unix_ms())
            if _is_transient_error(error) and run.failures_in_row <= QUIET_FAILURES:
                _log.debug("worker is waiting", worker=run.worker.name, code=error.code, error=error.message)
            else:
                _log.warning(
                    "worker failed",
                    worker=run.worker.name,
                    code=error.code,
                    error=error.message,
                    hint="see `dwctl worker list`",
                )
            return None
        except Exception as error:  # noqa: BLE001 - a bug in one worker must neither end it nor be silent
            run.failed(error, self._clock.unix_ms())
            _log.exception("worker failed with an unexpected error", worker=run.worker.name)
            return None
        run.failures_in_row = 0
        _RUNS.add(worker=run.worker.name, outcome=progress.value)
        return progress

    def _compute_backoff_seconds(self, failures_in_row: int) -> float:
        full = backoff.exponential(failures_in_row - 1, BACKOFF_SECONDS_MIN, BACKOFF_SECONDS_MAX)
        return backoff.add_jitter(full, self._rng)

    async def _wait_while_paused(self, run: _Run) -> None:
        while run.paused:
            run.state = WorkerState.PAUSED
            run.signal.clear()
            await run.signal.wait()

    async def _sleep_between_runs(self, run: _Run, state: WorkerState, seconds: float) -> None:
        """Sleeps for `seconds`, or until the worker is paused, or woken while idle. Always yields to the loop."""
        run.state = state
        until = quiet_until = self._compute_wake_time(state, seconds)
        if state is WorkerState.IDLE and self.quiet.is_quiet_since(run.quiet_period):
            with suppress(DwError):  # a worker that cannot tell keeps polling
                quiet_until = max(until, self._compute_wake_time(state, read_quiet_seconds(run.worker)))
        rested = False
        while not run.paused and not (run.woken and state is WorkerState.IDLE):
            left = (quiet_until if self.quiet.is_quiet_since(run.quiet_period) else until) - self._clock.monotonic()
            if left <= (TIMER_GRAIN_SECONDS if rested and state is WorkerState.IDLE else 0):
                break
            run.signal.clear()
            timer = asyncio.get_running_loop().call_later(left, run.signal.set)
            try:
                rested = await run.signal.wait()
            finally:
                timer.cancel()
        if not rested:
            await asyncio.sleep(0)

    def _compute_wake_time(self, state: WorkerState, seconds: float) -> float:
        until = self._clock.monotonic() + seconds
        if state is WorkerState.IDLE and seconds >= SLACK_FROM_SECONDS:
            until += round((self._started - until) % SLACK_SECONDS, 6) % SLACK_SECONDS
        return until


def _is_transient_error(error: DwError) -> bool:
    """Returns whether the error indicates an unresponsive peer, which is usually temporary."""
    return isinstance(error, Unavailable | DeadlineExceeded | OutcomeUnknown)


@dataclass(slots=True, kw_only=True)
class _Run:
    """A worker's scheduling state and statistics."""

    worker: Worker
    pacer: Pacer
    task: asyncio.Task[None] | None = None
    signal: asyncio.Event = field(default_factory=asyncio.Event)
    state: WorkerState = WorkerState.WAITING
    paused: bool = False
    woken: bool = False
    quiet_period: object | None = None
    """The token of the node's idle period when the last run began, or None if the node was active."""
    runs: int = 0
    failures: int = 0
    failures_in_row: int = 0
    last_run_ms: int = 0
    last_error: str = ""
    last_error_ms: int = 0

    def failed(self, error: Exception, unix_ms: int) -> None:
        """Records a failed run in the statistics and metrics."""
        self.failures += 1
        self.failures_in_row += 1
        self.last_error = str(error) or type(error).__name__
        self.last_error_ms = unix_ms
        _RUNS.add(worker=self.worker.name, outcome="failed")

    def status(self) -> WorkerStatus:
        return WorkerStatus(
            name=self.worker.name,
            state=self.state,
            pace=self.pacer.pace,
            runs=self.runs,
            failures=self.failures,
            failures_in_row=self.failures_in_row,
            last_run_ms=self.last_run_ms,
            last_error=self.last_error,
            last_error_ms=self.last_error_ms,
        )
