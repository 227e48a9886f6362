"""dwctl node maintenance: announces planned node downtime to the cluster."""

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import format_utc
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration

app = typer.Typer(
    name="maintenance", help="Manage maintenance mode for planned node downtime: on, off.", no_args_is_help=True
)
NodesArgument = Annotated[list[str] | None, typer.Argument(metavar="NODE...", help="Node names or IDs.")]
ZoneOption = Annotated[str, typer.Option(help="All nodes in this zone.")]
SECONDS_MAX = 2**32 - 1
"""The longest duration that fits the 32-bit `seconds` field of the request.

A longer duration is capped at this value. The cluster has a lower limit, so it then rejects the request with its own
error.
"""


@app.command(epilog="Example: dwctl node maintenance on n2 --for 30m; dwctl node maintenance on --zone z1 --for 2h")
def on(
    client: Client,
    sink: Output,
    node: NodesArgument = None,
    duration: Annotated[str, typer.Option("--for", help="Duration from now, at most 7d.")] = "30m",
    zone: ZoneOption = "",
    reason: Annotated[str, typer.Option(help="Reason for the maintenance.")] = "",
) -> None:
    """Put nodes in maintenance mode.

    This suspends rebuilds and autopilot for them until it expires. The nodes keep serving while they are up.
    """
    seconds = min(parse_duration(duration), SECONDS_MAX)
    if not seconds:
        raise InvalidArgument(
            "node.maintenance_time", "--for must be greater than zero", hint="pass a duration such as --for 30m"
        )
    request = client.topology_pb.SetMaintenanceRequest(nodes=node, zone=zone, seconds=seconds, reason=reason)
    reply = client.change(client.topology.SetMaintenance, request)
    sink.print_result(
        as_document(reply), f"in maintenance until {format_utc(reply.until_unix_ms)}: {', '.join(reply.nodes)}"
    )
    target = f"zone {zone}" if zone else f"node {reply.nodes[0]}"
    sink.note(f"next, before shutting down: dwctl failover {target}")


@app.command(epilog="Example: dwctl node maintenance off n2")
def off(client: Client, sink: Output, node: NodesArgument = None, zone: ZoneOption = "") -> None:
    """End maintenance mode now. Data on nodes that are still down is rebuilt elsewhere."""
    request = client.topology_pb.SetMaintenanceRequest(nodes=node, zone=zone)
    reply = client.change(client.topology.SetMaintenance, request)
    sink.print_result(as_document(reply), f"not in maintenance: {', '.join(reply.nodes)}")
