"""Predicts the effects of a node leaving: where its Raft voters and data go, and whether that is safe.

A departure is refused if it would:
* break a bucket's survival goal, or need more space than is free;
* lower the promised tolerance of node, device or voter failures;
* leave the cluster unable to survive a zone failure that it survives now.

`--force` overrides these refusals. It does not override a problem that would block the job forever, such as a Raft
member that an operator has pinned to the node.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId, hex_id
from dwd.base.units import counted, format_bytes
from dwd.blocks.healing.core.repair_time import (
    describe_move_time,
    estimate_move_seconds,
)
from dwd.blocks.placement.core import risk
from dwd.blocks.placement.core.layout import Layout, LayoutDevice
from dwd.blocks.placement.core.movement import Movement, Survival
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.policies import describe_conversions, predict_drain_conversions
from dwd.blocks.placement.topology import DeviceHealth, layout_devices
from dwd.cluster.decommission.core import quorum
from dwd.cluster.decommission.core.facts import Facts, group_label
from dwd.cluster.decommission.core.goals import describe_broken_goals
from dwd.cluster.decommission.core.hardware import describe_hardware, list_unreadable_devices
from dwd.cluster.decommission.core.quorum import GroupChange
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding

LISTED_MAX = 12
"""The most groups or devices that a plan lists by name. The rest are only counted."""

Forecast = Callable[[Facts, NodeId, Layout], str]
"""Describes what the cluster survives without a node, once its blocks follow a layout."""


@frozen
class Arrival:
    """The data that a remaining device will receive.

    `takes` is the size of that data in bytes. `free` is the device's current free space, or None if unknown.
    """

    device: DeviceId
    node: NodeId
    takes: int
    free: int | None

    @property
    def fits(self) -> bool:
        return self.free is None or self.takes <= self.free


@frozen
class Departure:
    """The predicted effects of a node leaving the cluster.

    `lines` is the plan that the operator confirms, and is stable between calls. `estimates` change as clients write.

    `refusals`, `shortages` and `blockers` are reasons to reject the departure. `--force` overrides the first two, but
    not `blockers`. `shortages` report missing space, with numbers that change between calls.
    """

    lines: tuple[str, ...]
    estimates: tuple[str, ...]
    warnings: tuple[str, ...]
    refusals: tuple[str, ...]
    shortages: tuple[str, ...]
    blockers: tuple[str, ...]
    arrivals: tuple[Arrival, ...]
    bytes: int


def plan_departure(
    facts: Facts,
    node: NodeRow,
    *,
    dead: bool = False,
    successor: NodeRow | None = None,
    forecast: Forecast | None = None,
) -> Departure:
    """Predicts the effects of removing `node`.

    If `dead`, the node's data is rebuilt from other nodes instead of moved. The node `successor` takes its place in the
    layout as far as possible. `forecast` adds an estimate of what the remaining cluster survives.
    """
    changes = quorum.predict_group_changes(facts, node.node)
    after = plan_layout_without(facts, node.node, successor)
    if after is not None:
        facts = replace(facts, loads=predict_drain_conversions(facts.loads, after))
    movement = Movement(facts.layout, after, facts.loads) if facts.layout is not None and after is not None else None
    survivals = movement.survivals if movement is not None else ()
    arrivals = _estimate_incoming_bytes(facts, movement, node.node) if movement is not None else ()
    before = _CurrentTolerance(facts, node.node, dead=dead)
    refusals = [
        *quorum.list_quorum_risks(facts, changes),
        *before.describe_reductions(survivals),
        *describe_broken_goals(facts, after, changes),
    ]
    if facts.held_blocks and after is None:
        refusals.append("no other device accepts data")
    duration = _describe_duration(facts, movement, node.node, dead=dead) if movement is not None else ()
    outlook = [forecast(facts, node.node, after)] if forecast and after else []
    return Departure(
        lines=tuple(_describe_plan(facts, node, changes, before, survivals, dead=dead, successor=successor)),
        estimates=(*_describe_estimates(facts, arrivals, dead=dead), *duration, *outlook),
        warnings=tuple(_list_warnings(facts, node, before, survivals, dead=dead, successor=successor)),
        refusals=tuple(refusals),
        shortages=tuple(_describe_shortages(facts, arrivals)),
        blockers=tuple(_list_departure_blockers(facts, node)),
        arrivals=arrivals,
        bytes=facts.held_bytes,
    )


def plan_layout_without(facts: Facts, node: NodeId, successor: NodeRow | None = None) -> Layout | None:
    """Plans the layout of the devices that remain without `node`. Returns None if none remain.

    Devices of the successor that are not yet in the layout take the places of the departing devices, so that no other
    data moves.
    """
    staying = [
        device for device in layout_devices([view for view in facts.devices if view.node != node]) if device.weight > 0
    ]
    if not staying:
        return None
    previous = facts.layout
    epoch = LayoutEpoch(1 if previous is None else previous.epoch + 1)
    if previous is None:
        return plan_layout(staying, epoch=epoch)
    if successor is not None:
        previous = _substitute_devices(previous, node, [device for device in staying if device.node == successor.node])
    widths = tuple(load.profile.fragments for load in facts.loads)
    return plan_layout(staying, epoch=epoch, previous=previous, partitions=previous.partitions, held_for=widths)


def _substitute_devices(layout: Layout, gone: NodeId, arriving: Iterable[LayoutDevice]) -> Layout:
    """Returns the old layout with the successor's devices replacing the departing ones, matched by weight."""
    present = {device.device for device in layout.devices}
    new_devices = sorted((d for d in arriving if d.device not in present), key=lambda d: (-d.weight, d.device))
    departing = sorted((d for d in layout.devices if d.node == gone), key=lambda d: (-d.weight, d.device))
    replacements = {old.device: new for old, new in zip(departing, new_devices, strict=False)}
    return replace(layout, devices=tuple(replacements.get(device.device, device) for device in layout.devices))


