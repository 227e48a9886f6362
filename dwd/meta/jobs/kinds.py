"""Defines the interfaces of job kinds and running jobs. Packages define kinds, and `dwd.node.jobs` registers them.

A kind's `plan` method describes the job without changing anything, and the plan is stored with the job. `run` performs
one step at a time. `verify` checks at the end that the job reached its goal.

Invariants that every kind must keep:
* each step is idempotent, because another node may run it again from its last reported cursor at any time;
* a step changes metadata only through `RunningJob.control` and `RunningJob.shard`, which refuse a runner that lost its
  lease. Other actions, such as calls to devices, are not checked against the lease. They must be harmless when done
  twice or late.
"""

from collections.abc import Mapping
from typing import Protocol, runtime_checkable

from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, JobId
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.job_rows import JobPlan
from dwd.meta.core.fencing import Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand

__all__ = ["JobKind", "JobPlan", "LeaseLost", "Queued", "RunningJob"]


class LeaseLost(Conflict):
    """The job was paused or canceled, or another node runs it now. Steps must let this error propagate."""


class RunningJob(Protocol):
    """A job leased by this node.

    Its methods raise the errors of a Raft proposal, or LeaseLost once the lease is gone.
    """

    @property
    def id(self) -> JobId: ...

    @property
    def arguments(self) -> Mapping[str, str]: ...

    @property
    def plan(self) -> JobPlan: ...

    @property
    def step(self) -> int:
        """The index of the current step. During verification, it equals the number of steps."""
        ...

    @property
    def step_name(self) -> str: ...

    @property
    def cursor(self) -> bytes:
        """The position to resume from, as last passed to `report` in this step. It is empty when a step begins."""
        ...

    @property
    def fence(self) -> Fence:
        """The fencing token for proposals that other code makes on behalf of this job."""
        ...

    async def report(
        self,
        *,
        done: int | None = None,
        total: int | None = None,
        blocker: str = "",
        cursor: bytes | None = None,
        flush: bool = False,
    ) -> None:
        """Reports the step's progress. None leaves a value unchanged.

        Reports are written at most once a second and when the step ends, or immediately with `flush`. The lease is
        renewed in the background, even without reports.
        """
        ...

    async def wait(self, seconds: float) -> None:
        """Sleeps, and then resets the timer that detects a stalled step."""
        ...

    async def control(self, command: ControlCommand) -> Receipt:
        """Proposes a command to the control Raft group under this lease."""
        ...

    async def record(self, event: RecordEvent) -> None:
        """Adds an event to the cluster's event history on behalf of this job.

        Repeating the step does not duplicate the event.
        """
        ...

    async def shard(self, group: GroupId, command: ShardCommand) -> Receipt:
        """Proposes a command to a shard under this lease."""
        ...

    async def hold(self, group: GroupId) -> None:
        """Makes a shard refuse commands from this job's previous runners.

        Call this before reading rows that the step will act on.
        """
        ...

    def conclude(self, result: str) -> None:
        """Sets the result that users see when the job is done. The last call wins."""
        ...


@runtime_checkable
class Queued(Protocol):
    """A job kind that must do some work before the request that starts the job is acknowledged."""

    async def queued(self, job: JobId, arguments: Mapping[str, str]) -> None:
        """Does the work that must happen right after the job is created.

        This call may fail or time out, so the job's first step must do the same work again.
        """
        ...


@runtime_checkable
class ReplacesObjects(Protocol):
    """A job kind that overwrites or deletes local objects, and cannot leave out those that belong to other jobs."""

    def locate_changes(self, arguments: Mapping[str, str]) -> tuple[str, str] | None:
        """Returns the bucket ("" for all) and the key prefix at risk, if any. `plan` has accepted the arguments."""
        ...


@runtime_checkable
class KindProxy(Protocol):
    """A stand-in for a job kind that is built when it is first needed."""

    async def load(self) -> JobKind: ...


class JobKind(Protocol):
    """Implements one kind of job. A kind that names it as its base class gets defaults for `verify` and `cancelled`.

    Methods raise DwError. A retryable error is shown to users as the reason why the job is waiting (its blocker). The
    step is then retried, within the limits of `dwd.meta.jobs.core.retries`. Any other error fails the job.
    """

    @property
    def name(self) -> str:
        """A stable, dotted, lowercase name such as "node.drain"."""
        ...

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Returns what the job would do, without changing anything.

        Raises InvalidArgument, NotFound or SafetyRefused. `force` turns overridable refusals into warnings in the plan.
        """
        ...

    async def run(self, job: RunningJob) -> None:
        """Runs step `job.step`, resuming from `job.cursor`."""
        ...

    async def verify(self, job: RunningJob) -> None:
        """Raises unless the job has reached its goal. It runs after the last step. The default checks nothing."""
        del job

    async def cancelled(self, job: RunningJob) -> None:
        """Cleans up after the job is canceled at any step. It must be idempotent. The default does nothing."""
        del job
