"""Holds the state of a job that this node has leased, writes its progress and renews its lease.

Invariants:
* no command is proposed for the job once the lease is known to be lost, or may have expired by this node's clock.
  Commands already in flight carry the lease's epoch, and are refused if a newer lease exists;
* progress reports are written one after another, in the order in which they were made.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, JobId, job_name
from dwd.meta import events
from dwd.meta.core.control.commands import ControlCommand, FinishJob, ReportJob
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.control.jobs import CURSOR_BYTES_MAX, RESULT_CHARACTERS_MAX
from dwd.meta.core.control.state import TEXT_CHARACTERS_MAX
from dwd.meta.core.fencing import FENCED, Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import HoldFence, ShardCommand
from dwd.meta.jobs.core.retries import RetryTime
from dwd.meta.jobs.kinds import JobPlan, LeaseLost
from dwd.meta.jobs.ports import JobMeta


@frozen
class JobOptions:
    """The timing and concurrency limits of the job runner. Times are in seconds."""

    lease: float = 15.0
    keep: float = 1.0
    """How often the runner checks whether it must write a progress report or renew the lease."""
    renew: float = 4.0
    report: float = 1.0
    """The minimum interval between written reports."""
    stall: float = 900.0
    """How long a step may go without reporting progress or proposing a command before its lease is released."""
    propose: float = 10.0
    retry_min: float = 1.0
    retry_max: float = 30.0
    at_once: int = 4
    """The most jobs that one node runs concurrently."""
    give_up: float = 24 * 3_600.0
    """How long a job is retried without progress before it fails. Outages do not count toward this time."""


class LeasedJob:
    """A job that this node has leased.

    The job's steps use it as a `dwd.meta.jobs.kinds.RunningJob`. The runner uses it to renew the lease and end the job.
    """

    def __init__(self, row: JobRow, epoch: int, *, meta: JobMeta, clock: Clock, options: JobOptions) -> None:
        self._row = row
        self._meta = meta
        self._clock = clock
        self._options = options
        self._arguments = {argument.name: argument.value for argument in row.arguments}
        self._step, self._done, self._total = row.step, row.done, row.total
        self._cursor, self._blocker, self._result = row.cursor, "", row.result
        self._writing = asyncio.Lock()
        self._changed = False
        self._written_at = self._last_active_at = clock.monotonic()
        self._until = self._written_at + options.lease
        self._lost = ""
        self.fence = Fence(job=row.job, epoch=epoch)
        self.admitted = False
        self.retries = RetryTime(row.blocker, self.progress, self._written_at, attempt_seconds_max=options.stall)

    @property
    def id(self) -> JobId:
        return self._row.job

    @property
    def kind(self) -> str:
        return self._row.kind

    @property
    def arguments(self) -> Mapping[str, str]:
        return self._arguments

    @property
    def plan(self) -> JobPlan:
        return self._row.plan

    @property
    def cancelling(self) -> bool:
        return self._row.state is JobState.CANCELLING

    @property
    def step(self) -> int:
        return self._step

    @property
    def step_name(self) -> str:
        return self.plan.steps[self._step] if self._step < len(self.plan.steps) else "verify"

    @property
    def cursor(self) -> bytes:
        return self._cursor

    @property
    def progress(self) -> tuple[int, int, bytes]:
        """The index of the current step, the amount of work done, and the cursor to resume from."""
        return self._step, self._done, self._cursor

    @property
    def fraction_done(self) -> float | None:
        """The completed fraction of the work, or None if the job has reported no total."""
        return min(1.0, self._done / self._total) if self._total else None

    async def report(
        self,
        *,
        done: int | None = None,
        total: int | None = None,
        blocker: str = "",
        cursor: bytes | None = None,
        flush: bool = False,
    ) -> None:
        self._require_lease()
        if cursor is not None and len(cursor) > CURSOR_BYTES_MAX:
            raise InvalidArgument("job.cursor", f"a cursor must be at most {CURSOR_BYTES_MAX} bytes, not {len(cursor)}")
        self._done = self._done if done is None else done
        self._total = self._total if total is None else total
        self._cursor = self._cursor if cursor is None else cursor
        self._blocker = " ".join(blocker.split())[:TEXT_CHARACTERS_MAX]
        self._changed = True
        self._last_active_at = self._clock.monotonic()
        if flush:
            await self._write_report()
        elif self._last_active_at - self._written_at >= self._options.report:
            await self._try_write_report()

    async def wait(self, seconds: float) -> None:
        self._require_lease()
        await asyncio.sleep(seconds)
        self._last_active_at = self._clock.monotonic()
        self._require_lease()

    async def control(self, command: ControlCommand) -> Receipt:
        """Proposes a command to the control group under this lease."""
        self._require_lease()
        with _detect_lease_loss(self):
            return await self._meta.control(command, deadline=self._begin_proposal(), fence=self.fence)

    async def record(self, event: RecordEvent) -> None:
        """Adds an event to the cluster's event history on behalf of this job."""
        self._require_lease()
        with _detect_lease_loss(self):
            await events.record(self._meta, event, deadline=self._begin_proposal(), fence=self.fence)

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        """Proposes a command to a shard under this lease."""
        self._require_lease()
        with _detect_lease_loss(self):
            return await self._meta.shard(group, command, deadline=self._begin_proposal(), fence=self.fence)

    async def hold(self, group: GroupId) -> None:
        """Makes the shard refuse commands from this job's previous runners."""
        _ = await self.shard(group, HoldFence())

    def conclude(self, result: str) -> None:
        """Sets the result that users see when the job is done, truncated to the length limit."""
        self._result = result[:RESULT_CHARACTERS_MAX]

    def record_failure(self, error: DwError) -> None:
        """Records a failed attempt, and shows its error as the reason why the job is waiting."""
        self.retries.record(error, self.progress, self._clock.monotonic())
        self._blocker = self.retries.blocker

    async def next_step(self) -> None:
        """Commits the completion of the current step, so that any runner resumes at the next one."""
        self._require_lease()
        self._step += 1
        self._cursor, self._blocker, self._changed = b"", "", True
        await self._write_report()

    async def finish(self, state: JobState, error: DwError | None = None) -> None:
        """Commits the job's final state.

        Raises proposal errors or LeaseLost. LeaseLost can also mean that an earlier call already committed that state.
        """
        self._require_lease()
        command = FinishJob(
            job=self.id,
            epoch=self.fence.epoch,
            state=state,
            result=self._result if state is JobState.DONE else "",
            error_code="" if error is None else error.code[:TEXT_CHARACTERS_MAX],
            error="" if error is None else _format_error(error),
        )
        async with self._writing:
            with _detect_lease_loss(self):
                await self._meta.control(command, deadline=self._begin_proposal())
            self._lost = "has finished"

    async def keep_alive(self) -> None:
        """Writes the pending report or renews the lease, if either is due. Raises LeaseLost."""
        self._require_lease()
        elapsed = self._clock.monotonic() - self._written_at
        if elapsed >= (self._options.report if self._changed else self._options.renew):
            await self._try_write_report()

    async def release_lease(self, *, seconds: float) -> None:
        """Releases the lease so that another node can resume immediately. Raises if the proposal fails."""
        self._require_lease()
        self._lost = "was released by this node"
        async with self._writing:
            await self._meta.control(self._build_report(lease_ms=0), deadline=self._clock.monotonic() + seconds)

    def mark_lease_lost(self, why: str) -> None:
        """Marks the lease as lost. `why` completes the sentence "job j142 ..."."""
        self._lost = self._lost or why

    @property
    def lost_reason(self) -> str:
        """The reason why the lease was lost, or an empty string while it is held."""
        if not self._lost and self._clock.monotonic() >= self._until:
            self._lost = "lost its lease: progress reports could not be committed"
        return self._lost

    @property
    def silent_seconds(self) -> float:
        """The time since the step was last active: it reported progress, proposed a command or returned from `wait`."""
        return self._clock.monotonic() - self._last_active_at

    def _require_lease(self) -> None:
        if self.lost_reason:
            raise LeaseLost(FENCED, f"job {job_name(self.id)} {self._lost}")

    def _begin_proposal(self) -> float:
        """Records that the step is active, and returns the deadline for its proposal."""
        self._last_active_at = self._clock.monotonic()
        return self._last_active_at + self._options.propose

    async def _try_write_report(self) -> None:
        """Writes the report. Ignores retryable errors, because the write is retried before the lease expires."""
        try:
            await self._write_report()
        except DwError as error:
            if not error.retryable:
                raise

    async def _write_report(self) -> None:
        async with self._writing:
            self._require_lease()
            sent_at = self._written_at = self._clock.monotonic()
            self._changed = False
            try:
                with _detect_lease_loss(self):
                    command = self._build_report(lease_ms=int(self._options.lease * 1000))
                    await self._meta.control(command, deadline=sent_at + self._options.propose)
            except BaseException:
                self._changed = True
                raise
            self._until = sent_at + self._options.lease

    def _build_report(self, *, lease_ms: int) -> ReportJob:
        return ReportJob(
            job=self.id,
            epoch=self.fence.epoch,
            step=self._step,
            done=self._done,
            total=self._total,
            blocker=self._blocker or self.retries.blocker_during_attempt(self.progress, self._clock.monotonic()),
            cursor=self._cursor,
            lease_ms=lease_ms,
        )


@contextmanager
def _detect_lease_loss(job: LeasedJob) -> Iterator[None]:
    """Converts the Conflict for an outdated fencing token to LeaseLost, and marks the lease as lost."""
    try:
        yield
    except Conflict as error:
        if error.code != FENCED:
            raise
        job.mark_lease_lost("no longer runs on this node")
        raise LeaseLost(error.code, error.message) from error


def _format_error(error: DwError) -> str:
    text = error.message if not error.hint else f"{error.message}; {error.hint}"
    return text[:TEXT_CHARACTERS_MAX]
