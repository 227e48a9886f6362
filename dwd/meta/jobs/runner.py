"""Leases waiting jobs, runs their steps on this node, and releases them when the node stops.

Every node has a runner. Progress reports and a background task renew each lease. If the runner dies or stalls, another
node resumes the step from the last committed cursor. Commands from the former runner are fenced
(`dwd.meta.core.fencing`).
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping

import structlog

from dwd.base import backoff
from dwd.base.clock import Clock, Rng
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.fixed_limits import is_fixed_limit_error
from dwd.base.ids import JobId, NodeId, job_name
from dwd.meta.core.control.commands import AskJob, LeaseJob
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.core.retries import NO_PROGRESS, PAUSED_KINDS, is_cluster_transition, is_outage
from dwd.meta.jobs.core.spread import TURN_SECONDS, TURNS_MAX, can_lease, lease_delay_seconds
from dwd.meta.jobs.fencing import fence_shards
from dwd.meta.jobs.kinds import JobKind, LeaseLost
from dwd.meta.jobs.leased import JobOptions, LeasedJob
from dwd.meta.jobs.ports import JobMeta
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.silence import ProgressWatch, watch_progress
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

GIVE_BACK_SECONDS = 2.0
HOLD_SECONDS = 5.0
"""How long a new runner waits for shards to start refusing the previous runner's commands."""
ADMISSION_SECONDS = 2.0
DECLINED_SECONDS = (TURNS_MAX + 2) * TURN_SECONDS
"""The extra delay before a node requests a job that it declined earlier. It lets every other node try first."""
LOCAL_FAULTS = frozenset({"meta.control_stale", "node.cannot_load"})

_ENDED = metrics.counter(
    "dwd.jobs.ended",
    "Jobs that finished on this node, by kind and state",
    "{job}",
    labels=("kind", "state"),
    needed_by=Audience.ON_CALL,
)
_LEASES = metrics.counter(
    "dwd.jobs.leases",
    "Job leases acquired by this node, by kind",
    "{lease}",
    labels=("kind",),
    needed_by=Audience.DEVELOPERS,
)
_LOST = metrics.counter(
    "dwd.jobs.leases_lost",
    "Job leases that this node lost or released before the job finished",
    "{lease}",
    labels=("kind",),
    needed_by=Audience.ON_CALL,
)
_RUNNING = metrics.gauge("dwd.jobs.running", "Jobs running on this node", "{job}", needed_by=Audience.ON_CALL)
_PROGRESS = metrics.gauge(
    "dwd.jobs.progress",
    "Completed fraction of a job running on this node",
    "1",
    labels=("kind", "job_id"),
    needed_by=Audience.ON_CALL,
)
_STEP_SECONDS = metrics.histogram(
    "dwd.jobs.step.duration",
    "Duration of job steps on this node",
    "s",
    (0.1, 1.0, 10.0, 60.0, 600.0, 3_600.0, 21_600.0, 86_400.0),
    labels=("kind",),
    needed_by=Audience.PLANNERS,
)
_log = structlog.get_logger("dwd.jobs")


