"""Implements the Incidents gRPC service."""

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

import grpc

from dwd.base import subjects
from dwd.base.errors import InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.work import collect
from dwd.features.alerting.engine.core.events import subjects_of, summarize_alert
from dwd.features.alerting.engine.core.values import Alert
from dwd.features.alerting.wiring import alert_service
from dwd.features.compliance.reports.core.incidents import CLOSED, SUBJECTS_MAX, TITLE_CHARACTERS_MAX, Change, Incident
from dwd.features.compliance.reports.incidents import Incidents
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import incidents_pb2 as pb
from dwd.pb.admin.v1 import incidents_pb2_grpc
from dwd.runtime.turns import run_in_steps

Context = grpc.aio.ServicerContext[Any, Any]
LISTED_MAX = 1_000
_SEVERITY_OF_ALERTS = {"INFO": "low", "WARNING": "medium", "CRITICAL": "high"}


class IncidentsServicer(incidents_pb2_grpc.IncidentsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context = context
        self._incidents = Incidents(context.meta, context.clock)

    async def OpenIncident(self, request: pb.OpenIncidentRequest, context: Context) -> pb.IncidentInfo:
        title, severity, began_ms = request.title, request.severity, request.began_unix_ms
        if alerts := await self._find_alerts(request.alerts):
            text = escape_invisible(
                summarize_alert(alerts[0], alert_service(self._context).config().rules).replace("\n", " ")
            )
            title = title or text[:TITLE_CHARACTERS_MAX]
            severity = severity or _SEVERITY_OF_ALERTS[max(alert.severity for alert in alerts).name]
            began_ms = began_ms or min(self._context.clock.unix_ms(), *(alert.since_unix_ms for alert in alerts))
        change = Change(note=request.note, severity=severity, owner=request.owner, about=_list_subjects(alerts))
        incident = await self._incidents.open(title, change, began_ms=began_ms, by=str(peer_of(context)))
        return _to_message(incident)

    async def UpdateIncident(self, request: pb.UpdateIncidentRequest, context: Context) -> pb.IncidentInfo:
        change = Change(
            note=request.note,
            status=request.status,
            severity=request.severity,
            owner=request.owner,
            about=_list_subjects(await self._find_alerts(request.alerts)),
        )
        return await self._change(request.id, change, context)

    async def CloseIncident(self, request: pb.CloseIncidentRequest, context: Context) -> pb.IncidentInfo:
        return await self._change(request.id, Change(status=CLOSED, cause=request.cause, note=request.note), context)

    async def ListIncidents(self, request: pb.ListIncidentsRequest, context: Context) -> pb.ListIncidentsReply:
        incidents, more = await self._incidents.list_latest(LISTED_MAX, closed=request.all)
        return pb.ListIncidentsReply(incidents=await run_in_steps(collect(map(_to_message, incidents), 100)), more=more)

    async def GetIncident(self, request: pb.GetIncidentRequest, context: Context) -> pb.GetIncidentReply:
        incident, timeline = await self._incidents.get_with_timeline(request.id)
        return pb.GetIncidentReply(
            incident=_to_message(incident),
            about=timeline.about,
            timeline=(pb.IncidentMoment(**asdict(entry)) for entry in timeline.sorted_entries()),
            more_events=timeline.more_events,
        )

    async def _change(self, name: str, change: Change, context: Context) -> pb.IncidentInfo:
        return _to_message(await self._incidents.change(name, change, by=str(peer_of(context))))

    async def _find_alerts(self, names: Sequence[str]) -> list[Alert]:
        if len(names) > SUBJECTS_MAX:
            hint = "specify only the most relevant alerts"
            raise InvalidArgument("incident.subjects", f"an incident can have at most {SUBJECTS_MAX} alerts", hint=hint)
        if not names:
            return []
        snapshot = await alert_service(self._context).snapshot()
        return [await alert_service(self._context).find(snapshot, name) for name in names]


def _to_message(incident: Incident) -> pb.IncidentInfo:
    return pb.IncidentInfo(**asdict(incident))


def _list_subjects(alerts: Sequence[Alert]) -> tuple[str, ...]:
    """Returns the subject names that the event history uses for the alerts and their resources.

    A pending alert has no name yet, so only the names of its resources are returned.
    """
    alert_subjects = (subjects.alert(alert.name) for alert in alerts if alert.name)
    return (*alert_subjects, *(subject for alert in alerts for subject in subjects_of(alert)))
