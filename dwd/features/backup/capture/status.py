"""Reports the status of each backup policy: how much a restore would lose, and any alarms.

It combines what the control Raft group and the metadata shards say was saved with the last inspection of the
repository's storage (the target).
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from weakref import WeakSet

from dwd.base.errors import Conflict, DwError
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, Stamp, job_name, stamp_ms
from dwd.base.units import format_duration, format_time
from dwd.features.backup.capture.control_drift import ControlDrift
from dwd.features.backup.capture.inspector import advise_on_problem, describe_problem, inspect_now, read_inspection
from dwd.features.backup.capture.intervals import CONTINUOUS_RPO_SECONDS
from dwd.features.backup.capture.policies import schedule_name
from dwd.features.backup.capture.policy_cursors import (
    RUN_KIND,
    PolicyCursor,
    is_recovered_since_base,
    is_source_current,
    policy_cursors,
    read_cursor_hold,
    runs_of,
)
from dwd.features.backup.catalogue.entries import POLICY_KIND, Policy, policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.inspections import Inspection
from dwd.features.backup.schedules import Schedule, schedules
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.worker import Progress

OVERDUE_MS = 3_600_000
UNSCHEDULED_MS_MAX = 7 * 86_400_000
JOBS_LOOKED_AT = 100
UNINSPECTED_MS_MAX = 3 * 3_600_000


@frozen
class Status:
    """The status of one policy. `job` is its newest run, whatever the outcome.

    `rpo_seconds` is the age of the oldest unsaved change: 0 if there is none, None before the first backup, and
    while the target lacks files of the newest one.
    """

    name: str
    policy: Policy
    track: PolicyCursor
    schedule: Schedule | None
    job: JobRow | None
    rpo_seconds: float | None = None
    recoverable_unix_ms: int = 0
    held_bytes: int = 0
    alarms: tuple[str, ...] = ()
    blocked: str = ""
    """Why the last backup job could not write to the target, or an empty string."""
    inspected_unix_ms: int = 0
    """When the newest backup was last compared with the target."""
    target_damage: str = ""
    """What the target then lacked, and what to do about it."""


async def read_policy_status(dr: DrContext, name: str, policy: Policy, *, inspect_seconds: float = 0) -> Status:
    """Returns a policy's status. Control group errors are raised, but an unreachable shard or target becomes an alarm.

    With `inspect_seconds`, it inspects the target now, and waits that long for the result. Otherwise, and after that
    time, it uses the last inspection.
    """
    track, schedule = await policy_cursors(dr).find(name), await schedules(dr).find(schedule_name(name))
    jobs = await dr.jobs.page(over=True, kind=RUN_KIND, limit=JOBS_LOOKED_AT, deadline=dr.deadline())
    status = Status(
        name=name,
        policy=policy,
        track=track.value if track and is_source_current(dr, policy, track.value.source) else PolicyCursor(),
        schedule=schedule.value if schedule else None,
        job=next(iter(runs_of(jobs.jobs, name)), None),
        blocked=track.value.blocked if track else "",
    )
    inspection = await inspect_now(dr, name, status.track, seconds=inspect_seconds) if inspect_seconds else None
    inspection = inspection or await read_inspection(dr, name, status.track)
    status = _apply_inspection(await _measure_rpo(dr, status), inspection, dr.clock.unix_ms())
    own = (f"policy {name}: {alarm}" for alarm in (*status.alarms, *_find_alarms(status, dr.clock.unix_ms())))
    return replace(status, alarms=tuple(own))


async def _measure_rpo(dr: DrContext, status: Status) -> Status:
    track, now = status.track, dr.clock.unix_ms()
    if track.last is None:
        return status
    try:
        hold, rows = await read_cursor_hold(dr, track)
    except DwError as error:
        hold, rows, status = None, {}, replace(status, alarms=(f"cannot query the shards: {error.message}",))
    if is_recovered_since_base(dr, track):
        alarm = (
            "the cluster recovered from quorum loss, so backups may differ from it; restore any missing data, "
            f"then run `dwctl backup run {status.name} --full`"
        )
        status = replace(status, alarms=(*status.alarms, alarm))
    unsaved_ms = until = stamp_ms(
        max(track.last.cut, min((row.since for row in rows.values()), default=track.last.cut))
    )
    if track.checkpoint:  # the trimmed changes are in no backup yet
        unsaved_ms = until = stamp_ms(track.last.cut)
    elif hold and hold.is_intact(rows):
        waiting = (stamp_ms(row.oldest) for row in rows.values() if row.newest > track.last.cut)
        unsaved_ms = max(until, min(waiting, default=now))
    if track.control_changed_unix_ms > until:
        unsaved_ms = min(unsaved_ms, track.control_changed_unix_ms)
    if track.loss:
        unsaved_ms = min(unsaved_ms, stamp_ms(track.loss.since))
    held = sum(row.bytes_held for row in rows.values())
    return replace(status, rpo_seconds=max(0, now - unsaved_ms) / 1000, recoverable_unix_ms=until, held_bytes=held)


def _apply_inspection(status: Status, inspection: Inspection | None, now_unix_ms: int) -> Status:
    """Limits the recovery point to what the target was found to hold."""
    if (last := status.track.last) is None:
        return status
    status = replace(status, inspected_unix_ms=inspection.unix_ms if inspection else last.ended_unix_ms)
    if inspection is None or not inspection.problem:
        if now_unix_ms - status.inspected_unix_ms <= UNINSPECTED_MS_MAX:
            return status
        since = format_time(status.inspected_unix_ms)
        alarm = f"the target has not been inspected since {since}; run `dwctl backup status {status.name}`"
        return replace(status, alarms=(*status.alarms, alarm))
    alarm = f"{describe_problem(inspection)}; {advise_on_problem(status.name, inspection)}"
    status = replace(status, alarms=(alarm, *status.alarms))
    if not inspection.is_lost:
        return status
    until = min(status.recoverable_unix_ms, stamp_ms(Stamp(inspection.reached)))
    rpo_seconds = max(status.rpo_seconds or 0, (now_unix_ms - until) / 1000) if until else None
    return replace(status, target_damage=alarm, recoverable_unix_ms=until, rpo_seconds=rpo_seconds)


def _find_alarms(status: Status, now_unix_ms: int) -> Iterator[str]:
    policy, track, schedule, job = status.policy, status.track, status.schedule, status.job
    if job is not None and job.state is JobState.FAILED:
        yield f"the last run failed; see `dwctl job show {job_name(job.job)}`"
    if status.blocked:
        yield f"the target is not writable: {status.blocked}"
    if track.last is None:
        yield f"no backup exists yet; run `dwctl backup run {status.name}`"
        return
    if schedule and schedule.timetable.next_after(stamp_ms(track.last.cut)) + OVERDUE_MS < now_unix_ms:
        yield "a backup is overdue" + (f": {schedule.trouble}" if schedule.trouble else "")
    if track.loss:
        yield (
            f"unreadable objects were not backed up, such as {track.loss.names}; repair or delete them, then run "
            "the backup again"
        )
    if policy.continuous and not schedule and stamp_ms(track.last.cut) + UNSCHEDULED_MS_MAX < now_unix_ms:
        yield "without newer backups, the archive cannot be pruned and restores slow down; set a --schedule"
    if policy.continuous and track.trouble:
        yield f"the archiver cannot write to the repository: {track.trouble}"
    if policy.continuous and not track.archive:
        yield "changes are not archived until the next backup, which starts automatically"
    objective = policy.rpo_seconds or (CONTINUOUS_RPO_SECONDS if policy.continuous else 0)
    if 0 < objective < (lag := status.rpo_seconds or 0):
        yield f"the oldest change not backed up is {format_duration(lag)} old; the RPO is {format_duration(objective)}"


class BackupWatch:
    """A worker that updates the backup gauges, on the control group's leader.

    It also records when the control state, such as buckets and users, first differs from its backup.
    """

    name = "backup.watch"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext) -> None:
        self.found: list[Status] = []
        self._dr = dr
        self._drifts: dict[Scope, ControlDrift] = {}
        _watches.add(self)

    async def work(self) -> Progress:
        """On the leader, refreshes each policy's status, and compares the control state with its backup."""
        dr, statuses = self._dr, []
        try:
            if dr.meta.leads(CONTROL_GROUP) and dr.meta.view.has_records(POLICY_KIND):
                statuses = [
                    await read_policy_status(dr, record.name, record.value) async for record in policies(dr).each()
                ]
        finally:
            self.found = statuses
        for name in dr.inspections.latest.keys() - {record.name for record in policies(dr).read_local(dr.meta.view)}:
            del dr.inspections.latest[name]
        compared = [status for status in statuses if status.track.control and not status.target_damage]
        scopes = {status.policy.scope for status in compared}
        self._drifts = {scope: self._drifts.get(scope) or ControlDrift(dr, scope) for scope in scopes}
        for scope, drift in self._drifts.items():
            own = [status for status in compared if status.policy.scope == scope]
            equal = await drift.find_equal({status.track.control for status in own})
            for status in own:
                await self._record_control_drift(status, differs=status.track.control not in equal)
        return Progress.IDLE

    def measure_inspection_ages(self) -> list[tuple[float, dict[str, str]]]:
        now = self._dr.clock.unix_ms()
        inspected = (status for status in self.found if status.inspected_unix_ms)
        return [((now - status.inspected_unix_ms) / 1000, {"policy": status.name}) for status in inspected]

    async def _record_control_drift(self, status: Status, *, differs: bool) -> None:
        """Records when the control state was first seen to differ from its backup.

        The control state has no changelog from which that time could be read.
        """
        track = status.track
        if differs == (track.control_changed_unix_ms > status.recoverable_unix_ms):
            return
        if (record := await policy_cursors(self._dr).find(status.name)) and record.value == track:
            dated = replace(track, control_changed_unix_ms=self._dr.clock.unix_ms() if differs else 0)
            with suppress(Conflict):  # the next look compares the new track
                await policy_cursors(self._dr).put(status.name, dated, expected=record.revision)


