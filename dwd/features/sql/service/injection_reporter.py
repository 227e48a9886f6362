"""Reports suspected SQL injection in the audit log, in the cluster's events, and in the metric that raises the alert.

The audit record has the same format as those of intrusion detection, so `dwctl security events` and SIEM sinks show it.
Cluster events are stored in the control group, which is the Raft group for cluster-wide state.

Invariants, which keep an attack from flooding these logs:
* In each period of PERIOD_SECONDS, a user's first finding is audited immediately. When the period ends, one more record
  gives the number of that user's later findings.
* A node sends the control group at most one event per EVENT_SECONDS.
* The control group keeps one event per user for each quarter of an hour.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace

import structlog

from dwd.base.clock import Clock
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.limits import CALL_SECONDS
from dwd.features.audit.recording.ports import AuditLog
from dwd.features.intrusion.core.cidr import host_and_network_of
from dwd.features.intrusion.core.detectors import Detector
from dwd.features.intrusion.core.lockouts import Allowance, Subject, is_on_allow_list
from dwd.features.intrusion.detection_log import ACTION
from dwd.features.sql.core.findings import InjectionFinding
from dwd.features.sql.startup import SUSPICIOUS
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.events import Proposing, record
from dwd.net.middleware.request import Request
from dwd.runtime.worker import Progress

PERIOD_SECONDS = 60.0
EVENT_SECONDS = 5.0
EVENT_KEPT_MS = 15 * 60 * 1000
USERS_MAX = 64
"""The most users whose findings are reported in one period. Other users' queries are still in the audit log."""

_log = structlog.get_logger("dwd.sql")


@dataclass(slots=True, kw_only=True)
class _Report:
    """A user's first finding in this period, and how many followed it."""

    act: AuditEvent
    more: int = 0


class InjectionReporter:
    """Reports the suspected SQL injections (findings) on one node.

    It also runs as a background worker that sends cluster events and closes each reporting period.
    """

    name = "sql.watch"
    idle_seconds = EVENT_SECONDS

    def __init__(
        self, audit_log: AuditLog, meta: Proposing, allowances: Callable[[], Iterable[Allowance]], clock: Clock
    ) -> None:
        self._audit_log, self._meta, self._allowances, self._clock = audit_log, meta, allowances, clock
        self._reports: dict[str, _Report] = {}
        self._period_began = clock.monotonic()
        self._events: dict[str, RecordEvent] = {}
        """The events waiting to be sent to the control group, at most one per user."""

    def is_exempt(self, request: Request) -> bool:
        """Returns whether the allow-list of intrusion detection exempts the caller from this detector."""
        caller = Subject(who=request.who, credential=request.credential, place=host_and_network_of(request.address)[0])
        return is_on_allow_list(self._allowances(), Detector.SQL_INJECTION, caller, self._clock.unix_ms())

    def report(self, request: Request, findings: tuple[InjectionFinding, ...], *, refused: bool) -> None:
        """Reports one query, without the names or values of its parameters."""
        SUSPICIOUS.add(1, technique=findings[0].technique.value)
        user = request.who
        if user in self._reports:
            self._reports[user].more += 1
        elif len(self._reports) < USERS_MAX:
            places = {
                (finding.technique.value, "a parameter" if finding.parameter else "the text") for finding in findings
            }
            seen = ", ".join(f"{technique} in {place}" for technique, place in sorted(places))
            act = _build_audit_event(
                request, f"a query looks like SQL injection: {seen}", self._clock.unix_ms(), refused=refused
            )
            self._reports[user] = _Report(act=act)
            self._audit_log.note(act)
            _log.warning(
                "attack detected",
                detector=act.code,
                subject=user,
                seen=act.detail,
                answer=act.after,
                hint="see `dwctl security events`",
            )
            if len(self._events) < USERS_MAX:
                self._events.setdefault(user, _build_cluster_event(act, seen))

    async def work(self) -> Progress:
        """Closes the reporting period if it is over, and records one pending cluster event."""
        if self._clock.monotonic() - self._period_began >= PERIOD_SECONDS:
            self.close_period()
        if user := next(iter(self._events), None):
            await record(self._meta, self._events[user], deadline=self._clock.monotonic() + CALL_SECONDS)
            del self._events[user]
        return Progress.IDLE

    def close_period(self) -> None:
        """Records how many findings followed each user's first finding, and starts a new period.

        It is also called at shutdown.
        """
        for report in self._reports.values():
            if report.more:
                detail = f"further queries look like SQL injection: count={report.more}"
                self._audit_log.note(replace(report.act, at_ms=self._clock.unix_ms(), request_id="", detail=detail))
        self._reports, self._period_began = {}, self._clock.monotonic()


def _build_audit_event(request: Request, detail: str, now_ms: int, *, refused: bool) -> AuditEvent:
    return AuditEvent(
        at_ms=now_ms,
        kind=Kind.SYSTEM,
        outcome=Outcome.OK,
        action=ACTION,
        door=request.door,
        user=request.who,
        credential=request.credential,
        address=request.address,
        target=request.who,
        request_id=request.id,
        code=Detector.SQL_INJECTION.value,
        after="refuse" if refused else "alert",
        detail=detail,
    )


def _build_cluster_event(finding: AuditEvent, seen: str) -> RecordEvent:
    return RecordEvent(
        kind="sql.suspicious",
        text=f"a query by {finding.user} looks like SQL injection: {seen}",
        about=(finding.user,),
        severity=Severity.WARNING,
        by=finding.user,
        key=f"sql.suspicious/{finding.user}/{finding.at_ms // EVENT_KEPT_MS}",
    )
