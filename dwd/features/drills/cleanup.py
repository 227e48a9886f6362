"""Stops drills, and cleans up the faults and directories left behind when a node died while running a drill."""

import asyncio
from contextlib import suppress

from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import CONTROL_GROUP, JobId, job_name
from dwd.features.backup.context import DrContext
from dwd.features.drills.core.spec import KIND
from dwd.features.drills.injections import INJECTION_KIND, injections, revert_abandoned_faults
from dwd.features.drills.scratch.directory import find_abandoned_directories
from dwd.features.drills.scratch.reaper import destroy_scratch_directory
from dwd.meta.core.control.job_rows import JobRow, JobWish
from dwd.meta.core.control.jobs import JOBS_LIVE_MAX
from dwd.runtime.worker import Progress

STOP_SECONDS = 4.0
POLL_SECONDS = 0.1


async def list_unfinished_drills(dr: DrContext) -> tuple[JobRow, ...]:
    """Returns the unfinished drills, newest first."""
    return (await dr.jobs.page(over=False, kind=KIND, limit=JOBS_LIVE_MAX, deadline=dr.deadline())).jobs


async def stop(dr: DrContext, job: JobId | None) -> tuple[list[JobId], list[str]]:
    """Cancels the drill `job`, or all drills if it is None, and reverts their injected faults. Raises NotFound.

    This node reverts the faults itself, whichever node runs the drill. Returns the canceled drills, and the faults
    that remain after STOP_SECONDS. `Janitor` keeps trying to revert those faults.
    """
    deadline = dr.deadline(STOP_SECONDS)
    chosen = [row.job for row in await list_unfinished_drills(dr) if job in {None, row.job}]
    if job is not None and not chosen:
        raise NotFound("drill.not_running", f"{job_name(job)} is not a running drill", hint="see `dwctl drill list`")
    for drill in chosen:
        with suppress(Conflict):  # it has just ended
            await dr.jobs.ask(drill, JobWish.CANCEL, deadline=dr.deadline())

    async def list_remaining() -> list[str]:
        return [record.value.what async for record in injections(dr).each() if job in {None, record.value.job}]

    with suppress(TimeoutError):
        async with asyncio.timeout(deadline - dr.clock.monotonic()):
            while await list_remaining() or any(row.job in chosen for row in await list_unfinished_drills(dr)):
                with suppress(DwError):  # the result lists the faults that remain
                    await revert_abandoned_faults(dr)
                await asyncio.sleep(POLL_SECONDS)
    return chosen, await list_remaining()


class Janitor:
    """The worker that removes abandoned scratch directories and reverts abandoned faults."""

    name = "dr.drill_janitor"
    idle_seconds = 3.0

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._swept = False

    async def work(self) -> Progress:
        """Removes abandoned drill directories once. On the leader, also reverts abandoned faults."""
        dr = self._dr
        if not self._swept:
            for root in find_abandoned_directories(dr.scratch):
                await asyncio.to_thread(destroy_scratch_directory, root)
            self._swept = True
        if dr.meta.leads(CONTROL_GROUP) and dr.meta.view.has_records(INJECTION_KIND):
            await revert_abandoned_faults(dr)
        return Progress.IDLE
