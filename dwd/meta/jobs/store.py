"""Lets operators plan, start, read, watch, pause, resume and cancel jobs."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Iterable, Mapping

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import JobId, job_name
from dwd.base.job_arguments import normalize_values
from dwd.base.remarks import mask_secrets
from dwd.meta.core.control.commands import AskJob, CreateJob
from dwd.meta.core.control.job_rows import JobRow, JobWish, arguments_of, plan_hash
from dwd.meta.core.control.queries import NEWEST, GetJob, JobsAnswer, ListJobs
from dwd.meta.core.control.state import Part
from dwd.meta.core.fencing import Fence
from dwd.meta.jobs.kinds import JobKind, JobPlan, KindProxy, Queued
from dwd.meta.jobs.ports import JobMeta

WATCH_SECONDS = 5.0
"""The longest interval between a watcher's reads of the job's row.

Watchers also poll because a notification may arrive before the change is visible.
"""
QUEUED_SECONDS = 5.0
RESHARDING_SECONDS = 10.0
"""How long planning waits for the replacement shards if a shard is split or merged during a query."""


class JobStore:
    """Plans, starts and reads jobs. Each node has one. Every call may also raise proposal and query errors."""

    def __init__(self, *, meta: JobMeta, kinds: Iterable[JobKind], clock: Clock) -> None:
        self._meta = meta
        self._kinds = {kind.name: kind for kind in kinds}
        self._clock = clock

    def add(self, kind: JobKind) -> None:
        self._kinds[kind.name] = kind

    @property
    def kinds(self) -> list[str]:
        return sorted(self._kinds)

    async def load_kind(self, name: str) -> JobKind | None:
        """Returns the real job kind, never its proxy. Returns None if the name is unknown."""
        kind = self._kinds.get(name)
        return await kind.load() if isinstance(kind, KindProxy) else kind

    async def plan(self, kind: str, arguments: Mapping[str, str], *, force: bool) -> tuple[JobPlan, str]:
        """Returns the plan and its hash. Raises NotFound job.no_such_kind, or whatever the kind's `plan` raises."""
        job_kind, arguments = self._kinds.get(kind), self._encode_arguments(kind, arguments)
        if job_kind is None:
            raise NotFound(
                "job.no_such_kind",
                f"unknown job kind {kind[:64]!r}",
                hint=f"use one of: {', '.join(self.kinds)}",
            )
        deadline = self._clock.monotonic() + RESHARDING_SECONDS
        plan = await self._meta.retry_on_wrong_shard(lambda: job_kind.plan(arguments, force=force), deadline=deadline)
        return plan, plan_hash(kind, arguments_of(arguments), plan)

    async def start(
        self,
        kind: str,
        arguments: Mapping[str, str],
        *,
        agreed: str = "",
        force: bool = False,
        asked_by: str,
        deadline: float,
        fence: Fence | None = None,
    ) -> tuple[JobId, bool]:
        """Starts a job, and returns its ID and whether it was already active. Raises Conflict job.plan_changed.

        `agreed` is the hash of the plan that the user saw, or empty to accept any plan. A job that starts another job
        passes its own fencing token as `fence`.
        """
        began, arguments = self._clock.monotonic(), self._encode_arguments(kind, arguments)
        plan, current_hash = await self.plan(kind, arguments, force=force)
        deadline += self._clock.monotonic() - began  # a plan has deadlines of its own, and may take minutes
        if agreed not in {"", current_hash}:
            raise Conflict(
                "job.plan_changed",
                "the plan has changed since it was shown",
                hint="review the new plan, then start the job again",
            )
        command = CreateJob(
            kind=kind, arguments=arguments_of(arguments), plan=plan, plan_hash=current_hash, asked_by=asked_by
        )
        receipt = await self._meta.control(command, deadline=deadline, fence=fence)
        if isinstance(eager := self._kinds[kind], Queued) and not receipt.existed:
            with contextlib.suppress(DwError, TimeoutError):
                async with asyncio.timeout(QUEUED_SECONDS):
                    await eager.queued(receipt.job_id, arguments)
        return receipt.job_id, receipt.existed

    async def get(self, job: JobId, *, deadline: float) -> JobRow:
        """Reads the job linearizably. Raises NotFound."""
        row = (await self._meta.read(GetJob(job=job), deadline=deadline)).job
        if row is None:
            raise NotFound(
                "job.not_found", f"job {job_name(job)} not found", hint="run `dwctl job list --all` to list the jobs"
            )
        return row

    def _encode_arguments(self, kind: str, arguments: Mapping[str, str]) -> dict[str, str]:
        """Converts the arguments to the form stored in the job's row."""
        return _redact_reason(normalize_values(kind, arguments, self._clock.unix_ms()))

    async def page(
        self, *, over: bool, kind: str = "", before: JobId = NEWEST, limit: int, deadline: float
    ) -> JobsAnswer:
        """Returns a page of jobs, newest first. Jobs that have ended are included only if `over` is true."""
        return await self._meta.read(ListJobs(over=over, kind=kind, before=before, limit=limit), deadline=deadline)

    def live(self) -> tuple[JobRow, ...]:
        """Returns the unfinished jobs from this node's copy of the control Raft group."""
        return self._meta.view.live_jobs()

    async def ask(self, job: JobId, wish: JobWish, *, deadline: float) -> JobRow:
        """Requests a state change, such as a pause or cancellation, and returns the updated row.

        Raises NotFound, or Conflict job.over or job.cancelling.
        """
        _ = await self._meta.control(AskJob(job=job, wish=wish), deadline=deadline)
        return await self.get(job, deadline=deadline)

    async def watch(self, job: JobId, *, deadline: float) -> AsyncGenerator[JobRow]:
        """Yields the row now and after each change, until the job ends or `deadline` passes. Raises NotFound."""
        last = await self.get(job, deadline=deadline)
        yield last
        changed = asyncio.Event()
        stop = self._meta.view.watch(changed.set, frozenset({Part.JOBS}))
        try:
            while not last.is_finished and self._clock.monotonic() < deadline:
                row = self._meta.view.job(job)
                if row is not None and (row.updated, row.epoch) > (last.updated, last.epoch):
                    last = row
                    yield last
                    continue
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(WATCH_SECONDS):
                        await changed.wait()
                changed.clear()
        finally:
            stop()


def _redact_reason(arguments: Mapping[str, str]) -> dict[str, str]:
    """Removes secrets from the job's `reason` argument.

    Every role can read that argument, and it is copied to events, records and certificates.
    """
    return {name: mask_secrets(text) if name == "reason" else text for name, text in arguments.items()}