class JobRunner:
    """A worker that starts one task per job. Its `tasks` must be closed before the metadata layer shuts down."""

    name = "jobs.runner"
    idle_seconds = 1.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        node: NodeId,
        meta: JobMeta,
        kinds: Iterable[JobKind],
        tasks: Tasks,
        clock: Clock,
        rng: Rng,
        options: JobOptions | None = None,
        endless: frozenset[str] = frozenset(),
    ) -> None:
        """Creates a runner. Jobs of the `endless` kinds mostly wait, and are exempt from the concurrency limit."""
        self._node = node
        self._meta = meta
        self._kinds = {kind.name: kind for kind in kinds}
        self._tasks = tasks
        self._clock = clock
        self._rng = rng
        self._endless = endless
        self._options = options or JobOptions()
        self._running: dict[JobId, LeasedJob] = {}
        self._seen: dict[tuple[JobId, int], float] = {}
        """When this node first saw that each job's lease was available, keyed by job ID and lease epoch."""
        self._held: set[JobId] = set()
        """The leased jobs that are not yet allowed to start. They do not count toward the concurrency limit."""
        self.admission: Callable[[str], Awaitable[str]] = _always_admit
        """A hook that returns why a job of the given kind cannot start yet, or an empty string if it can."""
        self.missing_right: Callable[[JobRow], Awaitable[str]] = _always_admit
        """A hook that names a permission that the job's creator has lost, if any. The job then waits, even mid-step."""
        self.is_unfit: Callable[[str, Mapping[str, str]], Awaitable[bool]] | None = None
        """A hook that takes a job's kind and arguments, and returns whether this node lacks a resource for the job."""
        self._declined: set[JobId] = set()

    def add(self, kind: JobKind, *, endless: bool = False) -> None:
        self._kinds[kind.name] = kind
        if endless:
            self._endless |= {kind.name}

    async def work(self) -> Progress:
        rows = self._meta.view.live_jobs()
        self._mark_lost_leases(rows)
        for row in self._select_jobs_to_lease(rows):
            if row.kind in self._endless or self._has_capacity():
                await self._lease_job(row)
        return Progress.IDLE

    def running(self) -> tuple[JobId, ...]:
        return tuple(self._running)

    def register_gauges(self) -> contextlib.ExitStack:
        """Registers the gauges of the jobs on this node. Closing the returned stack unregisters them."""

        def read_progress() -> metrics.Reading:
            shares = [(job, job.fraction_done) for job in self._running.values()]
            return [
                (share, {"kind": job.kind, "job_id": job_name(job.id)}) for job, share in shares if share is not None
            ]

        watches = contextlib.ExitStack()
        watches.callback(_RUNNING.watch(lambda: len(self._running)))
        watches.callback(_PROGRESS.watch(read_progress))
        return watches

    def _has_capacity(self) -> bool:
        active_count = sum(job.kind not in self._endless and job.id not in self._held for job in self._running.values())
        return active_count < self._options.at_once

    def _mark_lost_leases(self, rows: Iterable[JobRow]) -> None:
        """Marks a lease as lost if its job has finished or has a newer lease epoch. Ignores outdated rows."""
        rows_by_job = {row.job: row for row in rows}
        self._declined.intersection_update(rows_by_job)
        for job in self._running.values():
            row = rows_by_job.get(job.id)
            if row is None:
                job.mark_lease_lost("has finished")
            elif row.epoch > job.fence.epoch:
                job.mark_lease_lost(f"is {row.state.name.lower()}" if not row.runner else "is running on another node")

    def _select_jobs_to_lease(self, rows: tuple[JobRow, ...]) -> list[JobRow]:
        """Returns the jobs whose lease this node should request now."""
        now, now_ms = self._clock.monotonic(), self._clock.unix_ms()
        up = {row.node for row in self._meta.view.topology().nodes if row.liveness is Liveness.UP}
        free = [
            row
            for row in rows
            if row.kind in self._kinds and row.job not in self._running and can_lease(row, self._node, now_ms, up)
        ]
        self._seen = {(row.job, row.epoch): self._seen.get((row.job, row.epoch), now) for row in free}
        return [
            row
            for row in free
            if now - self._seen[row.job, row.epoch]
            >= lease_delay_seconds(row, self._node, rows=rows, up=up)
            + (DECLINED_SECONDS if row.job in self._declined else 0)
        ]

    async def _lease_job(self, row: JobRow) -> None:
        requested_at = self._clock.monotonic()
        command = LeaseJob(job=row.job, node=self._node, lease_ms=int(self._options.lease * 1000))
        try:
            receipt = await self._meta.control(command, deadline=requested_at + self._options.propose)
        except Conflict, NotFound:
            return  # another node or an operator acted first
        # What was read before the lease may be stale: a runner's last cursor, or an operator's request to cancel.
        leased = (await self._meta.read(GetJob(job=row.job), deadline=requested_at + self._options.propose)).job
        if leased is None or leased.epoch != receipt.lease_epoch:
            return
        row = leased
        job = LeasedJob(row, receipt.lease_epoch, meta=self._meta, clock=self._clock, options=self._options)
        self._running[row.job] = job
        _LEASES.add(kind=row.kind)
        _log.info(
            "job lease acquired",
            job=job_name(row.job),
            kind=row.kind,
            step=row.step_name,
            epoch=receipt.lease_epoch,
            attempt=row.attempts,
        )
        _ = self._tasks.spawn(self._run(job, taken_over=row.attempts > 1), name=job_name(row.job))

    async def _run(self, job: LeasedJob, *, taken_over: bool) -> None:
        """Runs the job until it ends or its lease is lost."""
        with watch_progress(self._clock.monotonic) as transfers:
            body = self._tasks.spawn(self._run_steps(job, taken_over=taken_over), name=f"{job_name(job.id)} steps")
        try:
            await self._maintain_lease(job, body, transfers)
        finally:
            body.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                _ = await asyncio.wait({body})
            if not job.lost_reason:
                await self._release_lease(job)
            del self._running[job.id]

    async def _maintain_lease(self, job: LeasedJob, body: asyncio.Task[None], transfers: ProgressWatch) -> None:
        """Renews the lease until the steps finish, the lease is lost, or a step stalls."""
        while not body.done():
            _ = await asyncio.wait({body}, timeout=self._options.keep)
            if body.done():
                return
            try:
                await job.keep_alive()
            except LeaseLost:
                pass
            except DwError as error:
                _log.info("job progress report rejected", job=job_name(job.id), error=str(error))
            if job.lost_reason:
                _LOST.add(kind=job.kind)
                _log.info("job no longer runs on this node", job=job_name(job.id), kind=job.kind, why=job.lost_reason)
                return
            if job.admitted and await self._find_missing_permission(job):
                return  # the next runner waits for that permission
            if min(job.silent_seconds, transfers.seconds_since_progress) > self._options.stall:
                _log.warning(
                    "job step is stalled",
                    job=job_name(job.id),
                    kind=job.kind,
                    step=job.step_name,
                    hint="run `dwctl why`",
                )
                job.record_failure(DwError("job.stalled", f"step {job.step_name!r} is stalled"))
                if self._is_out_of_retries(job):
                    body.cancel()
                    await self._finish_job(job, JobState.FAILED, job.retries.make_final_error())
                return

    def _is_out_of_retries(self, job: LeasedJob) -> bool:
        is_limited = job.kind not in self._endless and not is_cluster_transition(job.kind)
        return is_limited and job.retries.seconds >= self._options.give_up

    async def _release_lease(self, job: LeasedJob) -> None:
        _LOST.add(kind=job.kind)
        try:
            async with asyncio.timeout(GIVE_BACK_SECONDS):
                await job.release_lease(seconds=GIVE_BACK_SECONDS)
        except (DwError, TimeoutError) as error:
            _log.info("cannot release job; its lease will expire", job=job_name(job.id), error=str(error))
        else:
            _log.info("job released", job=job_name(job.id), kind=job.kind, step=job.step_name)

    async def _run_steps(self, job: LeasedJob, *, taken_over: bool) -> None:
        """Runs the remaining steps and the verification, then commits the final state."""
        kind = self._kinds[job.kind]
        final_state = JobState.DONE
        failure: DwError | None = None
        try:
            if taken_over:
                await fence_shards(job, self._meta.shards(), seconds=HOLD_SECONDS)
            if job.cancelling:
                final_state = JobState.CANCELLED
                await self._retry(job, lambda: kind.cancelled(job))
            elif await self._decline_if_unfit(job):
                return
            else:
                await self._retry(job, lambda: self._wait_for_admission(job))
                job.admitted = True
                while job.step < len(job.plan.steps):
                    began = self._clock.monotonic()
                    await self._retry(job, lambda: kind.run(job))
                    _STEP_SECONDS.record(self._clock.monotonic() - began, kind=job.kind)
                    await self._retry(job, job.next_step)
                await self._retry(job, lambda: kind.verify(job))
        except LeaseLost:
            return
        except DwError as error:
            final_state, failure = JobState.FAILED, error
        except Exception as error:  # noqa: BLE001 - a bug in one kind must neither end the runner nor be silent
            _log.exception("job step failed unexpectedly", job=job_name(job.id), kind=job.kind, step=job.step_name)
            message = f"{type(error).__name__}: {error}"
            final_state, failure = (
                JobState.FAILED,
                DwError("job.unexpected", message, hint="check the log of the node that ran the job"),
            )
        await self._finish_job(job, final_state, failure)

    async def _decline_if_unfit(self, job: LeasedJob) -> bool:
        """Returns whether to leave the job to another node. Nodes decline only once, so an unrunnable job can fail."""
        if self.is_unfit is None or job.id in self._declined:
            return False
        with contextlib.suppress(DwError):  # the step meets that error too
            nodes = self._meta.view.topology().nodes
            others = any(row.node != self._node and row.liveness is Liveness.UP for row in nodes)
            if others and await self.is_unfit(job.kind, job.arguments):
                _log.warning(
                    "this node lacks a resource that the job requires",
                    job=job_name(job.id),
                    kind=job.kind,
                    hint="see `dwctl job show`",
                )
                self._declined.add(job.id)
        return job.id in self._declined

    async def _find_missing_permission(self, job: LeasedJob) -> str:
        try:
            row = self._meta.view.job(job.id)
            return await self.missing_right(row) if row else ""
        except DwError as error:
            return error.message

    async def _find_blocker(self, job: LeasedJob) -> str:
        """Returns why the job must wait, or "". A started job skips `admission`, because finishing it is safest."""
        return await self._find_missing_permission(job) or (
            "" if job.step or job.cursor else await self.admission(job.kind)
        )

    async def _wait_for_admission(self, job: LeasedJob) -> None:
        if not (blocker := await self._find_blocker(job)):
            return
        self._held.add(job.id)
        try:
            while blocker:
                await job.report(blocker=blocker)
                await job.wait(ADMISSION_SECONDS)
                blocker = await self._find_blocker(job) or (
                    "" if self._has_capacity() else "other jobs on the same node"
                )
        finally:
            self._held.discard(job.id)
        await job.report()

    async def _finish_job(self, job: LeasedJob, state: JobState, failure: DwError | None) -> None:
        if failure and failure.code == NO_PROGRESS and job.kind in PAUSED_KINDS and not job.cancelling:
            _log.warning(
                "pausing a job that keeps failing",
                job=job_name(job.id),
                kind=job.kind,
                error=str(failure),
                hint="fix it, then resume the job",
            )
            with contextlib.suppress(DwError):  # the next runner tries again
                _ = await job.control(AskJob(job=job.id, wish=JobWish.PAUSE))
                job.mark_lease_lost("is paused")
            return
        try:
            await self._retry(job, lambda: job.finish(state, failure), may_give_up=False)
        except LeaseLost:
            return
        _ENDED.add(kind=job.kind, state=state.name.lower())
        log = _log.info if failure is None else _log.warning
        log(
            "job ended",
            job=job_name(job.id),
            kind=job.kind,
            state=state.name.lower(),
            step=job.step_name,
            error="" if failure is None else str(failure),
        )

    async def _retry(self, job: LeasedJob, act: Callable[[], Awaitable[None]], *, may_give_up: bool = True) -> None:
        """Retries `act` after each retryable error, and reports the error as the reason why the job is waiting.

        Raises non-retryable errors, LeaseLost, or job.no_progress once the retry time is used up.
        """
        failures, before, recheck = 0, job.progress, None
        while True:
            try:
                if recheck is not None:
                    await recheck()
                return await act()
            except LeaseLost:
                raise
            except DwError as error:
                if error.code == FENCED:
                    raise LeaseLost(error.code, error.message) from error
                if not error.retryable or is_fixed_limit_error(error):
                    raise
                failures = 1 if job.progress != before else failures + 1
                before, recheck = job.progress, error.recheck
                _log.info("retrying job step", job=job_name(job.id), kind=job.kind, error=str(error))
                job.record_failure(error)
                if may_give_up and not is_outage(error) and self._is_out_of_retries(job):
                    raise job.retries.make_final_error() from error
                await job.report(blocker=job.retries.blocker)
                if error.code in LOCAL_FAULTS and failures > 1:  # another node may be able to run it
                    self._declined.add(job.id)
                    raise LeaseLost(error.code, error.message) from error
            await job.wait(self._compute_backoff(failures))

    def _compute_backoff(self, failures: int) -> float:
        full = backoff.exponential(failures - 1, self._options.retry_min, self._options.retry_max)
        return backoff.add_jitter(full, self._rng)


async def _always_admit(_: object) -> str:
    return ""
