"""dwctl security allow: exempts users, keys and networks from attack detection."""

from typing import Annotated

import typer

from dwctl.commands.features.intrusion.attacks import SECONDS_MAX, Target
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration

app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl security allow list")
def list_(client: Client, sink: Output) -> None:
    """List the allow-list entries."""
    reply = client.ask(client.monitor.ListAllowances, client.monitor_pb.ListAllowancesRequest())
    columns = ("target", "detectors", "ends", Column(name="author", rank=2), Column(name="comment", rank=1))
    rows = (
        (
            *(entry.target, " ".join(entry.detectors) or "all"),
            *(format_utc(entry.until_unix_ms) if entry.until_unix_ms else "never", entry.author, entry.comment),
        )
        for entry in reply.allowances
    )
    sink.table(table("allow-list entries", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl security allow add user/backup --detector listing_sweep --comment 'reads all'")
def add(
    client: Client,
    sink: Output,
    target: Target,
    comment: Annotated[str, typer.Option(help="Reason for the exemption.")],
    detector: Annotated[list[str] | None, typer.Option(help="Only this detector; repeatable.")] = None,
    duration: Annotated[str, typer.Option("--for", help="Duration, such as 2h; default: no expiry.")] = "",
) -> None:
    """Exempt a user, key or network from attack detection and lockouts. An entry keeps the options that you omit."""
    seconds = min(parse_duration(duration), SECONDS_MAX) if duration else 0
    if duration and not seconds:
        raise InvalidArgument(
            "security.duration", "--for must be greater than zero", hint="omit --for to add an entry that never expires"
        )
    request = client.monitor_pb.AddAllowanceRequest(target=target, detectors=detector, seconds=seconds, comment=comment)
    entry = client.change(client.monitor.AddAllowance, request)
    end = f" until {format_utc(entry.until_unix_ms)}" if entry.until_unix_ms else ""
    detectors = ", ".join(entry.detectors) or "all detectors"
    sink.print_result(as_document(entry), f"{entry.target} is exempt from {detectors}{end}")


@app.command(epilog="Example: dwctl security allow remove user/backup")
def remove(client: Client, sink: Output, target: Target) -> None:
    """Remove a user, key or network from the allow-list."""
    removed = client.change(client.monitor.RemoveAllowance, client.monitor_pb.RemoveAllowanceRequest(target=target))
    sink.print_result(as_document(removed), f"removed {removed.target} from the allow-list")
