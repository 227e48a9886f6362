"""dwctl alert silence: manages silences and maintenance windows, which mute alert notifications for a time."""

from typing import Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.instants import explain_parsed_time, parse_time
from dwd.base.quantities import parse_duration
from dwd.base.units import counted, format_instant

app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl alert silence list")
def list_(client: Client, sink: Output) -> None:
    """List unexpired silences, and nodes in maintenance."""
    reply = client.ask(client.alerts.ListSilences, client.alerts_pb.ListSilencesRequest())
    columns = (
        "silence",
        "matchers",
        Column(name="kind", rank=3),
        Column(name="starts", rank=4),
        "ends",
        Column(name="alerts", rank=2, is_number=True),
        Column(name="author", rank=1),
        Column(name="comment", rank=2),
    )
    rows = (
        (
            *(entry.id or "-", " ".join(entry.matchers) or "all", "maintenance" if entry.maintenance else "silence"),
            *(
                format_utc(entry.starts_unix_ms),
                format_utc(entry.ends_unix_ms),
                str(entry.alerts),
                entry.author,
                entry.comment,
            ),
        )
        for entry in reply.silences
    )
    sink.table(table("silences", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl alert silence add node=n3 --for 2h --comment 'new disks'")
def add(
    client: Client,
    sink: Output,
    duration: Annotated[str, typer.Option("--for", help="Duration of the silence, such as 30m or 2d.")],
    matchers: Annotated[
        list[str] | None, typer.Argument(help="Mute alerts that match all of these, such as rule=NodeDown node=n3.")
    ] = None,
    start: Annotated[str, typer.Option("--from", help="Start time, such as 2026-03-01T22:00Z; default: now.")] = "",
    comment: Annotated[str, typer.Option(help="Reason for the silence.")] = "",
    maintenance: Annotated[
        bool,
        typer.Option("--maintenance", help="Mark this as planned maintenance. Without matchers, it mutes every alert."),
    ] = False,
) -> None:
    """Mute notifications for matching alerts for a period.

    The alerts are still listed, and are sent if they are still firing when the silence expires.
    """
    seconds = min(parse_duration(duration), 1 << 31)
    starts = parse_time(start, now_unix_ms(), ahead=True, code="silence.start") if start else 0
    if note := explain_parsed_time("--from", start, format_instant(starts)):
        sink.for_prompt().note(note)
    request = client.alerts_pb.AddSilenceRequest(
        matchers=matchers, seconds=seconds, starts_unix_ms=starts, comment=comment, maintenance=maintenance
    )
    added = client.change(client.alerts.AddSilence, request)
    span = f"from {format_utc(added.starts_unix_ms)} until {format_utc(added.ends_unix_ms)}"
    sink.print_result(
        as_document(added), f"silence {added.id} applies {span}; it matches {counted(added.alerts, 'open alert')}"
    )


@app.command(epilog="Example: dwctl alert silence end s3")
def end(client: Client, sink: Output, silence: Annotated[str, typer.Argument(help="A silence ID such as s3.")]) -> None:
    """Expire a silence now. The alerts that it muted are sent."""
    ended = client.change(client.alerts.EndSilence, client.alerts_pb.EndSilenceRequest(id=silence))
    sink.print_result(as_document(ended), f"silence {ended.id} has expired")
