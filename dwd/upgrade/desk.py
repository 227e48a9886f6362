"""Upgrades as operators deal with them. Starting one, and rolling it back, are jobs like any other."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from dwd.base.errors import Conflict
from dwd.jobs.book import JobBook
from dwd.meta.core.control.job_rows import JobRow, JobWish
from dwd.upgrade.core.values import FINALIZE, ROLL, ROLLBACK, Finding, Order, Phase
from dwd.upgrade.endings import WORKING
from dwd.upgrade.migrations.engine import MigrationEngine
from dwd.upgrade.parts import UpgradeParts
from dwd.upgrade.roll import RESUME

START_SECONDS = 25.0


class UpgradeDesk:
    """It holds no state. Its calls raise NotFound before the first upgrade, and what proposing and asking raise."""

    def __init__(
        self,
        parts: UpgradeParts,
        *,
        jobs: Callable[[], JobBook],
        findings: Callable[[Order], Awaitable[tuple[Finding, ...]]],
        migrations: MigrationEngine,
    ) -> None:
        self._parts, self._jobs, self.migrations = parts, jobs, migrations
        self.book, self.method, self.switcher, self.findings = parts.book, parts.method, parts.switcher, findings

    async def pause(self) -> JobRow:
        """A node that was told to switch does so, and no other follows. Raises Conflict where nothing runs."""
        upgrade = await self.book.require_newest()
        if (row := await self._parts.live_job(upgrade.job)) is None:
            message = f"nothing runs that could be paused: the phase is {upgrade.phase.value!r}"
            raise Conflict("upgrade.not_running", message, hint="see `dwctl upgrade status`")
        return await self._jobs().ask(row.job, JobWish.PAUSE, deadline=self._parts.deadline())

    async def resume(self, *, by: str) -> JobRow:
        """Lets a paused job go on, or starts a new one where the last has ended short. Raises Conflict otherwise."""
        upgrade, jobs = await self.book.require_newest(), self._jobs()
        if (row := await self._parts.live_job(upgrade.job)) is not None:
            return await jobs.ask(row.job, JobWish.RESUME, deadline=self._parts.deadline())
        if upgrade.phase not in {Phase.STOPPED, Phase.FINALIZING, *WORKING}:
            message = f"there is nothing to resume: the phase is {upgrade.phase.value!r}"
            raise Conflict("upgrade.not_stopped", message, hint="see `dwctl upgrade status`")
        kind = FINALIZE if upgrade.phase is Phase.FINALIZING else ROLLBACK if upgrade.going_back else ROLL
        arguments = {RESUME: str(upgrade.number)} if kind == ROLL else {}
        deadline = self._parts.clock.monotonic() + START_SECONDS
        job, _ = await jobs.start(kind, arguments, agreed="", force=False, asked_by=by, deadline=deadline)
        return await jobs.get(job, deadline=self._parts.deadline())
