"""dwctl incident: what went wrong, who attends to it, and its time line."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table, when
from dwd.base.instants import parse_time

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import incidents_pb2 as pb

app = typer.Typer(no_args_is_help=True)
IncidentArgument = Annotated[str, typer.Argument(help="The incident's id, like i7.")]
AlertOption = Annotated[
    list[str] | None, typer.Option("--alert", help="An alert that belongs to it, by id or rule; repeatable.")
]
SeverityOption = Annotated[str, typer.Option(help="low, medium, high or critical.")]
OwnerOption = Annotated[str, typer.Option(help="Who attends to it.")]
NoteOption = Annotated[str, typer.Option(help="A line for the time line. It can never be changed.")]


@app.command("open", epilog='Example: dwctl incident open --alert a12; dwctl incident open "A key has leaked"')
def open_(
    client: Client,
    sink: Output,
    title: Annotated[str, typer.Argument(help="Default: that of the first alert.")] = "",
    alerts: AlertOption = None,
    severity: SeverityOption = "",
    owner: OwnerOption = "",
    note: NoteOption = "",
    began: Annotated[str, typer.Option(help="When it began, like 2h or 2026-03-01T22:00Z.")] = "",
) -> None:
    """Open an incident. Alerts give it a title, a severity and a beginning."""
    began_ms = parse_time(began, now_unix_ms()) if began else 0
    request = client.incidents_pb.OpenIncidentRequest(
        title=title, alerts=alerts, severity=severity, owner=owner, note=note, began_unix_ms=began_ms
    )
    made = client.change(client.incidents.OpenIncident, request)
    sink.value(as_document(made), _line(made))


@app.command(epilog='Example: dwctl incident update i7 --status contained --note "the key is disabled"')
def update(
    client: Client,
    sink: Output,
    incident: IncidentArgument,
    note: NoteOption = "",
    status: Annotated[str, typer.Option(help="open or contained.")] = "",
    severity: SeverityOption = "",
    owner: OwnerOption = "",
    alerts: AlertOption = None,
) -> None:
    """Add a note to an open incident, or change it."""
    request = client.incidents_pb.UpdateIncidentRequest(
        id=incident, note=note, status=status, severity=severity, owner=owner, alerts=alerts
    )
    made = client.change(client.incidents.UpdateIncident, request)
    sink.value(as_document(made), _line(made))


@app.command(epilog='Example: dwctl incident close i7 --cause "the key was in a public repository"')
def close(
    client: Client,
    sink: Output,
    incident: IncidentArgument,
    cause: Annotated[str, typer.Option(help="Why it happened.")],
    note: NoteOption = "",
) -> None:
    """Close an incident with its cause. It cannot be changed afterwards."""
    request = client.incidents_pb.CloseIncidentRequest(id=incident, cause=cause, note=note)
    made = client.change(client.incidents.CloseIncident, request)
    sink.value(as_document(made), _line(made))


@app.command("list", epilog="Example: dwctl incident list --all")
def list_(
    client: Client,
    sink: Output,
    everything: Annotated[bool, typer.Option("--all", help="List the closed ones too.")] = False,
) -> None:
    """List the incidents that are not closed, newest first."""
    found = client.ask(client.incidents.ListIncidents, client.incidents_pb.ListIncidentsRequest(all=everything))
    columns = ("incident", "status", "severity", Column(name="began", rank=1), Column(name="owner", rank=2), "title")
    rows = (
        (one.id, one.status, one.severity, when(one.began_unix_ms), one.owner, one.title) for one in found.incidents
    )
    sink.table(table("incidents", columns, rows), as_document(found))
    if found.more:
        sink.note("there are older ones: `dwctl incident show i1`")


@app.command(epilog="Example: dwctl incident show i7")
def show(client: Client, sink: Output, incident: IncidentArgument) -> None:
    """Show an incident with its time line of notes and events."""
    found = client.ask(client.incidents.GetIncident, client.incidents_pb.GetIncidentRequest(id=incident))
    one = found.incident
    facts = {"began": when(one.began_unix_ms), "owner": one.owner, "about": ", ".join(found.about), "cause": one.cause}
    lines = [_line(one), *(f"{name}: {value}" for name, value in facts.items() if value)]
    rows = ((when(line.unix_ms), line.event or "note", line.by or "-", line.text) for line in found.timeline)
    columns = ("time", "source", Column(name="by", rank=1), "what")
    sink.page(lines, [table("time line", columns, rows)], as_document(found))
    if found.more_events:
        sink.note("the time line has no room for all events: see `dwctl events`")


def _line(one: pb.IncidentInfo) -> str:
    return f"incident {one.id} is {one.status} ({one.severity}): {one.title}"
