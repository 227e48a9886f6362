"""dwctl failover leader, node and zone: moves Raft leadership and client traffic to other nodes of the same region."""

from typing import Annotated

import typer

from dwctl.jobs import ForcibleJobFlags, JobFlags, drop_empty, run_job
from dwctl.output import Output
from dwctl.session import Client

app = typer.Typer()
ReasonOption = Annotated[str, typer.Option(help="Reason to record in the history.")]
ReturnFlag = Annotated[bool, typer.Option("--return", help="Fail back: resume serving clients and leading groups.")]
DrainOption = Annotated[
    str, typer.Option(help="Time for load balancers to drain before clients are rejected; default: 10s.")
]


@app.command(epilog="Example: dwctl failover leader 3 --to n2; dwctl failover leader --all-of n1")
def leader(
    client: Client,
    sink: Output,
    flags: JobFlags,
    group: Annotated[str, typer.Argument(help="Group number, or `control` for the control group.")] = "",
    all_of: Annotated[str, typer.Option(metavar="NODE", help="Fail over every group that this node leads.")] = "",
    to: Annotated[
        str, typer.Option(metavar="NODE", help="The new leader; default: the voter that leads the fewest groups.")
    ] = "",
    reason: ReasonOption = "",
) -> None:
    """Move leadership of one group, or of all groups that a node leads. Reports how long service was interrupted."""
    arguments = drop_empty(group=group, node=all_of, to=to, reason=reason)
    run_job(client, sink, "failover.leader", arguments, flags)


@app.command(epilog="Example: dwctl failover node n2 --dry-run; dwctl failover node n2 --return")
def node(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    node: Annotated[str, typer.Argument(help="Node name or ID.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
) -> None:
    """Prepare a node for shutdown. It transfers leadership and stops serving clients. No data is moved."""
    arguments = drop_empty(node=node, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    run_job(client, sink, "failover.node", arguments, flags)


@app.command(epilog="Example: dwctl failover zone z1 --dry-run; dwctl failover zone z1 --return")
def zone(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    zone: Annotated[str, typer.Argument(help="Zone name from `dwctl topology tree`.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
) -> None:
    """Prepare a zone for shutdown. First verifies that the other zones can run without it."""
    arguments = drop_empty(zone=zone, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    run_job(client, sink, "failover.zone", arguments, flags)
