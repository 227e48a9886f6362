"""The Events service, which lists and looks up cluster events.

A misspelled name in a filter raises an error, so that it is not mistaken for an empty result.
"""

import re
from collections.abc import Iterator, Sequence

from dwd.api.admin.events.reader import read_history
from dwd.api.admin.filters import make_unknown_word_error, parse_bucket_filter
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base import subjects
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import event_name, hex_id, parse_event_name, parse_hex_id, parse_job_name
from dwd.base.short_ids import resolve_id_prefix
from dwd.meta.core.control.events import table
from dwd.meta.core.control.events.commands import EventRow, GetEvent, ListEvents, Severity
from dwd.meta.core.control.queries import Topology
from dwd.pb.admin.v1 import events_pb2 as pb
from dwd.pb.admin.v1 import events_pb2_grpc

_BY_SUBJECT = {
    "advisories": "found cleared",
    "alert": "firing acknowledged resolved silence silence.added silence.ended rule escalation dead_letter outbox",
    "autopilot": "decided refused",
    "bucket": "created changed deleted transition_incomplete trash_evicted trash_skipped trash_thinned",
    "channel": "set removed",
    "class": "changed disposed",
    "cluster": "created recovered",
    "compliance": "violated mended break_glass",  # stored text
    "device": "added failed read_only lost retired draining undrained reweighted recovered",
    "failover": "began ended relieved",
    "group": "elected pinned",
    "incident": "opened updated closed",
    "job": "started paused resumed cancelling cancelled done failed taken_over",
    "layout": "staged applied retired",
    "maintenance": "began ended",
    "node": "joined moved draining drained undrained removed down up started",
    "object": "shared unshared",
    "protection": "ended key_disabled",
    "rebalance": "began ended",
    "region": "behind caught_up current loss_counted old_disks writes_withdrawn",
    "repair": "began ended",
    "review": "opened expired finished cancelled",
    "setting": "changed",
    "shard": "split merged decided",
    "slo": "applied reported",
    "sql": "suspicious view view.created view.dropped",
    "upgrade": "canary rolling upgraded finalizing finalized rolled_back stopped rolling_back node_switched "
    "node_failed finalize_refused region_shifted region_rolling region_held region_approved region_done region_failed",
}
KINDS = frozenset(
    {*_BY_SUBJECT, *(f"{subject}.{word}" for subject, words in _BY_SUBJECT.items() for word in words.split())}
)
"""The event kinds that this release records, such as "node.down", and their prefixes, such as "node".

A filter on any other kind is accepted only if a stored event has that kind.
"""
LIST_DEFAULT = 100
_WHOLE_ID = re.compile(r"[0-9a-f]{16}")


class EventsServicer(Servicer, events_pb2_grpc.EventsServicer):
    async def ListEvents(self, request: pb.ListEventsRequest, context: Context) -> pb.ListEventsReply:
        if request.limit < 0:
            raise InvalidArgument("event.limit", "the limit must not be negative", hint=f"0 means {LIST_DEFAULT}")
        query = ListEvents(
            after=parse_event_name(request.after) if request.after else 0,
            before=parse_event_name(request.before) if request.before else 0,
            since_unix_ms=request.since_unix_ms,
            about=tuple(_list_subjects(request, self._context.meta.view.topology())),
            kinds=validate_event_kinds([kind.lower() for kind in request.kinds]),
            severity=Severity.WARNING if request.warnings else Severity.INFO,
            latest=request.latest,
            limit=request.limit or LIST_DEFAULT,
        )
        for kind in sorted(set(query.kinds) - KINDS):
            sample, _ = await read_history(self._context, ListEvents(kinds=(kind,), latest=True, limit=1))
            if not sample.events:
                raise make_unknown_word_error(
                    "event kind", kind, KINDS, "run `dwctl events` to see the kind of each event"
                )
        page, stale = await read_history(self._context, query)
        return pb.ListEventsReply(
            events=map(event_message, page.events),
            more=page.more,
            oldest=_format_event_id(page.oldest),
            newest=_format_event_id(page.newest),
            stale=stale,
        )

    async def GetEvent(self, request: pb.GetEventRequest, context: Context) -> pb.GetEventReply:
        answer, stale = await read_history(self._context, GetEvent(event=parse_event_name(request.id)))
        if answer.event is None:
            raise NotFound("event.not_found", f"event {request.id} not found", hint="run `dwctl events` to list events")
        return pb.GetEventReply(
            event=event_message(answer.event),
            causes=map(event_message, answer.causes),
            effects=map(event_message, answer.effects),
            more_effects=answer.more_effects,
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
        cause=_format_event_id(row.cause),
        by=row.by,
    )


def node_subject(topology: Topology, wanted: str) -> str:
    """Returns the subject (the search tag) of events about a current or removed node, given its name or ID.

    Raises NotFound or InvalidArgument.
    """
    names = {hex_id(row.node): row.name for row in topology.removed}
    names |= {hex_id(row.node): row.name for row in topology.nodes}
    if wanted in names.values():
        return subjects.node(wanted)
    return subjects.node(names[resolve_id_prefix(wanted, names, what="node", see="dwctl node list")])


def device_subject(topology: Topology, wanted: str) -> str:
    """Returns the subject (the search tag) of events about a device. Raises NotFound or InvalidArgument.

    `wanted` may be an id prefix, except that a device of a removed node needs its full id.
    """
    if _WHOLE_ID.fullmatch(wanted) is None:
        known = {hex_id(row.device): "" for row in topology.devices}
        wanted = resolve_id_prefix(wanted, known, what="device", see="dwctl device list")
    return subjects.device(parse_hex_id(wanted))


def validate_event_kinds(kinds: Sequence[str]) -> tuple[str, ...]:
    """Validates the number and syntax of event kinds. Raises InvalidArgument."""
    if len(kinds) > table.KINDS_MAX or not all(table.is_kind(kind) for kind in kinds):
        raise InvalidArgument(
            "event.kind",
            f"specify at most {table.KINDS_MAX} kinds, each made of dot-separated words",
            hint="use a kind such as node.down, or a prefix such as node",
        )
    return tuple(kinds)


def _list_subjects(request: pb.ListEventsRequest, topology: Topology) -> Iterator[str]:
    """Yields the subjects, such as a job or a node, that the listed events must be about.

    The most selective subject comes first, because the query searches by the first subject.
    """
    if request.job:
        yield subjects.job(parse_job_name(request.job))
    if request.device:
        yield device_subject(topology, request.device)
    if request.bucket:
        yield subjects.bucket(parse_bucket_filter(request.bucket))
    if request.HasField("shard"):
        yield subjects.group(request.shard)
    if request.node:
        yield node_subject(topology, request.node)


def _format_event_id(number: int) -> str:
    return event_name(number) if number else ""
