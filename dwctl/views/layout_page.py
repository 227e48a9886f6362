"""Renders the layout, which is the table that assigns data blocks to devices, and the plans that change it."""

from collections.abc import Iterable, Iterator
from itertools import groupby

from dwctl.tables import Column, Table, format_utc, table
from dwd.base.units import counted, format_bytes, format_time_left
lazy from dwd.pb.admin.v1 import layout_pb2

LEVELS = ("zones", "racks", "nodes", "devices")
_STEP = "· "


def summary_lines(view: layout_pb2.LayoutView) -> Iterator[str]:
    """Yields summary lines for the current layout, for older ones that are not retired, and for a staged one.

    An older layout is retired once no block uses it. A staged layout has been planned, but not applied yet.
    """
    if not view.epoch:
        yield "no layout yet: no device has been added"
        return
    yield (
        f"layout {view.epoch}: {view.partitions} partitions, lists of {counted(view.width, 'device')}, "
        f"{format_bytes(view.bytes)}; slots of {view.profile} ({view.fragments} fragments)"
    )
    if view.automatic:
        yield "updated automatically when members change (disable with `dwctl layout auto off`)"
    else:
        yield "updated only when an operator applies a layout (automate with `dwctl layout auto on`)"
    for epoch in view.epochs[1:]:
        if not epoch.retired:
            yield f"layout {epoch.epoch} {_describe_epoch_usage(epoch)}"
    if view.HasField("staged"):
        yield f"staged: layout {view.staged.epoch}, plan {view.staged.hash[:16]} (`dwctl layout apply`)"


def devices_table(view: layout_pb2.LayoutView, *, tree: bool) -> Table:
    """Builds a table with a row for each device.

    With `tree`, the devices are nested under rows with the totals of their zone, rack and node. Zone and rack rows are
    omitted if no device has a zone or rack. A node with one device gets a single row.
    """
    columns = (
        *((Column(name="where"),) if tree else ("zone", "rack", "node")),
        Column(name="device", is_id=True),
        Column(name="weight", rank=2, is_number=True),
        Column(name="share", is_number=True),
        Column(name="wanted", rank=3, is_number=True),
        Column(name="slots", rank=1, is_number=True),
        Column(name="off", is_number=True),
        Column(name="state", is_state=True),
    )
    rows = (
        list(_build_tree_rows(view))
        if tree
        else [(d.zone, d.rack, d.node_name, *_format_totals([d], d.device)) for d in view.devices]
    )
    return table("devices", columns, rows)


def epochs_table(view: layout_pb2.LayoutView) -> Table:
    columns = (
        Column(name="epoch", is_number=True),
        "applied",
        Column(name="devices", is_number=True),
        Column(name="blocks", is_number=True),
        Column(name="state", is_state=True),
    )
    rows = [
        (str(e.epoch), format_utc(e.applied_unix_ms), str(e.devices), str(e.blocks), _classify_epoch(view, e))
        for e in view.epochs
    ]
    return table("layouts", columns, rows)


def format_plan_summary(plan: layout_pb2.LayoutPlan) -> Iterator[str]:
    if not plan.changes:
        yield f"layout {plan.from_epoch} matches the current members: nothing to change"
        return
    kind = "what-if" if plan.what_if else "plan"
    yield f"{kind}: layout {plan.epoch}" + (f" after {plan.from_epoch}" if plan.from_epoch else ", the first")
    share = 100 * plan.moved_bytes / plan.stored_bytes if plan.stored_bytes else 0.0
    yield (
        f"moves {format_bytes(plan.moved_bytes)} of {format_bytes(plan.stored_bytes)} ({share:.1f} %), "
        f"{plan.moved_slots} slots; the minimum is {format_bytes(plan.least_bytes)}"
    )
    if plan.estimated_seconds:
        yield f"this takes about {format_time_left(plan.estimated_seconds)}, or longer beside busy clients"


def format_plan_notes(plan: layout_pb2.LayoutPlan) -> Iterator[str]:
    for text in plan.warnings:
        yield f"note: {text}"
    for text in plan.refusals:
        yield f"refused without --force: {text}"
    if plan.hash and not plan.applied:
        yield f"staged as {plan.hash[:16]}: `dwctl layout apply --plan {plan.hash[:16]}`"


