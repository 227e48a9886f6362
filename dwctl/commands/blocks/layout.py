"""dwctl layout: shows, plans and applies the placement of data on devices."""

import re
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.shortcuts import set_settings
from dwctl.output import Output, confirm, print_line
from dwctl.session import Client, YesFlag, as_document
from dwctl.views import layout_page
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.numbers import parse_number
lazy from dwd.pb.admin.v1 import layout_pb2

app = typer.Typer(no_args_is_help=True)
PLAN_SECONDS = 300.0
"""The timeout for planning or applying a layout. Planning for 1,000 nodes with ten devices each takes minutes."""
HASH_CHARACTERS_MIN = 8
_ADDED = re.compile(
    r"(?P<name>[^@:/]+)(@(?P<zone>[^:/]*)(/(?P<rack>[^:]*))?)?(:(?P<weight>[0-9]+)(x(?P<devices>[0-9]+))?)?"
)

ForceFlag = Annotated[
    bool, typer.Option("--force", help="Proceed even if the layout tolerates fewer failures than the profiles require.")
]


@app.command(epilog="Example: dwctl layout show --profile rs-6-3")
def show(
    client: Client,
    sink: Output,
    profile: Annotated[str, typer.Option(help="Count slots using the fragments of this profile.")] = "",
) -> None:
    """Show each device's target share of the data, and the layouts still in use."""
    request = client.layout_pb.ShowLayoutRequest(profile=profile)
    view = client.ask(client.layouts.ShowLayout, request)
    for line in layout_page.summary_lines(view):
        sink.note(line)
    sink.table(layout_page.devices_table(view, tree=sink.on_terminal), as_document(view))
    if not sink.as_json and len(view.epochs) > 1:
        print_line("")
        sink.table(layout_page.epochs_table(view), {})


@app.command(epilog="Example: dwctl layout plan --add-node n7@zone-b:1000")
def plan(
    client: Client,
    sink: Output,
    add_node: Annotated[
        list[str] | None,
        typer.Option(help="Simulate adding a node: NAME, with optional @ZONE/RACK and :WEIGHTxDEVICES; repeatable."),
    ] = None,
    remove_node: Annotated[list[str] | None, typer.Option(help="Simulate removing this node (name or ID).")] = None,
    remove_device: Annotated[list[str] | None, typer.Option(help="Simulate removing this device.")] = None,
    weight: Annotated[list[str] | None, typer.Option(help="Simulate a new device weight: DEVICE=WEIGHT.")] = None,
) -> None:
    """Show the data movement and risk of a new layout.

    A plan for the current members is staged for `apply`. A simulation is only shown.
    """
    pb = client.layout_pb
    request = pb.PlanLayoutRequest(
        add_nodes=[_parse_added_node(client, text) for text in add_node or ()],
        remove_nodes=remove_node or (),
        remove_devices=remove_device or (),
        weights=[_parse_weight(client, text) for text in weight or ()],
    )
    planned = client.change(client.layouts.PlanLayout, request, seconds=PLAN_SECONDS)
    _print_plan(planned, sink)


@app.command(epilog="Example: dwctl layout apply --plan 5f0c1d2e3b4a5968")
def apply(
    client: Client,
    sink: Output,
    plan: Annotated[str | None, typer.Option(help="Hash of the plan to apply; default: the staged plan.")] = None,
    force: ForceFlag = False,
    yes: YesFlag = False,
) -> None:
    """Apply the staged layout. Fails if it differs from the plan that was shown, or if it reduces fault tolerance."""
    digest = _resolve_staged_hash(client, plan or "")
    confirm("Apply the staged layout?", yes=yes)
    _apply(client, digest, sink, force=force)


@app.command(epilog="Example: dwctl layout revert 4")
def revert(
    client: Client,
    sink: Output,
    epoch: Annotated[
        int, typer.Argument(min=0, max=2**63 - 1, help="Epoch of the layout to revert to; 0 means the previous layout.")
    ] = 0,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show the plan without staging it.")] = False,
    force: ForceFlag = False,
    yes: YesFlag = False,
) -> None:
    """Revert to an earlier layout, under a new epoch. Fails if any of its devices no longer exist."""
    request = client.layout_pb.PlanLayoutRequest(revert=True, revert_epoch=epoch, dry_run=dry_run)
    planned = (client.ask if dry_run else client.change)(client.layouts.PlanLayout, request, seconds=PLAN_SECONDS)
    if dry_run or not planned.changes:
        _print_plan(planned, sink)
        return
    if not sink.as_json:
        _print_plan(planned, sink)
    confirm("Apply this layout?", yes=yes)
    _apply(client, planned.hash, sink, force=force)


