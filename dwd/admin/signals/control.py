"""What the leader of control reports of the whole cluster. It reads only its own copy of control."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from dwd.admin.operators import alarm_of_operator
from dwd.admin.signals import gauges
from dwd.admin.signals.gauges import Values
from dwd.base.ids import JobId, job_name, stamp_ms
from dwd.meta.core.absences import AbsenceKind, absences
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, OperatorRow
from dwd.security.renewal import WARN, Alarm
from dwd.upgrade.core.standing import Standing, Waits


def of_members(topology: Topology, now_ms: int) -> Values:
    maintenance, failed_over = absences(topology, AbsenceKind.MAINTENANCE), absences(topology, AbsenceKind.FAILOVER)
    for row in topology.nodes:
        member = {"member": row.name}
        yield gauges.MEMBER_DOWN, row.liveness is Liveness.DOWN, member
        yield gauges.MEMBER_IN_MAINTENANCE, row.node in maintenance and maintenance[row.node].holds(now_ms), member
        yield gauges.MEMBER_FAILED_OVER, row.node in failed_over, member
    yield gauges.VERSIONS, len({row.version_newest for row in topology.nodes}), {}


def of_operators(rows: Iterable[OperatorRow], now_ms: int) -> Values:
    """An operator whose certificate ended long ago is not missed, as in `dwctl status`."""
    for row in rows:
        recent = now_ms - row.expires_unix_ms < WARN.total_seconds() * 1000
        yield (
            gauges.OPERATOR_OVERDUE,
            recent and alarm_of_operator(row, now_ms) is not Alarm.NONE,
            {"operator": row.name},
        )


def of_upgrade(standing: Standing, now_ms: int) -> Values:
    yield gauges.UPGRADE_HALTED, standing.waits is Waits.OPERATOR, {}
    yield gauges.UPGRADE_UNFINALIZED, max(0, now_ms - (standing.since_unix_ms or now_ms)) / 1000, {}


class Stalls:
    """Times how long each job has stood still. A row does not say that, for every renewed lease changes its time.

    `patient` names the kinds of jobs that wait by design. Those count only while they are paused.
    """

    def __init__(self, patient: Collection[str]) -> None:
        self._patient = patient
        self._advanced: dict[JobId, tuple[object, int]] = {}

    def of_jobs(self, live: Iterable[JobRow], now_ms: int) -> Values:
        before, self._advanced = self._advanced, {}
        for row in live:
            paused = row.state is JobState.PAUSED
            place = (paused, row.step, row.done, hash(row.cursor))
            known, since_ms = before.get(row.job, (None, 0))
            if known != place:
                since_ms = stamp_ms(row.updated)
            self._advanced[row.job] = (place, since_ms)
            seconds = 0 if row.kind in self._patient and not paused else max(0, now_ms - since_ms) / 1000
            yield gauges.JOB_STALLED, seconds, {"job_id": job_name(row.job), "kind": row.kind}
