"""The Events service: messages in, messages out."""

from __future__ import annotations

from collections.abc import Iterator

from dwd.api.admin.events.conditions import checked_kinds, device_subject, node_subject
from dwd.api.admin.events.kinds import KINDS
from dwd.api.admin.events.reader import read_history
from dwd.api.admin.filters import bucket_filter, unknown
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base import subjects
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import event_name, parse_event_name, parse_job_name
from dwd.meta.core.control.events.commands import EventRow, GetEvent, ListEvents, Severity
from dwd.meta.core.control.queries import Topology
from dwd.pb.admin.v1 import events_pb2 as pb
from dwd.pb.admin.v1 import events_pb2_grpc

LIST_DEFAULT = 100


class EventsServicer(Servicer, events_pb2_grpc.EventsServicer):
    async def ListEvents(self, request: pb.ListEventsRequest, context: Context) -> pb.ListEventsReply:
        if request.limit < 0:
            raise InvalidArgument("event.limit", "a limit is not negative", hint=f"0 means {LIST_DEFAULT}")
        query = ListEvents(
            after=parse_event_name(request.after) if request.after else 0,
            before=parse_event_name(request.before) if request.before else 0,
            since_unix_ms=request.since_unix_ms,
            about=tuple(_subjects(request, self._context.meta.view.topology())),
            kinds=checked_kinds([kind.lower() for kind in request.kinds]),
            severity=Severity.WARNING if request.warnings else Severity.INFO,
            latest=request.latest,
            limit=request.limit or LIST_DEFAULT,
        )
        for kind in sorted(set(query.kinds) - KINDS):
            held, _ = await read_history(self._context, ListEvents(kinds=(kind,), latest=True, limit=1))
            if not held.events:
                raise unknown("kind of event", kind, KINDS, "`dwctl events` shows the kind of each event")
        page, stale = await read_history(self._context, query)
        return pb.ListEventsReply(
            events=map(event_message, page.events),
            more=page.more,
            oldest=_name(page.oldest),
            newest=_name(page.newest),
            stale=stale,
        )

    async def GetEvent(self, request: pb.GetEventRequest, context: Context) -> pb.GetEventReply:
        found, stale = await read_history(self._context, GetEvent(event=parse_event_name(request.id)))
        if found.event is None:
            raise NotFound("event.not_found", f"there is no event {request.id}", hint="`dwctl events` lists them")
        return pb.GetEventReply(
            event=event_message(found.event),
            causes=map(event_message, found.causes),
            effects=map(event_message, found.effects),
            more_effects=found.more_effects,
            stale=stale,
        )


def event_message(row: EventRow) -> pb.Event:
    return pb.Event(
        id=event_name(row.event),
        unix_ms=row.unix_ms,
        kind=row.kind,
        text=row.text,
        about=row.about,
        severity=row.severity.name.lower(),
        cause=_name(row.cause),
        by=row.by,
    )


def _subjects(request: pb.ListEventsRequest, topology: Topology) -> Iterator[str]:
    """Yields the rarest first: the history is searched by the first one."""
    if request.job:
        yield subjects.job(parse_job_name(request.job))
    if request.device:
        yield device_subject(topology, request.device)
    if request.bucket:
        yield subjects.bucket(bucket_filter(request.bucket))
    if request.HasField("shard"):
        yield subjects.group(request.shard)
    if request.node:
        yield node_subject(topology, request.node)


def _name(number: int) -> str:
    return event_name(number) if number else ""
