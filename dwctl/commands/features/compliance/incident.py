"""dwctl incident: records incidents with their owners and timelines."""

from typing import Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.gaps import cut_list_error
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.instants import parse_time
lazy from dwd.pb.admin.v1 import incidents_pb2 as pb

app = typer.Typer(no_args_is_help=True)
IncidentArgument = Annotated[str, typer.Argument(help="Incident ID, such as i7.")]
AlertOption = Annotated[list[str] | None, typer.Option("--alert", help="Link an alert by ID or rule name; repeatable.")]
SeverityOption = Annotated[str, typer.Option(help="low, medium, high or critical.")]
OwnerOption = Annotated[str, typer.Option(help="The person responsible for the incident.")]
NoteOption = Annotated[str, typer.Option(help="Add a note to the timeline. Notes cannot be edited.")]


@app.command("open", epilog='Example: dwctl incident open --alert a12; dwctl incident open "A key has leaked"')
def open_(
    client: Client,
    sink: Output,
    title: Annotated[str, typer.Argument(help="The title; default: taken from the first alert.")] = "",
    alerts: AlertOption = None,
    severity: SeverityOption = "",
    owner: OwnerOption = "",
    note: NoteOption = "",
    began: Annotated[str, typer.Option(help="When the incident started, such as 2h or 2026-03-01T22:00Z.")] = "",
) -> None:
    """Open an incident. The title, severity and start time default to those of the linked alerts."""
    began_ms = parse_time(began, now_unix_ms()) if began else 0
    request = client.incidents_pb.OpenIncidentRequest(
        title=title, alerts=alerts, severity=severity, owner=owner, note=note, began_unix_ms=began_ms
    )
    opened = client.change(client.incidents.OpenIncident, request)
    sink.print_result(as_document(opened), _format_summary(opened))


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
    """Update an open incident or add a note to it."""
    request = client.incidents_pb.UpdateIncidentRequest(
        id=incident, note=note, status=status, severity=severity, owner=owner, alerts=alerts
    )
    updated = client.change(client.incidents.UpdateIncident, request)
    sink.print_result(as_document(updated), _format_summary(updated))


@app.command(epilog='Example: dwctl incident close i7 --cause "the key was in a public repository"')
def close(
    client: Client,
    sink: Output,
    incident: IncidentArgument,
    cause: Annotated[str, typer.Option(help="The root cause.")],
    note: NoteOption = "",
) -> None:
    """Close an incident and record its cause. A closed incident cannot be changed."""
    request = client.incidents_pb.CloseIncidentRequest(id=incident, cause=cause, note=note)
    closed = client.change(client.incidents.CloseIncident, request)
    sink.print_result(as_document(closed), _format_summary(closed))


@app.command("list", epilog="Example: dwctl incident list --all")
def list_(
    client: Client,
    sink: Output,
    everything: Annotated[bool, typer.Option("--all", help="Include closed incidents.")] = False,
) -> None:
    """List incidents that are not closed, newest first."""
    reply = client.ask(client.incidents.ListIncidents, client.incidents_pb.ListIncidentsRequest(all=everything))
    columns = ("incident", "status", "severity", Column(name="began", rank=1), Column(name="owner", rank=2), "title")
    rows = (
        (
            incident.id,
            incident.status,
            incident.severity,
            format_utc(incident.began_unix_ms),
            incident.owner,
            incident.title,
        )
        for incident in reply.incidents
    )
    sink.table(table("incidents", columns, rows), as_document(reply))
    if reply.more:
        raise cut_list_error("incidents", "view an older one by its ID, as in `dwctl incident show i1`")


@app.command(epilog="Example: dwctl incident show i7")
def show(client: Client, sink: Output, incident: IncidentArgument) -> None:
    """Show an incident with its timeline of notes and events."""
    reply = client.ask(client.incidents.GetIncident, client.incidents_pb.GetIncidentRequest(id=incident))
    info = reply.incident
    facts = {
        "began": format_utc(info.began_unix_ms),
        "owner": info.owner,
        "about": ", ".join(reply.about),
        "cause": info.cause,
    }
    lines = [_format_summary(info), *(f"{name}: {value}" for name, value in facts.items() if value)]
    rows = ((format_utc(line.unix_ms), line.event or "note", line.by or "-", line.text) for line in reply.timeline)
    columns = ("time", "source", Column(name="by", rank=1), "what")
    sink.page(lines, [table("timeline", columns, rows)], as_document(reply))
    if reply.more_events:
        sink.note("the timeline is truncated; see `dwctl events` for all events")


def _format_summary(incident: pb.IncidentInfo) -> str:
    return f"incident {incident.id} is {incident.status} ({incident.severity}): {incident.title}"
