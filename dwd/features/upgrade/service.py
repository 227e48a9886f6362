"""Lets operators inspect, pause and resume an upgrade. Starting one and rolling it back are ordinary jobs."""

from collections.abc import Awaitable, Callable

from dwd.base.errors import Conflict
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.status import find_upgrade_job
from dwd.features.upgrade.core.values import FINALIZE, ROLL, ROLLBACK, Phase, PreflightResult, UpgradeSpec
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.roll import RESUME
from dwd.meta.core.control.job_rows import JobRow, JobWish
from dwd.meta.jobs.store import JobStore

START_SECONDS = 25.0


class UpgradeService:
    """A stateless service that pauses and resumes upgrades.

    Its methods raise NotFound if no upgrade was ever started. They also pass on errors from Raft reads and writes.
    """

    def __init__(
        self,
        context: UpgradeContext,
        *,
        jobs: JobStore,
        findings: Callable[[UpgradeSpec], Awaitable[tuple[PreflightResult, ...]]],
        migrations: MigrationEngine,
    ) -> None:
        self._context, self._jobs, self.migrations = context, jobs, migrations
        self.store, self.method, self.findings = context.store, context.method, findings

    async def find_live_job(self) -> JobRow | None:
        """Returns the unfinished job that owns the newest upgrade, or else any unfinished upgrade job.

        The second case occurs if a job has not yet recorded itself as the upgrade's owner, or runs without a recorded
        upgrade.
        """
        upgrade, other = await self.store.newest(), find_upgrade_job(self._context.meta.view.live_jobs())
        if upgrade is not None and (row := await self._context.live_job(upgrade.job)) is not None:
            return row
        return None if other is None else await self._context.live_job(other.job)

    async def pause(self) -> JobRow:
        """Pauses the job. A switch that was already requested still completes. Raises Conflict if no job runs."""
        if (row := await self.find_live_job()) is None:
            upgrade = await self.store.require_newest()
            message = f"there is no running job to pause: the phase is {upgrade.phase.value!r}"
            raise Conflict("upgrade.not_running", message, hint="see `dwctl upgrade status`")
        return await self._jobs.ask(row.job, JobWish.PAUSE, deadline=self._context.deadline())

    async def resume(self, *, by: str) -> JobRow:
        """Resumes a paused job, or starts a new one if the last one ended early. Raises Conflict otherwise."""
        jobs = self._jobs
        if (row := await self.find_live_job()) is not None:
            return await jobs.ask(row.job, JobWish.RESUME, deadline=self._context.deadline())
        upgrade = await self.store.require_newest()
        if upgrade.phase in {Phase.FINALIZED, Phase.ROLLED_BACK}:
            message = f"there is nothing to resume: the phase is {upgrade.phase.value!r}"
            raise Conflict("upgrade.not_stopped", message, hint="see `dwctl upgrade status`")
        kind = FINALIZE if upgrade.phase is Phase.FINALIZING else ROLLBACK if upgrade.going_back else ROLL
        arguments = {RESUME: str(upgrade.number)} if kind == ROLL else {}
        deadline = self._context.clock.monotonic() + START_SECONDS
        job, _ = await jobs.start(kind, arguments, asked_by=by, deadline=deadline)
        return await jobs.get(job, deadline=self._context.deadline())
