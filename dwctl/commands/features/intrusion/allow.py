"""dwctl security allow: the callers and places that detectors leave alone."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.commands.features.intrusion.attacks import SECONDS_MAX, Target
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration

app = typer.Typer(no_args_is_help=True)


@app.command("list", epilog="Example: dwctl security allow list")
def list_(client: Client, sink: Output) -> None:
    """List the allow-list entries."""
    found = client.ask(client.monitor.ListAllowances, client.monitor_pb.ListAllowancesRequest())
    columns = ("target", "detectors", "ends", Column(name="author", rank=2), Column(name="comment", rank=1))
    rows = (
        (
            *(one.target, " ".join(one.detectors) or "all"),
            *(when(one.until_unix_ms) if one.until_unix_ms else "never", one.author, one.comment),
        )
        for one in found.allowances
    )
    sink.table(table("allow-list entries", columns, rows), as_document(found))


@app.command(epilog="Example: dwctl security allow add user/backup --detector listing_sweep --comment 'reads all'")
def add(
    client: Client,
    sink: Output,
    target: Target,
    comment: Annotated[str, typer.Option(help="Reason for the exemption.")],
    detector: Annotated[list[str] | None, typer.Option(help="Only this detector; repeatable.")] = None,
    duration: Annotated[str, typer.Option("--for", help="Duration, such as 2h; default: no expiry.")] = "",
) -> None:
    """Exempt a user, key or network from attack detection and lockouts."""
    seconds = min(parse_duration(duration), SECONDS_MAX) if duration else 0
    if duration and not seconds:
        raise InvalidArgument(
            "security.duration", "--for must be greater than zero", hint="omit --for to add an entry that never expires"
        )
    request = client.monitor_pb.AddAllowanceRequest(target=target, detectors=detector, seconds=seconds, comment=comment)
    made = client.change(client.monitor.AddAllowance, request)
    end = f" until {when(made.until_unix_ms)}" if made.until_unix_ms else ""
    by = ", ".join(made.detectors) or "all detectors"
    sink.value(as_document(made), f"{made.target} is exempt from {by}{end}")


@app.command(epilog="Example: dwctl security allow remove user/backup")
def remove(client: Client, sink: Output, target: Target) -> None:
    """Remove a user, key or network from the allow-list."""
    gone = client.change(client.monitor.RemoveAllowance, client.monitor_pb.RemoveAllowanceRequest(target=target))
    sink.value(as_document(gone), f"removed {gone.target} from the allow-list")
