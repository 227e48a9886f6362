"""dwctl failover leader, node and zone: failover inside a region."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.jobs import ForcibleJobFlags, JobFlags, given, run_job
from dwctl.output import Output
from dwctl.session import Client

app = typer.Typer()
ReasonOption = Annotated[str, typer.Option(help="Why, for the record.")]
ReturnFlag = Annotated[bool, typer.Option("--return", help="Take it back: it serves and leads again.")]
DrainOption = Annotated[str, typer.Option(help="How long load balancers get before clients are refused; default: 10s.")]


@app.command(epilog="Example: dwctl failover leader 3 --to n2; dwctl failover leader --all-of n1")
def leader(
    client: Client,
    sink: Output,
    flags: JobFlags,
    group: Annotated[str, typer.Argument(help="The group: its number, or control.")] = "",
    all_of: Annotated[str, typer.Option(metavar="NODE", help="Every group that this node leads.")] = "",
    to: Annotated[str, typer.Option(metavar="NODE", help="The new leader; else the voter that leads fewest.")] = "",
    reason: ReasonOption = "",
) -> None:
    """Give a group another leader, or all groups that a node leads, and measure the interruption."""
    arguments = given(group=group, node=all_of, to=to, reason=reason)
    run_job(client, sink, "failover.leader", arguments, flags)


@app.command(epilog="Example: dwctl failover node n2 --dry-run; dwctl failover node n2 --return")
def node(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    node: Annotated[str, typer.Argument(help="Its name or id.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
) -> None:
    """Make a node ready to be switched off: it hands over what it leads and stops serving clients. No data moves."""
    arguments = given(node=node, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    run_job(client, sink, "failover.node", arguments, flags)


@app.command(epilog="Example: dwctl failover zone z1 --dry-run; dwctl failover zone z1 --return")
def zone(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    zone: Annotated[str, typer.Argument(help="Its name, as in `dwctl topology tree`.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
) -> None:
    """Make a zone ready to be switched off, once it is proven that the other zones can carry on without it."""
    arguments = given(zone=zone, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    run_job(client, sink, "failover.zone", arguments, flags)
