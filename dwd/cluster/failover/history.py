"""Records the failovers inside this region, and ensures that only one runs at a time.

Invariant: if two failover jobs start at once, the job with the higher id fails before it changes anything. Job ids are
indexes in the log of the control Raft group, so both jobs agree on their order.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name, stamp_ms
from dwd.base.units import counted, format_duration
from dwd.meta.core.absences import FAILOVER_JOBS
from dwd.meta.core.control.job_rows import JobRow, arguments_of
from dwd.meta.core.control.jobs import JOBS_LIVE_MAX
from dwd.meta.core.control.queries import GetJob, ListJobs
from dwd.meta.core.fencing import FENCED
from dwd.meta.jobs.kinds import LeaseLost, RunningJob
from dwd.meta.jobs.ports import JobMeta
from dwd.meta.records import Records, zero_padded_name

KEPT_MAX = 200
TARGETS_MAX = 8
READ_SECONDS = 10.0
RUNNING, DONE, CANCELLED, FAILED = "running", "done", "cancelled", "failed"
PLAN_CHANGED = "job.plan_changed"


@frozen
class Entry:
    """One failover. `manner` is "leader", "node", "zone" or "return" (a failback).

    `targets` names up to TARGETS_MAX of the nodes that became leaders of Raft groups. `longest_ms` is the longest
    interruption of any group.
    """

    job: int
    manner: str
    subject: str
    by: str
    reason: str
    began_unix_ms: int
    outcome: str = RUNNING
    groups: int = 0
    longest_ms: float = 0.0
    targets: tuple[str, ...] = ()

    def summarize(self) -> str:
        if not self.groups:
            return "no leadership was transferred"
        longest = format_duration(self.longest_ms / 1000)
        return f"leadership of {counted(self.groups, 'group')} transferred, longest interruption {longest}"


class History:
    """Stores failover records in the control group. Methods raise the errors of its reads and proposals."""

    def __init__(self, meta: JobMeta, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._records = Records("failover.local", Entry, meta=meta, clock=clock)

    def require_none_running(self, kind: str, arguments: Mapping[str, str]) -> None:
        """Raises Conflict while another failover is running. A repeated request for the same one is allowed."""
        for row in self._meta.view.live_jobs():
            if row.kind.startswith(FAILOVER_JOBS) and (row.kind, row.arguments) != (kind, arguments_of(arguments)):
                raise Conflict("failover.under_way", _describe_running(row), hint=_format_watch_hint(row))

    async def require_exclusive(self, job: RunningJob) -> JobRow:
        """Raises Conflict if an older failover job has not finished. Otherwise returns the stored state of `job`.

        It first brings this node's view of the control group up to date.
        """
        await self._meta.refresh_view(deadline=self._make_deadline())
        live = (await self._meta.read(ListJobs(limit=JOBS_LIVE_MAX), deadline=self._make_deadline())).jobs
        for row in live:
            if row.kind.startswith(FAILOVER_JOBS) and row.job < job.id:
                raise Conflict(PLAN_CHANGED, _describe_running(row), hint=_format_watch_hint(row))
        for row in live:
            if row.job == job.id:
                return row
        raise LeaseLost(FENCED, f"job {job_name(job.id)} has finished")

    async def begin(self, job: RunningJob, row: JobRow, *, manner: str, subject: str) -> None:
        entry = Entry(
            job=job.id,
            manner=manner,
            subject=subject,
            by=row.asked_by,
            reason=job.arguments.get("reason", ""),
            began_unix_ms=stamp_ms(row.created),
        )
        await self._records.put(zero_padded_name(job.id), entry, fence=job.fence)
        await self._records.trim(KEPT_MAX, fence=job.fence)

    async def record_transfers(self, job: RunningJob, handed: Sequence[tuple[str, float]]) -> None:
        """Adds leadership transfers to the job's record. Each is the new leader's name and the duration in seconds."""
        entry = await self._read_entry(job)
        if entry is not None and handed:
            more = replace(
                entry,
                groups=entry.groups + len(handed),
                longest_ms=max(entry.longest_ms, *(1000 * seconds for _, seconds in handed)),
                targets=tuple(sorted({*entry.targets, *(name for name, _ in handed)}))[:TARGETS_MAX],
            )
            await self._records.put(zero_padded_name(job.id), more, fence=job.fence)

    async def has_transfers(self, job: RunningJob) -> bool:
        entry = await self._read_entry(job)
        return entry is not None and entry.groups > 0

    async def record_outcome(self, job: RunningJob, outcome: str) -> str:
        """Records the outcome and returns a summary, which is empty if the job was canceled before it began."""
        entry = await self._read_entry(job)
        if entry is None:
            return ""
        await self._records.put(zero_padded_name(job.id), replace(entry, outcome=outcome), fence=job.fence)
        return entry.summarize()

    async def list_failovers(self) -> list[Entry]:
        """Returns all failovers, oldest first.

        A failed job does not record its outcome in the history, so the outcome is taken from the job's state.
        """
        entries = []
        async for record in self._records.each():
            entry = record.value
            if entry.outcome == RUNNING:
                row = (await self._meta.read(GetJob(job=JobId(entry.job)), deadline=self._make_deadline())).job
                if row is None or row.is_finished:
                    entry = replace(entry, outcome=row.state.name.lower() if row else FAILED)
            entries.append(entry)
        return entries

    async def _read_entry(self, job: RunningJob) -> Entry | None:
        record = await self._records.find(zero_padded_name(job.id))
        return record.value if record else None

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + READ_SECONDS


def _describe_running(row: JobRow) -> str:
    target = ", ".join(
        f"{argument.name} {argument.value}" for argument in row.arguments if argument.name in {"group", "node", "zone"}
    )
    return f"{row.asked_by} has already started {row.kind} ({target}): job {job_name(row.job)}"


def _format_watch_hint(row: JobRow) -> str:
    return f"run `dwctl job watch {job_name(row.job)}` to wait for it, then review the plan again"
