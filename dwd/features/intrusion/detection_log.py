"""Writes detected attacks to the audit log, the daemon's log and the metrics, and reads them from the audit log."""

import structlog

from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.formats.audit.records import Record
from dwd.base.units import format_time
from dwd.features.audit.recording.core.queries import Query
from dwd.features.audit.recording.ports import AuditLog, AuditReader
from dwd.features.intrusion.core.detections import Detection
from dwd.features.intrusion.core.detectors import TABLE, Action, Detector
from dwd.runtime.observability.metrics import Audience, counter

ACTION = "security:Finding"
PAGES_MAX = 100
"""A search of the audit log ends after this many pages, and reports that there may be more."""

_FOUND = counter(
    "dwd.security.findings",
    "Detector findings that trigger an alert, a slowdown or a lockout",
    "{finding}",
    labels=("detector",),
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.monitor")


class DetectionLog:
    """Records and queries detections. They are recorded on the control Raft group's leader, where the detectors run."""

    def __init__(self, audit: AuditLog, reader: AuditReader) -> None:
        self._audit, self._reader = audit, reader
        for detector in TABLE:  # Prometheus sees no increase in a series that begins with its first finding
            _FOUND.add(0, detector=detector.value)

    def count(self, finding: Detection) -> None:
        _FOUND.add(finding.answer is not Action.NOTE, detector=finding.detector.value)

    def record(self, finding: Detection, now_ms: int) -> None:
        """Writes a detection to the audit log.

        In the event, `code` is the detector, `target` is the suspected key or address, and `after` is the action taken.
        """
        subject, lockout = finding.subject, finding.lockout
        done = finding.answer.value + (f" until {format_time(lockout.until_ms)}" if lockout else "")
        event = AuditEvent(
            at_ms=now_ms,
            kind=Kind.SYSTEM,
            outcome=Outcome.OK,
            action=ACTION,
            user=subject.who,
            credential=subject.credential,
            address=finding.address,
            bucket=finding.bucket,
            target=str(subject),
            code=finding.detector.value,
            after=done,
            detail=finding.text,
        )
        self._audit.note(event)
        if finding.answer is not Action.NOTE:
            _log.warning(
                "attack detected",
                detector=event.code,
                subject=event.target,
                seen=event.detail,
                answer=done,
                hint="see `dwctl security events`",
            )

    async def list_recent(self, *, since_ms: int, detector: Detector | None, limit: int) -> tuple[list[Record], bool]:
        """Returns the latest detections, oldest first, and whether there may be earlier ones."""
        query = Query(since_ms=since_ms, action=ACTION, kind=Kind.SYSTEM, newest_first=True)
        records: list[Record] = []
        cursor = 0
        for _ in range(PAGES_MAX):
            page = await self._reader.query(query, cursor=cursor, limit=limit)
            records += [record for record in page.records if detector in {None, record.act.code}]
            cursor = page.cursor
            if not cursor or len(records) > limit:
                break
        return records[:limit][::-1], bool(cursor) or len(records) > limit