def movements_table(plan: layout_pb2.LayoutPlan) -> Table:
    columns = (
        "node",
        Column(name="device", is_id=True),
        Column(name="zone", rank=3),
        Column(name="weight", rank=2, is_number=True),
        Column(name="slots", rank=1, is_number=True),
        Column(name="in", is_number=True),
        Column(name="out", is_number=True),
    )
    rows = [
        (
            d.node_name or d.node[:8],
            d.device,
            d.zone,
            _format_change(d.weight_before, d.weight_after),
            _format_change(d.slots_before, d.slots_after),
            format_bytes(d.bytes_in),
            format_bytes(d.bytes_out),
        )
        for d in sorted(plan.devices, key=lambda d: (d.zone, d.node_name, d.device))
    ]
    return table("devices", columns, rows)


def loss_tolerance_table(plan: layout_pb2.LayoutPlan) -> Table:
    """Builds a table of how many failures are tolerated before, during and after a layout change.

    The table has a row for each redundancy profile (replication or erasure-coding setting) and each kind of failure
    domain.
    """
    columns = (
        "profile",
        Column(name="promised", is_number=True),
        "losses of",
        Column(name="before", is_number=True),
        Column(name="during", is_number=True),
        Column(name="after", is_number=True),
    )
    rows = []
    for survival in plan.survivals:
        for level in LEVELS:
            if level == "racks" and _has_same_rack_and_zone_tolerance(survival):
                continue
            first = not survival.HasField("before")
            times = (
                "-" if first else str(getattr(survival.before, level)),
                "-" if first else str(getattr(survival.during, level)),
            )
            rows.append((survival.profile, str(survival.promised), level, *times, str(getattr(survival.after, level))))
    return table("profiles", columns, rows)


def _build_tree_rows(view: layout_pb2.LayoutView) -> Iterator[tuple[str, ...]]:
    has_zones, has_racks = any(d.zone for d in view.devices), any(d.rack for d in view.devices)
    for zone, in_zone in groupby(view.devices, key=lambda d: d.zone):
        below, members = "", list(in_zone)
        if has_zones:
            yield (f"zone {zone or '-'}", *_format_totals(members))
            below = _STEP
        for rack, in_rack in groupby(members, key=lambda d: d.rack):
            inside, rack_devices = below, list(in_rack)
            if has_racks:
                yield (f"{below}rack {rack or '-'}", *_format_totals(rack_devices))
                inside += _STEP
            yield from _build_node_rows(rack_devices, inside)


def _build_node_rows(devices: Iterable[layout_pb2.LayoutDeviceView], indent: str) -> Iterator[tuple[str, ...]]:
    for _, group in groupby(devices, key=lambda d: d.node):
        members = list(group)
        name = members[0].node_name or members[0].node[:8]
        if len(members) == 1:
            yield (indent + name, *_format_totals(members, members[0].device))
            continue
        yield (indent + name, *_format_totals(members))
        for device in members:
            yield (indent + _STEP, *_format_totals([device], device.device))


def _format_totals(devices: list[layout_pb2.LayoutDeviceView], device: str = "") -> tuple[str, ...]:
    share, wanted = sum(d.share_percent for d in devices), sum(d.wanted_percent for d in devices)
    off = f"{100 * (share / wanted - 1):+.1f} %" if wanted else "-"
    state = devices[0].state if device else ""
    weight, slots = sum(d.weight for d in devices), sum(d.slots for d in devices)
    return device, str(weight), f"{share:.2f} %", f"{wanted:.2f} %", str(slots), off, state


def _describe_epoch_usage(epoch: layout_pb2.LayoutEpochView) -> str:
    """Returns what keeps an older layout from being retired."""
    if epoch.blocks:
        return f"is still used by {'' if epoch.counted else 'at least '}{counted(epoch.blocks, 'block')}"
    return "will be retired soon: no block uses it" if epoch.counted else "may be in use: some shards did not respond"


def _classify_epoch(view: layout_pb2.LayoutView, epoch: layout_pb2.LayoutEpochView) -> str:
    if epoch.epoch == view.epoch:
        return "active"
    if epoch.retired:
        return "retired"
    return "unused" if epoch.counted and not epoch.blocks else "in use"


def _format_change(before: int, after: int) -> str:
    return str(after) if before == after else f"{before} -> {after}"


def _has_same_rack_and_zone_tolerance(survival: layout_pb2.LayoutSurvival) -> bool:
    """Returns whether the same number of racks and of zones may fail, which makes a row for racks redundant."""
    return all(losses.racks == losses.zones for losses in (survival.before, survival.during, survival.after))