# -- refusals and warnings - ----------------------------------------------------------------------------------------


class _CurrentTolerance:
    """The current fault tolerance. Devices that are down do not count, so removing them does not lower it."""

    def __init__(self, facts: Facts, node: NodeId, *, dead: bool) -> None:
        placed = {device.device for device in facts.layout.devices} if facts.layout is not None else set()
        away = [
            view
            for view in facts.devices
            if view.device in placed and (view.health is not DeviceHealth.UP or (dead and view.node == node))
        ]
        down = {view.node for view in away}
        self.others_down = tuple(sorted(down - {node}))
        holders = {view.node for view in facts.devices if view.device in placed}
        # These are expected back, so unlike lost nodes they excuse no lower protection afterwards.
        self.failed_over = tuple(sorted((facts.list_failed_over() & holders) - down))
        self._dead = dead
        self.lost_nodes, self._lost_devices = len(down), len(away)

    def describe_reductions(self, survivals: Iterable[Survival]) -> Iterator[str]:
        """Yields a reason to refuse the departure wherever a redundancy profile would lose fault tolerance."""
        for survival in survivals:
            before = survival.before
            if before is None:
                continue
            name = survival.profile.name
            for level, now, after in (
                ("nodes", before.nodes - self.lost_nodes, survival.after.nodes),
                ("devices", before.devices - self._lost_devices, survival.after.devices),
            ):
                if after < min(now, survival.profile.parity):
                    yield (
                        f"{name}: the number of {level} that can be lost would drop from {now} to {after} "
                        f"(promised: {survival.profile.parity})"
                    )
                    break
            if self._dead and self.lost_nodes > before.nodes:
                yield f"{name}: some blocks may become unreadable without this node's devices"
            if before.zones > 0 and survival.after.zones == 0:
                yield f"{name}: would no longer survive the loss of a zone"


def _describe_shortages(facts: Facts, arrivals: Iterable[Arrival]) -> Iterator[str]:
    for arrival in arrivals:
        if not arrival.fits and arrival.free is not None:
            yield (
                f"device {hex_id(arrival.device)} of {facts.name_of(arrival.node)} has "
                f"{format_bytes(arrival.free)} free but would receive {format_bytes(arrival.takes)}"
            )


def _list_departure_blockers(facts: Facts, node: NodeRow) -> Iterator[str]:
    names = quorum.list_pinned_groups(facts, node.node)
    if names:
        yield (
            f"{node.name} is pinned as a member of {', '.join(names[:LISTED_MAX])}: run `dwctl raft member "
            "auto GROUP` to unpin the members"
        )
    others = [row for row in facts.topology.nodes if row.node != node.node and row.standing is NodeStanding.ACTIVE]
    if not others:
        yield f"{node.name} is the last active node"


def _list_warnings(
    facts: Facts,
    node: NodeRow,
    before: _CurrentTolerance,
    survivals: Iterable[Survival],
    *,
    dead: bool,
    successor: NodeRow | None,
) -> Iterator[str]:
    if node.liveness is Liveness.DOWN and not dead:
        yield (
            f"{node.name} is down, so its data will be rebuilt from other nodes; if it is permanently lost, "
            f"run `dwctl node remove {node.name}` or `dwctl node replace {node.name} NEW` instead"
        )
    for other_node in before.others_down:
        yield f"devices of {facts.name_of(other_node)} are down: their data does not count toward redundancy"
    for other_node in before.failed_over:
        yield f"{facts.name_of(other_node)} is failed over: its data does not count toward redundancy"
    for survival in survivals:
        if survival.during is not None and survival.at_worst is not None:
            yield from risk.describe_stall_risks(survival.profile.name, survival.during, survival.at_worst)
    if successor is not None and successor.domain != node.domain:
        yield (
            f"{successor.name} is in {_format_domain(successor)}, {node.name} in {_format_domain(node)}: "
            "data will be spread over different failure domains"
        )
    unknown = sum(
        1 for view in facts.devices if view.is_placeable and view.node != node.node and view.device not in facts.spaces
    )
    if unknown:
        yield f"{unknown} devices did not report their free space"


