"""dwctl events: shows the cluster's events in order, with their causes."""

from collections.abc import Iterable
from typing import Annotated, Any

import typer

from dwctl import live_view
from dwctl.credentials import now_unix_ms
from dwctl.gaps import incomplete_error
from dwctl.output import Output
from dwctl.session import GROUP_MAX, STATUS_SECONDS, Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.escaping import escape_invisible
from dwd.base.ids import parse_event_name
from dwd.base.instants import parse_since
from dwd.base.units import join_first_few
lazy from dwd.pb.admin.v1 import events_pb2

SUBJECTS_NAMED_MAX = 12
EXAMPLE = "Example: dwctl events --since 2h; dwctl events --node n3 --follow; dwctl events e142"
LATEST_DEFAULT = 50
LIMIT_MAX = 300_000
"""The largest allowed --limit. The event history never holds more events than this."""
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
    filters: dict[str, Any] = {name: value for name, value in named.items() if value}
    if shard is not None:
        filters["shard"] = shard
    if since:
        filters["since_unix_ms"] = parse_since(since, now_unix_ms(), code="units.duration")
    if event and (filters or follow or limit is not None):
        raise InvalidArgument(
            "dwctl.usage",
            "an event ID cannot be combined with filters, --limit or --follow",
            hint="omit either the event ID or the options",
        )
    with admin(context) as client:
        if event:
            _show_causes_and_effects(client, event, sink)
            return
        reply = _fetch_latest(client, filters, (LIMIT_MAX if since else LATEST_DEFAULT) if limit is None else limit)
    if follow:
        _follow(context, filters, reply, sink)
        return
    sink.table(events_table(reply.events), as_document(reply))
    if reply.more:
        sink.note("earlier events are not shown; use --since or --limit")
    if reply.stale:
        raise incomplete_error(STALE)


def events_table(found: Iterable[events_pb2.Event]) -> Table:
    columns = ("event", "time", Column(name="kind", rank=2), Column(name="cause", rank=1), _WHAT)
    return table(
        "events", columns, ((e.id, format_utc(e.unix_ms), e.kind, e.cause or "-", _describe(e)) for e in found)
    )


def event_line(event: events_pb2.Event) -> str:
    """Formats the event as one line, for output without a table."""
    return f"{event.id}  {format_utc(event.unix_ms)}  {escape_invisible(_describe(event))}" + (
        f" (cause: {event.cause})" if event.cause else ""
    )


def _describe(event: events_pb2.Event) -> str:
    return f"{event.text}, by {event.by}" if event.by else event.text


def _fetch_latest(client: Client, filters: dict[str, Any], limit: int) -> events_pb2.ListEventsReply:
    """Fetches the last `limit` matching events, and merges the pages into one reply.

    The reply's `newest` field names the event after which --follow continues.
    """
    pages: list[events_pb2.ListEventsReply] = []
    count = 0
    while not pages or (pages[-1].more and count < limit):
        before = pages[-1].events[0].id if pages else ""
        size = max(1, min(PAGE_MAX, limit - count))
        request = client.events_pb.ListEventsRequest(latest=True, before=before, limit=size, **filters)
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


def _follow(context: str | None, filters: dict[str, Any], first: events_pb2.ListEventsReply, sink: Output) -> None:
    """Prints new events until interrupted, each once and in order.

    Switching to another node neither repeats nor skips events, because all nodes use the same event numbers.
    """
    after, last_notice = first.newest, ""

    def print_new(client: Client) -> bool:
        nonlocal after
        while True:
            request = client.events_pb.ListEventsRequest(after=after, limit=PAGE_MAX, **filters)
            page = client.ask(client.events.ListEvents, request, seconds=STATUS_SECONDS)
            if _parse_event_number(page.oldest) > _parse_event_number(after) + 1:
                sink.note(f"events before {page.oldest} were pruned before they could be shown")
            _print_each(page.events, sink)
            if page.more:
                after = page.events[-1].id
                continue
            # A stale copy may lag behind what was printed. A fresh copy lags only after a recovery that lost events.
            after = max(after, page.newest, key=_parse_event_number) if page.stale else page.newest
            return page.stale

    _print_each(first.events, sink)
    for outcome in live_view.poll_cluster(lambda: admin(context), print_new, patient=True):
        notice = f"trying other nodes: {outcome.message}" if isinstance(outcome, DwError) else STALE if outcome else ""
        if notice != last_notice:
            sink.note(notice or "up to date again")
        last_notice = notice


def _print_each(batch: Iterable[events_pb2.Event], sink: Output) -> None:
    for event in batch:
        sink.print_result(as_document(event), event_line(event))


def _parse_event_number(event: str) -> int:
    return parse_event_name(event) if event else 0


def _show_causes_and_effects(client: Client, event: str, sink: Output) -> None:
    reply = client.ask(client.events.GetEvent, client.events_pb.GetEventRequest(id=event))
    shown = reply.event
    lines = [event_line(shown), f"  kind: {shown.kind} ({shown.severity})"]
    lines += [f"  about: {join_first_few(shown.about, SUBJECTS_NAMED_MAX)}"] if shown.about else []
    if shown.cause:
        lost = reply.causes[0].cause if reply.causes else shown.cause
        lines += ["causes:", *([f"  {lost} (not shown, or no longer retained)"] if lost else [])]
        lines += [f"  {event_line(cause)}" for cause in reply.causes]
    else:
        lines.append("no known cause")
    if reply.effects:
        lines += ["effects:", *(f"  {event_line(effect)}" for effect in reply.effects)]
        lines += ["  and more"] if reply.more_effects else []
    sink.print_result(as_document(reply), "\n".join(lines))
    if reply.stale:
        raise incomplete_error(STALE)
