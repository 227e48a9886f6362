"""dwctl node maintenance: tells the cluster that nodes will be away for a while."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import when
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_duration

app = typer.Typer(name="maintenance", help="Nodes that will be away for a while: on, off.", no_args_is_help=True)
NodesArgument = Annotated[list[str] | None, typer.Argument(metavar="NODE...", help="Their names or ids.")]
ZoneOption = Annotated[str, typer.Option(help="All nodes of this zone.")]
SECONDS_MAX = 2**32 - 1
"""What the request can carry. The cluster allows less, and says so."""


@app.command(epilog="Example: dwctl node maintenance on n2 --for 30m; dwctl node maintenance on --zone z1 --for 2h")
def on(
    client: Client,
    sink: Output,
    node: NodesArgument = None,
    duration: Annotated[str, typer.Option("--for", help="How long from now, at most 7d.")] = "30m",
    zone: ZoneOption = "",
    reason: Annotated[str, typer.Option(help="Why, for the record.")] = "",
) -> None:
    """Stop rebuilds and autopilot for nodes until the time is over. They serve on for as long as they run."""
    seconds = min(parse_duration(duration), SECONDS_MAX)
    if not seconds:
        raise InvalidArgument("node.maintenance_time", "a maintenance takes some time", hint="say --for 30m")
    request = client.topology_pb.SetMaintenanceRequest(nodes=node, zone=zone, seconds=seconds, reason=reason)
    found = client.change(client.topology.SetMaintenance, request)
    sink.value(as_document(found), f"in maintenance until {when(found.until_unix_ms)}: {', '.join(found.nodes)}")
    following = f"zone {zone}" if zone else f"node {found.nodes[0]}"
    sink.note(f"next, before switching off: dwctl failover {following}")


@app.command(epilog="Example: dwctl node maintenance off n2")
def off(client: Client, sink: Output, node: NodesArgument = None, zone: ZoneOption = "") -> None:
    """End the maintenance now. What a node holds that is still down is rebuilt elsewhere."""
    request = client.topology_pb.SetMaintenanceRequest(nodes=node, zone=zone)
    found = client.change(client.topology.SetMaintenance, request)
    sink.value(as_document(found), f"not in maintenance: {', '.join(found.nodes)}")
