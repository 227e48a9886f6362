"""Writes an audit record whenever a data protection, such as a legal hold or a retention, ends.

This includes protections that another region ended. The transaction that ends a protection also adds an event to the
cluster's event log, which the control Raft group stores. This worker copies those events to the audit log. It advances
its cursor only after the audit log has the record, so a crash may repeat a record but loses none.
"""

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.features.audit.recording.ports import AuditLog
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import EventRow, ListEvents
from dwd.meta.core.control.protections.stored import ENDED
from dwd.meta.records import Records
from dwd.runtime.worker import UNTIL_CHANGE, Progress

KIND = "compliance.ends"
ACTION = "compliance:ProtectionEnded"
EVENTS_A_TURN = 100
_ONE = "audited"


@frozen
class Audited:
    """The worker's cursor: the number of the last cluster event that was copied to the audit log."""

    event: int


class EndedProtections:
    """A worker on the control group's leader that writes an audit record whenever a protection ends.

    While no protection ends, it reads only local state and makes no remote calls.
    """

    name = "compliance.ends"
    idle_seconds = 10.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, meta: MetaClient, clock: Clock, audit: AuditLog) -> None:
        self._meta, self._audit = meta, audit
        self._cursors = Records(KIND, Audited, meta=meta, clock=clock)
        self._searched = 0

    async def work(self) -> Progress:
        """On the leader, copies the next page of events about ended protections to the audit log."""
        view = self._meta.view
        if not self._meta.leads(CONTROL_GROUP) or view.topology_or_none() is None:
            return Progress.IDLE
        after = max([self._searched, *(cursor.value.event for cursor in self._cursors.read_local(view))])
        page = view.events(ListEvents(after=after, kinds=(ENDED,), limit=EVENTS_A_TURN))
        for event in page.events:
            await self._audit.record(_to_audit_event(event))
        if page.events:
            await self._cursors.put(_ONE, Audited(event=page.events[-1].event))
        self._searched = page.events[-1].event if page.more else page.newest
        return Progress.BUSY if page.more else Progress.IDLE


def _to_audit_event(event: EventRow) -> AuditEvent:
    return AuditEvent(
        at_ms=event.unix_ms,
        kind=Kind.SYSTEM,
        outcome=Outcome.OK,
        action=ACTION,
        bucket=next((subject.removeprefix(subjects.bucket("")) for subject in event.about), ""),
        target=f"event/{event.event}",
        detail=f"{event.text}, by {event.by}" if event.by else event.text,
    )
