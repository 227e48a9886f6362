"""Starts scheduled jobs: backups, verifications and recovery drills.

The leader of the control Raft group first starts a job, and then records that it did. A crash between these steps may
repeat a run, but never skips one. Runs missed while the cluster was down are merged into one.
"""

import asyncio
from collections.abc import Mapping
from dataclasses import replace

import structlog

from dwd.base.errors import DwError, InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, JobId
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.timetable import Timetable
from dwd.meta.records import Kept, Records
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.dr")

KIND = "schedule"
RETRY_MS = 60_000
START_SECONDS = 180.0
"""The timeout for starting one job. It limits how long an unresponsive backup repository delays other schedules."""
SKEW_MS_MAX = 3_600_000


@frozen
class Schedule:
    """A recurring job. `trouble` says why its last due run did not start."""

    kind: str
    arguments: Mapping[str, str]
    timetable: Timetable
    asked_by: str
    due_unix_ms: int
    last_job: JobId | None = None
    trouble: str = ""
    set_unix_ms: int = 0
    """When the schedule was set. It is 0 if an earlier release set it."""


def schedules(dr: DrContext) -> Records[Schedule]:
    """Returns the schedule records. Each name begins with the type of work, as in "backup/nightly"."""
    return dr.records(KIND, Schedule)


async def set_schedule(
    dr: DrContext, name: str, *, kind: str, arguments: Mapping[str, str], timetable: Timetable, asked_by: str
) -> Schedule:
    """Creates or replaces a schedule. Raises InvalidArgument for an invalid timetable."""
    now = dr.clock.unix_ms()
    due = timetable.next_after(now)
    schedule = Schedule(
        kind=kind, arguments=dict(arguments), timetable=timetable, asked_by=asked_by, due_unix_ms=due, set_unix_ms=now
    )
    await schedules(dr).put(name, schedule)
    return schedule


class Scheduler:
    """The worker that starts each scheduled job when it is due."""

    name = "dr.schedule"
    idle_seconds = 5.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._schedules = dr, schedules(dr)

    async def work(self) -> Progress:
        meta = self._dr.meta
        if meta.leads(CONTROL_GROUP) and meta.view.has_records(KIND):
            async for record in self._schedules.each():
                if (changed := await self._advance_schedule(record)) != record.value:
                    await self._schedules.put(record.name, changed, expected=record.revision)
        return Progress.IDLE

    async def _advance_schedule(self, record: Kept[Schedule]) -> Schedule:
        """Starts the job if it is due, and corrects a due time set by a clock that ran far ahead."""
        schedule, now = record.value, self._dr.clock.unix_ms()
        try:
            if schedule.due_unix_ms <= now:
                return await self._start_job(record)
            if schedule.due_unix_ms > schedule.timetable.next_after(now + SKEW_MS_MAX):
                return replace(schedule, due_unix_ms=schedule.timetable.next_after(now))
        except InvalidArgument as error:  # this node may lack the time zone
            return replace(schedule, trouble=error.message)
        return schedule

    async def _start_job(self, record: Kept[Schedule]) -> Schedule:
        dr, schedule = self._dr, record.value
        now = dr.clock.unix_ms()
        due, trouble = schedule.timetable.next_after(now), "its start window had passed"
        if schedule.timetable.is_in_start_window(now):
            try:
                async with asyncio.timeout(START_SECONDS):
                    job, _ = await dr.jobs.start(
                        schedule.kind,
                        schedule.arguments,
                        asked_by=schedule.asked_by,
                        deadline=dr.deadline(),
                    )
            except TimeoutError:
                trouble = "planning timed out"
            except DwError as error:
                due, trouble = min(due, now + RETRY_MS) if error.retryable else due, error.message
            else:
                return replace(schedule, due_unix_ms=due, last_job=job, trouble="")
        _log.warning(
            "scheduled job did not start", schedule=record.name, reason=trouble, hint="see `dwctl backup status`"
        )
        return replace(schedule, due_unix_ms=due, trouble=trouble)