@app.command(epilog="Example: dwctl layout drop")
def drop(client: Client, sink: Output) -> None:
    """Discard the staged layout."""
    reply = client.change(client.layouts.DropStagedLayout, client.layout_pb.DropStagedLayoutRequest())
    sink.print_result(as_document(reply), "discarded the staged layout" if reply.existed else "no layout is staged")


@app.command(epilog="Example: dwctl layout auto off")
def auto(
    client: Client,
    sink: Output,
    switch: Annotated[
        str, typer.Argument(metavar="on|off", help="Whether to apply new layouts when membership changes.")
    ],
) -> None:
    """Turn automatic layout changes on or off. When off, new layouts stay staged until an operator applies them.

    Same as `dwctl settings set layout.automatic`.
    """
    if switch not in {"on", "off"}:
        raise InvalidArgument("layout.bad_switch", f"expected on or off, got {switch[:20]!r}")
    set_settings(client, sink, {"layout.automatic": None if switch == "on" else "off"})
    reply = client.layout_pb.SetLayoutAutomaticReply(automatic=switch == "on")
    text = (
        "new layouts are applied automatically"
        if reply.automatic
        else "new layouts stay staged until you run `dwctl layout apply`"
    )
    sink.print_result(as_document(reply), text)


def _resolve_staged_hash(client: Client, wanted: str) -> str:
    """Returns the staged plan's full hash. Raises Conflict unless `wanted` is a prefix of it."""
    view = client.ask(client.layouts.ShowLayout, client.layout_pb.ShowLayoutRequest())
    if not wanted:
        return view.staged.hash
    if len(wanted) < HASH_CHARACTERS_MIN:
        raise InvalidArgument("layout.bad_hash", f"the plan hash must have at least {HASH_CHARACTERS_MIN} characters")
    if not view.staged.hash.startswith(wanted.lower()):
        now = f"plan {view.staged.hash} is staged" if view.staged.hash else "no plan is staged"
        message = f"the staged layout has changed since it was shown: {now}"
        raise Conflict("layout.changed", message, hint="run `dwctl layout plan` again")
    return view.staged.hash


def _apply(client: Client, digest: str, sink: Output, *, force: bool) -> None:
    request = client.layout_pb.ApplyLayoutRequest(hash=digest, force=force)
    applied = client.change(client.layouts.ApplyLayout, request, seconds=PLAN_SECONDS)
    sink.print_result(
        as_document(applied),
        f"applied layout {applied.epoch}; data is moving in the background, see `dwctl layout show`",
    )


def _print_plan(planned: layout_pb2.LayoutPlan, sink: Output) -> None:
    if sink.as_json:
        sink.print_result(as_document(planned), "")
        return
    for line in layout_page.format_plan_summary(planned):
        sink.note(line)
    if planned.changes:
        sink.table(layout_page.movements_table(planned), {})
        print_line("")
        sink.table(layout_page.loss_tolerance_table(planned), {})
    for line in layout_page.format_plan_notes(planned):
        sink.note(line)


def _parse_added_node(client: Client, text: str) -> layout_pb2.AddedNode:
    match = _ADDED.fullmatch(text)
    if match is None:
        raise InvalidArgument(
            "layout.bad_node",
            f"invalid node specification: {text[:60]!r}",
            hint="NAME[@ZONE[/RACK]][:WEIGHT[xDEVICES]]",
        )
    parts = match.groupdict(default="")
    node: layout_pb2.AddedNode = client.layout_pb.AddedNode(
        name=parts["name"],
        zone=parts["zone"],
        rack=parts["rack"],
        weight=parse_number(parts["weight"]) or 0,
        devices=parse_number(parts["devices"]) or 0,
    )
    return node


def _parse_weight(client: Client, text: str) -> layout_pb2.DeviceWeight:
    device, _, weight = text.partition("=")
    number = parse_number(weight)
    if not device or number is None:
        raise InvalidArgument("layout.bad_weight", f"expected DEVICE=WEIGHT, got {text[:60]!r}")
    message: layout_pb2.DeviceWeight = client.layout_pb.DeviceWeight(device=device, weight=number)
    return message
