"""Starts jobs by the clock: backups, verifications and drills.

The leader of control starts a job first and notes that afterwards. So a crash between the two repeats a run, and never
leaves one out. Times that passed while the cluster was down make one run together.
"""

from __future__ import annotations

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
"""A plan may ask a target that hangs. The other schedules wait no longer than this for it."""
SKEW_MS_MAX = 3_600_000


@frozen
class Schedule:
    """A job that is started again and again. `trouble` says why it was not started when it was due last."""

    kind: str
    arguments: Mapping[str, str]
    timetable: Timetable
    asked_by: str
    due_unix_ms: int
    last_job: JobId | None = None
    trouble: str = ""
    set_unix_ms: int = 0
    """When the schedule was set. It is 0 where an earlier release did that."""


def schedules(dr: DrContext) -> Records[Schedule]:
    """Returns the schedules. Their names begin with what they start, as "backup/nightly" does."""
    return dr.records(KIND, Schedule)


async def set_schedule(
    dr: DrContext, name: str, *, kind: str, arguments: Mapping[str, str], timetable: Timetable, asked_by: str
) -> Schedule:
    """Keeps a schedule in place of the one of that name. Raises InvalidArgument for a timetable that names no time."""
    now = dr.clock.unix_ms()
    due = timetable.next_after(now)
    made = Schedule(
        kind=kind, arguments=dict(arguments), timetable=timetable, asked_by=asked_by, due_unix_ms=due, set_unix_ms=now
    )
    await schedules(dr).put(name, made)
    return made


class Scheduler:
    """The worker that starts what is due."""

    name = "dr.schedule"
    idle_seconds = 5.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._schedules = dr, schedules(dr)

    async def work(self) -> Progress:
        meta = self._dr.meta
        if meta.leads(CONTROL_GROUP) and meta.view.has_records(KIND):
            async for kept in self._schedules.each():
                if (changed := await self._turn(kept)) != kept.value:
                    await self._schedules.put(kept.name, changed, expected=kept.revision)
        return Progress.IDLE

    async def _turn(self, kept: Kept[Schedule]) -> Schedule:
        """Starts a job that is due, and takes back a time that was set by a clock far ahead."""
        schedule, now = kept.value, self._dr.clock.unix_ms()
        try:
            if schedule.due_unix_ms <= now:
                return await self._started(kept)
            if schedule.due_unix_ms > schedule.timetable.next_after(now + SKEW_MS_MAX):
                return replace(schedule, due_unix_ms=schedule.timetable.next_after(now))
        except InvalidArgument as error:  # this node may lack the time zone
            return replace(schedule, trouble=error.message)
        return schedule

    async def _started(self, kept: Kept[Schedule]) -> Schedule:
        dr, schedule = self._dr, kept.value
        now = dr.clock.unix_ms()
        due, trouble = schedule.timetable.next_after(now), "its start window had passed"
        if schedule.timetable.is_open(now):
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
        _log.warning("scheduled job did not start", schedule=kept.name, reason=trouble)
        return replace(schedule, due_unix_ms=due, trouble=trouble)