def _format_domain(row: NodeRow) -> str:
    zone = f"zone {row.domain.zone}" if row.domain.zone else "no zone"
    return f"{zone}, rack {row.domain.rack}" if row.domain.rack else zone


# -- text of the plan ----------------------------------------------------------------------------------------------


def _estimate_incoming_bytes(facts: Facts, movement: Movement, node: NodeId) -> tuple[Arrival, ...]:
    """Estimates how many bytes each remaining device receives.

    The old and new layouts give each device's share, assuming evenly spread blocks. The shares are scaled to the bytes
    that the metadata places on the departing node, so they add up to the amount reported as moving.
    """
    if any(load.converted for load in facts.loads):
        return tuple(_estimate_growth(facts, movement))
    bytes_out = sum(moved.bytes_out for moved in movement.devices if moved.node == node)
    arrivals, before, taken = list[Arrival](), 0, 0
    for moved in movement.devices:
        before += moved.bytes_in
        upto = before * facts.held_bytes // bytes_out if bytes_out else before
        if moved.bytes_in:
            free = facts.spaces[moved.device].free if moved.device in facts.spaces else None
            arrivals.append(Arrival(device=moved.device, node=moved.node, takes=upto - taken, free=free))
        taken = upto
    return tuple(arrivals)


def _estimate_growth(facts: Facts, movement: Movement) -> Iterator[Arrival]:
    """Yields the net growth of each device.

    This estimate is used when blocks must be converted to another redundancy profile, because a conversion replaces all
    of a block's fragments.
    """
    for moved in movement.devices:
        space = facts.spaces.get(moved.device)
        if space is not None and (growth := movement.bytes_after.get(moved.device, 0) - space.used) > 0:
            yield Arrival(device=moved.device, node=moved.node, takes=growth, free=space.free)


def _describe_plan(
    facts: Facts,
    node: NodeRow,
    changes: tuple[GroupChange, ...],
    before: _CurrentTolerance,
    survivals: Iterable[Survival],
    *,
    dead: bool,
    successor: NodeRow | None,
) -> Iterator[str]:
    devices = len([view for view in facts.devices_of(node.node) if view.health is not DeviceHealth.LOST])
    verb = "will be marked as lost" if dead else "will be drained"
    groups = counted(len(changes), "group", commas=True)
    yield f"{node.name} ({_format_domain(node)}) {verb}: {counted(devices, 'device', commas=True)}, member of {groups}"
    if successor is not None:
        yield f"{successor.name} ({_format_domain(successor)}) replaces it"
    voting = [change for change in changes if change.votes]
    for change in voting[:LISTED_MAX]:
        new_voters = ", ".join(facts.name_of(voter) for voter in change.takes_over)
        replacement = f"{new_voters} becomes a voter" if new_voters else "no replacement voter"
        after = quorum.format_voter_count(change.voters_after)
        yield f"{group_label(change.group)}: {replacement}; {after} after, {change.voters_before} now"
    if len(voting) > LISTED_MAX:
        yield f"and {len(voting) - LISTED_MAX} more groups"
    for survival in survivals:
        if survival.before is not None:
            now = max(0, survival.before.nodes - before.lost_nodes - len(before.failed_over))
            meanwhile = min(now, survival.after.nodes)
            yield (
                f"{survival.profile.name}: node failures tolerated: {now} now, {meanwhile} while data moves, "
                f"{survival.after.nodes} after"
            )


def _describe_duration(facts: Facts, movement: Movement, node: NodeId, *, dead: bool) -> tuple[str, ...]:
    unreadable = list_unreadable_devices(facts.devices) | {view.device for view in facts.devices_of(node) if dead}
    seconds = estimate_move_seconds(
        movement, facts.loads, describe_hardware(facts.topology, facts.spaces), dead=unreadable
    )
    return (describe_move_time(seconds),) if facts.held_blocks and seconds else ()


def _describe_estimates(facts: Facts, arrivals: tuple[Arrival, ...], *, dead: bool) -> Iterator[str]:
    verb = "will be rebuilt from other nodes" if dead else "will be moved"
    yield f"{format_bytes(facts.held_bytes)} in fragments of {counted(facts.held_blocks, 'block', commas=True)} {verb}"
    if any(not row.retired for row in facts.topology.layouts[:-1]):
        yield "blocks that are still moving from an earlier layout may tolerate less for now: see `dwctl status`"
    conversions = describe_conversions(facts.loads)
    yield from conversions
    extra_bytes = sum(arrival.takes for arrival in arrivals) - facts.held_bytes
    if extra_bytes > 0 and not conversions:
        yield f"another {format_bytes(extra_bytes)} will move between the remaining devices to match the new layout"
    for arrival in sorted(arrivals, key=lambda a: (-a.takes, a.device))[:LISTED_MAX]:
        left = "" if arrival.free is None else f", {format_bytes(max(0, arrival.free - arrival.takes))} free after"
        yield f"{facts.name_of(arrival.node)} {hex_id(arrival.device)}: receives {format_bytes(arrival.takes)}{left}"
    if len(arrivals) > LISTED_MAX:
        yield f"and {len(arrivals) - LISTED_MAX} more devices receive the rest"
