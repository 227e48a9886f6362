"""Exports the results of backup repository verifications as metrics, and logs each new alarm.

It runs on the leader of the control Raft group.
"""

import structlog

from dwd.base.ids import CONTROL_GROUP
from dwd.features.backup.catalogue.entries import REPO_KIND, repos
from dwd.features.backup.context import DrContext
from dwd.features.backup.maintenance.status import MaintenanceStatus, read_maintenance_status
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.dr")
_FAILED = metrics.gauge(
    "dwd.backup.verification.failed",
    "1 if the last verification failed or timed out",
    labels=("repo", "depth"),
    needed_by=Audience.ON_CALL,
)
_OVERDUE = metrics.gauge(
    "dwd.backup.verification.overdue",
    "1 if a scheduled verification is overdue",
    labels=("repo", "depth"),
    needed_by=Audience.ON_CALL,
)
_AGE = metrics.gauge(
    "dwd.backup.verification.age",
    "Time since the last verification finished",
    "s",
    labels=("repo", "depth"),
    needed_by=Audience.AUDITORS,
)


class VerifyWatch:
    """The worker that polls the verification results."""

    name = "backup.verdicts"
    idle_seconds = 30.0

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr
        self._seen: list[MaintenanceStatus] = []
        _FAILED.watch(lambda: [(float(status.failed), _labels(status)) for status in self._seen])
        _OVERDUE.watch(lambda: [(float(status.overdue), _labels(status)) for status in self._seen])
        _AGE.watch(self._measure_ages)

    async def work(self) -> Progress:
        """On the leader, refreshes each repository's maintenance status, and logs new alarms."""
        dr, seen = self._dr, []
        if dr.meta.leads(CONTROL_GROUP) and dr.meta.view.has_records(REPO_KIND):
            async for repo in repos(dr).each():
                seen += await read_maintenance_status(dr, repo)
        for alarm in {status.alarm for status in seen} - {"", *(status.alarm for status in self._seen)}:
            _log.warning("repository needs attention", alarm=alarm, hint="see `dwctl backup repo show`")
        self._seen = seen
        return Progress.IDLE

    def _measure_ages(self) -> metrics.Reading:
        now = self._dr.clock.unix_ms()
        return [
            ((now - status.verdict.ended_unix_ms) / 1000, _labels(status)) for status in self._seen if status.verdict
        ]


def _labels(status: MaintenanceStatus) -> dict[str, str]:
    return {"repo": status.repo, "depth": status.work}
