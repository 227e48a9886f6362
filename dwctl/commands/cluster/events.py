"""dwctl events: what happened to the cluster, in one order, with causes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwctl import live_view
from dwctl.credentials import now_unix_ms
from dwctl.output import Output
from dwctl.session import GROUP_MAX, STATUS_SECONDS, Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.escaping import visible
from dwd.base.ids import parse_event_name
from dwd.base.instants import parse_since
from dwd.base.units import first_few

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import events_pb2

SUBJECTS_NAMED_MAX = 12
EXAMPLE = "Example: dwctl events --since 2h; dwctl events --node n3 --follow; dwctl events e142"
LATEST_DEFAULT = 50
LIMIT_MAX = 300_000
"""No history is longer."""
PAGE_MAX = 1_000
_WHAT = Column(name="what", folded_chars=40)
STALE = "the control group has no reachable leader: this is one node's copy, and newer events may exist"


def events(
    sink: Output,
    event: Annotated[str, typer.Argument(help="Show one event, such as e142, with its causes and effects.")] = "",
    since: Annotated[str, typer.Option(help="Show all events since this time, such as 2h, 7d or 2026-03-01.")] = "",
    node: Annotated[str, typer.Option(help="Only events about this node.")] = "",
    device: Annotated[str, typer.Option(help="Only events about this device.")] = "",
    bucket: Annotated[str, typer.Option(help="Only events about this bucket.")] = "",
    job: Annotated[str, typer.Option(help="Only events about this job or caused by it.")] = "",
    shard: Annotated[
        int | None, typer.Option(min=0, max=GROUP_MAX, help="Only events about this shard; 0 is the control group.")
    ] = None,
    kind: Annotated[
        list[str] | None, typer.Option(help="Only events of this kind, such as node or node.down; repeatable.")
    ] = None,
    warnings: Annotated[bool, typer.Option("--warnings", help="Only warnings, such as failures and outages.")] = False,
    limit: Annotated[
        int | None,
        typer.Option(
            min=0, max=LIMIT_MAX, help=f"Number of recent events to show; {LATEST_DEFAULT} unless --since is set."
        ),
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new events as they occur.")] = False,
    context: ContextOption = None,
) -> None:
    """Show cluster events and their causes, oldest first."""
    named = {"node": node, "device": device, "bucket": bucket, "job": job, "kinds": kind, "warnings": warnings}
    wanted: dict[str, Any] = {name: value for name, value in named.items() if value}
    if shard is not None:
        wanted["shard"] = shard
    if since:
        wanted["since_unix_ms"] = parse_since(since, now_unix_ms(), code="units.duration")
    if event and (wanted or follow or limit is not None):
        raise InvalidArgument(
            "dwctl.usage",
            "an event ID cannot be combined with filters, --limit or --follow",
            hint="omit either the event ID or the options",
        )
    with admin(context) as client:
        if event:
            _show_chain(client, event, sink)
            return
        found = _latest(client, wanted, (LIMIT_MAX if since else LATEST_DEFAULT) if limit is None else limit)
    if follow:
        _follow(context, wanted, found, sink)
        return
    sink.table(events_table(found.events), as_document(found))
    if found.more:
        sink.note("earlier events are not shown; use --since or --limit")
    if found.stale:
        sink.note(STALE)


def events_table(found: Iterable[events_pb2.Event]) -> Table:
    columns = ("event", "time", Column(name="kind", rank=2), Column(name="cause", rank=1), _WHAT)
    return table("events", columns, ((e.id, when(e.unix_ms), e.kind, e.cause or "-", _what(e)) for e in found))


def event_line(event: events_pb2.Event) -> str:
    """Returns the event on one line, where there is no table."""
    return f"{event.id}  {when(event.unix_ms)}  {visible(_what(event))}" + (
        f" (cause: {event.cause})" if event.cause else ""
    )


def _what(event: events_pb2.Event) -> str:
    return f"{event.text}, by {event.by}" if event.by else event.text


def _latest(client: Client, wanted: dict[str, Any], limit: int) -> events_pb2.ListEventsReply:
    """Returns the last `limit` events that fit as one page, whose `newest` is where to go on."""
    pages: list[events_pb2.ListEventsReply] = []
    count = 0
    while not pages or (pages[-1].more and count < limit):
        before = pages[-1].events[0].id if pages else ""
        size = max(1, min(PAGE_MAX, limit - count))
        request = client.events_pb.ListEventsRequest(latest=True, before=before, limit=size, **wanted)
        pages.append(client.ask(client.events.ListEvents, request))
        count += len(pages[-1].events)
    whole: events_pb2.ListEventsReply = client.events_pb.ListEventsReply(
        events=[event for page in reversed(pages) for event in page.events] if limit else [],
        more=pages[-1].more or count > limit,
        oldest=pages[-1].oldest,
        newest=pages[0].newest,
        stale=any(page.stale for page in pages),
    )
    return whole


def _follow(context: str | None, wanted: dict[str, Any], first: events_pb2.ListEventsReply, sink: Output) -> None:
    """Prints each event once and in order, whichever node tells it: all nodes number them alike."""
    after, trouble = first.newest, ""

    def print_new(client: Client) -> bool:
        nonlocal after
        while True:
            request = client.events_pb.ListEventsRequest(after=after, limit=PAGE_MAX, **wanted)
            page = client.ask(client.events.ListEvents, request, seconds=STATUS_SECONDS)
            if _number(page.oldest) > _number(after) + 1:
                sink.note(f"events before {page.oldest} were pruned before they could be shown")
            _print_each(page.events, sink)
            if page.more:
                after = page.events[-1].id
                continue
            # A stale copy may be behind what was printed. A fresh one is so only after a recovery that lost events.
            after = max(after, page.newest, key=_number) if page.stale else page.newest
            return page.stale

    _print_each(first.events, sink)
    for found in live_view.follow(lambda: admin(context), print_new, patient=True):
        now = f"trying other nodes: {found.message}" if isinstance(found, DwError) else STALE if found else ""
        if now != trouble:
            sink.note(now or "up to date again")
        trouble = now


def _print_each(found: Iterable[events_pb2.Event], sink: Output) -> None:
    for event in found:
        sink.value(as_document(event), event_line(event))


def _number(event: str) -> int:
    return parse_event_name(event) if event else 0


def _show_chain(client: Client, event: str, sink: Output) -> None:
    found = client.ask(client.events.GetEvent, client.events_pb.GetEventRequest(id=event))
    own = found.event
    lines = [event_line(own), f"  kind: {own.kind} ({own.severity})"]
    lines += [f"  about: {first_few(own.about, SUBJECTS_NAMED_MAX)}"] if own.about else []
    if own.cause:
        lost = found.causes[0].cause if found.causes else own.cause
        lines += ["causes:", *([f"  {lost} (not shown, or no longer retained)"] if lost else [])]
        lines += [f"  {event_line(cause)}" for cause in found.causes]
    else:
        lines.append("no known cause")
    if found.effects:
        lines += ["effects:", *(f"  {event_line(effect)}" for effect in found.effects)]
        lines += ["  and more"] if found.more_effects else []
    sink.value(as_document(found), "\n".join(lines))
    if found.stale:
        sink.note(STALE)