def _list_labeled_statuses() -> list[tuple[Status, dict[str, str]]]:
    return [(status, {"policy": status.name}) for watch in list(_watches) for status in watch.found]


_watches: WeakSet[BackupWatch] = WeakSet()
RPO = gauge(
    "dwd.backup.rpo",
    "Age of the oldest change that is not yet in a policy's repository",
    "s",
    lambda: [
        (status.rpo_seconds, labels) for status, labels in _list_labeled_statuses() if status.rpo_seconds is not None
    ],
    labels=("policy",),
    needed_by=Audience.ON_CALL,
)
ALARMS = gauge(
    "dwd.backup.policy_alarms",
    "Active alarms of a backup policy, excluding repository alarms",
    "{alarm}",
    lambda: [(len(status.alarms), labels) for status, labels in _list_labeled_statuses()],
    labels=("policy",),
    needed_by=Audience.ON_CALL,
)
LOST = gauge(
    "dwd.backup.lost",
    "1 if the target lacks files of a policy's newest backup or its archive",
    "1",
    lambda: [(int(bool(status.target_damage)), labels) for status, labels in _list_labeled_statuses()],
    labels=("policy",),
    needed_by=Audience.ON_CALL,
)
INSPECTION_AGE = gauge(
    "dwd.backup.inspection_age",
    "Time since a policy's newest backup was compared with the target",
    "s",
    lambda: [reading for watch in list(_watches) for reading in watch.measure_inspection_ages()],
    labels=("policy",),
    needed_by=Audience.AUDITORS,
)
BLOCKED = gauge(
    "dwd.backup.blocked",
    "1 if a policy's target is full or not mounted",
    "1",
    lambda: [
        (int(bool(status.blocked) or (status.policy.continuous and status.track.archiver_blocked)), labels)
        for status, labels in _list_labeled_statuses()
    ],
    labels=("policy",),
    needed_by=Audience.ON_CALL,
)
