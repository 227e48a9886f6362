"""dwctl failover leader, node and zone: failover inside a region."""

from __future__ import annotations

from typing import Annotated

import typer

from dwctl.jobs import DryRunFlag, ForceFlag, WaitFlag, run_job
from dwctl.session import ContextOption, JsonFlag, YesFlag, admin

app = typer.Typer()
ReasonOption = Annotated[str, typer.Option(help="Why, for the record.")]
ReturnFlag = Annotated[bool, typer.Option("--return", help="Take it back: it serves and leads again.")]
DrainOption = Annotated[str, typer.Option(help="How long load balancers get before clients are refused; default: 10s.")]


@app.command(epilog="Example: dwctl failover leader 3 --to n2; dwctl failover leader --all-of n1")
def leader(
    group: Annotated[str, typer.Argument(help="The group: its number, or control.")] = "",
    all_of: Annotated[str, typer.Option(metavar="NODE", help="Every group that this node leads.")] = "",
    to: Annotated[str, typer.Option(metavar="NODE", help="The new leader; else the voter that leads fewest.")] = "",
    reason: ReasonOption = "",
    dry_run: DryRunFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Give a group another leader, or all groups that a node leads, and measure the interruption."""
    arguments = given(group=group, node=all_of, to=to, reason=reason)
    with admin(context) as client:
        run_job(client, "failover.leader", arguments, dry_run=dry_run, yes=yes, wait=wait, as_json=as_json)


@app.command(epilog="Example: dwctl failover node n2 --dry-run; dwctl failover node n2 --return")
def node(
    node: Annotated[str, typer.Argument(help="Its name or id.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
    dry_run: DryRunFlag = False,
    force: ForceFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Make a node ready to be switched off: it hands over what it leads and stops serving clients. No data moves."""
    arguments = given(node=node, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    with admin(context) as client:
        run_job(client, "failover.node", arguments, dry_run=dry_run, yes=yes, wait=wait, force=force, as_json=as_json)


@app.command(epilog="Example: dwctl failover zone z1 --dry-run; dwctl failover zone z1 --return")
def zone(
    zone: Annotated[str, typer.Argument(help="Its name, as in `dwctl topology tree`.")],
    returning: ReturnFlag = False,
    drain: DrainOption = "",
    reason: ReasonOption = "",
    dry_run: DryRunFlag = False,
    force: ForceFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Make a zone ready to be switched off, once it is proven that the other zones can carry on without it."""
    arguments = given(zone=zone, drain=drain, reason=reason) | ({"return": "yes"} if returning else {})
    with admin(context) as client:
        run_job(client, "failover.zone", arguments, dry_run=dry_run, yes=yes, wait=wait, force=force, as_json=as_json)


def given(**arguments: str) -> dict[str, str]:
    """Returns the arguments of a job without those that were left empty."""
    return {name: value for name, value in arguments.items() if value}
