"""Predicts whether new objects can be stored on the devices that remain after a loss.

`predict_write` follows the attempts of `dwd.blocks.store` and the rules of `dwd.blocks.writer`, for the worst
partition. The survival simulator compares it with real writes.

Repair may use the clients' last space for a fragment that lets its block survive one more node failure. A cluster that
keeps serving at first can therefore stop taking writes later. `RebuildSpace` estimates which nodes a rebuild would
fill.

Hazard: that estimate treats all data as being of the scheme that stores the most.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Set
from dataclasses import replace
from functools import lru_cache
from itertools import chain, filterfalse

from dwd.base.escaping import quote_for_shell
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.base.policy import Goal, Policy, Tier
from dwd.base.settings.declaration import TIER
from dwd.base.settings.keys import split_key
from dwd.base.units import join_first_few
from dwd.blocks.placement import one_node_writes
from dwd.blocks.placement.core.choice import (
    choose_profile,
    describe_shortfall,
    list_equivalent_profiles,
    list_weaker_profiles,
)
from dwd.blocks.placement.core.domains import Domains
from dwd.blocks.placement.core.profiles import Kind, Profile, scheme_for
from dwd.blocks.placement.one_node_writes import Permission, judge_one_node_writes
from dwd.blocks.placement.policies import device_domains, layout_domains
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.cluster.survival.core.loss import Hardware, Loss
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Finding, Need, Outcome

ADD_NODES = "dwctl node join-token # add nodes in place of what is lost or full"
ENABLE_ONE_NODE_WRITES = f"{one_node_writes.ENABLE_COMMAND} # repair adds the second copy later"
CODED_BLOCK_WEIGHT = 32
"""How many replicated blocks one erasure-coded block counts for. Small blocks are replicated under every profile."""


@frozen
class Capacity:
    """Where blocks can be written.

    `layout` is the shape of the layout, and `writable` that of the devices that accept data. `unreachable` counts the
    layout's devices that are down.
    """

    layout: Domains
    writable: Domains
    unreachable: int
    has_full_pair: bool = False
    """Whether both copies of some block belong on devices that respond, and one of those is full."""


@frozen
class Write:
    """How a block is stored. `scheme` can differ from `wanted`, and `omitted` copies are left for repair."""

    wanted: Profile
    scheme: Profile
    omitted: int = 0


@lru_cache(maxsize=1024)
def predict_write(policy: Policy, tier: Tier, capacity: Capacity) -> Write | None:
    """Returns how a large block of this policy would be stored, or None if large or small blocks would be rejected."""
    profile = choose_profile(policy, capacity.layout, tier).profile
    if _predict_scheme(scheme_for(profile, 0), policy, capacity) is None:
        return None
    return _predict_scheme(profile, policy, capacity)


def _predict_scheme(wanted: Profile, policy: Policy, capacity: Capacity) -> Write | None:
    layout, writable = capacity.layout, capacity.writable
    goal = Goal.NONE if policy.allow_fallback else policy.goal
    fits = not describe_shortfall(wanted, layout) if policy.allow_fallback else layout.devices >= wanted.fragments
    durable = [*([wanted] if fits else []), *list_equivalent_profiles(wanted)]
    for scheme in durable:
        if (scheme is wanted or not describe_shortfall(scheme, writable)) and _can_place(scheme, goal, capacity, 0):
            return Write(wanted=wanted, scheme=scheme)
    if durable and durable[-1].kind is Kind.COPIES:
        omitted = durable[-1].fragments - writable.devices
        if 0 < omitted <= min(capacity.unreachable, durable[-1].parity) and _can_place(
            durable[-1], goal, capacity, omitted
        ):
            return Write(wanted=wanted, scheme=durable[-1], omitted=omitted)
    for scheme in list_weaker_profiles(wanted) if policy.allow_fallback else ():
        if not describe_shortfall(scheme, writable) and _can_place(scheme, goal, capacity, 0):
            return Write(wanted=wanted, scheme=scheme)
    return None


def _can_place(scheme: Profile, goal: Goal, capacity: Capacity, omitted: int) -> bool:
    """Returns whether the fragments fit so that the block survives one more loss, and meets the goal.

    The further loss is that of a node, or that of a device if the layout has too few nodes.
    """
    fragments, spare = scheme.fragments - omitted, scheme.parity - omitted
    if not scheme.parity:
        return goal is Goal.NONE and capacity.writable.devices > 0
    tolerates_node = _count_places(capacity.layout, Goal.NODE, scheme.parity) >= scheme.fragments
    levels = {Goal.NODE if tolerates_node else Goal.DEVICE, goal}
    return all(_count_places(capacity.writable, level, spare) >= fragments for level in levels)


def _count_places(domains: Domains, level: Goal, per_domain: int) -> int:
    """Returns how many fragments fit on distinct devices, with at most `per_domain` in each domain of the level."""
    if level is Goal.NODE or (level is Goal.RACK and domains.racks):
        sizes = [size for zone in (domains.zones if level is Goal.NODE else domains.racks) for size in zone]
    elif level in {Goal.RACK, Goal.ZONE}:
        sizes = [sum(zone) for zone in domains.zones]
    else:
        sizes = [1] * domains.devices
    return sum(min(size, per_domain) for size in sizes)


class WriteCheck:
    """Checks any number of losses against one snapshot. `readable` are the devices that respond now."""

    def __init__(self, snapshot: SurvivalSnapshot, hardware: Hardware, readable: Set[DeviceId]) -> None:
        self._snapshot, self._hardware = snapshot, hardware
        self._tier = TIER.effective_value(snapshot.topology)
        self._layout = None if snapshot.layout is None else layout_domains(snapshot.layout)
        self._placed = (
            frozenset(placed.device for placed in snapshot.layout.devices) if snapshot.layout else frozenset()
        )
        self._readable, self._unreachable_now = readable, len(self._placed - readable)
        placeable = [view for view in snapshot.devices if view.is_placeable]
        self._placed_next = frozenset(view.device for view in placeable)
        is_due = self._placed_next != self._placed and AUTOMATIC_LAYOUT.effective_value(snapshot.topology)
        self._next_layout = device_domains(placeable) if placeable and is_due else None
        self._writable = {
            view.device: view
            for view in snapshot.devices
            if view.device in readable and view.is_placeable and snapshot.spaces[view.device].room
        }
        self._sizes = Counter(view.node for view in self._writable.values())
        self._rebuild = RebuildSpace(snapshot, self._writable.values())
        self._shapes: dict[tuple[object, ...], Domains] = {}

    def find_capacity(self, gone: Set[DeviceId]) -> Capacity | None:
        """Returns where blocks can be written without these devices, or None if the cluster has no layout.

        After devices have joined or left, a new layout follows even if they are down. The worse of the two counts.
        """
        if self._layout is None:
            return None
        unreachable = self._unreachable_now + len(self._placed & gone & self._readable)
        present = Capacity(
            layout=self._layout,
            writable=self._find_writable(gone),
            unreachable=unreachable,
            has_full_pair=self._has_full_pair(self._layout, self._placed, gone),
        )
        if self._next_layout is None:
            return present
        later = replace(
            present,
            layout=self._next_layout,
            unreachable=len(self._placed_next - (self._readable - gone)),
            has_full_pair=self._has_full_pair(self._next_layout, self._placed_next, gone),
        )
        return max(present, later, key=self._count_refused)

    def _has_full_pair(self, layout: Domains, placed: Set[DeviceId], gone: Set[DeviceId]) -> bool:
        if layout.nodes > one_node_writes.NODES_MAX:
            return False
        responding = placed & self._readable - gone
        nodes = {view.node for view in self._snapshot.devices if view.device in responding}
        return len(responding) > 1 and len(nodes) == layout.nodes and not responding <= self._writable.keys()

    def _count_refused(self, capacity: Capacity) -> tuple[int, int]:
        """Returns how many buckets would reject new objects, and for how many of them no setting helps."""
        permissions = self.group_stranded_buckets(capacity)
        return len(_list_refused(permissions)), len(permissions.get(Permission.FORBIDDEN, ()))

    def list_unwritable_buckets(self, gone: Set[DeviceId]) -> list[str]:
        """Returns the buckets that would reject new objects as soon as these devices are gone."""
        capacity = self.find_capacity(gone)
        return [] if capacity is None else _list_refused(self.group_stranded_buckets(capacity))

    def check(self, loss: Loss, gone: Set[DeviceId]) -> Iterator[Finding]:
        """Yields findings about buckets that would reject new objects, or store them on one node.

        `gone` are all devices that `loss` takes away.
        """
        capacity = self.find_capacity(gone)
        if capacity is None:
            yield Finding(outcome=Outcome.UNKNOWN, need=Need.WRITES, text="the cluster has no layout yet")
            return
        permissions = self.group_stranded_buckets(capacity)
        if allowed := sorted(permissions.get(Permission.ALLOWED, ())):
            text = f"new objects in {join_first_few(allowed, 3)} would lack their second copy until repair can add it"
            yield Finding(outcome=Outcome.SERVES, need=Need.WRITES, text=text)
        if buckets := _list_refused(permissions):
            left = f"only {capacity.writable}" if capacity.writable.devices else "no device"
            text = f"writes to {join_first_few(buckets, 3)} would fail: {left} would accept data"
            commands: tuple[str, ...] = (ENABLE_ONE_NODE_WRITES,) if Permission.NOT_ENABLED in permissions else ()
            if Permission.FORBIDDEN in permissions:
                commands += tuple(self._list_commands(loss, gone, capacity))
            yield Finding(outcome=Outcome.RECOVERABLE, need=Need.WRITES, text=text, commands=commands)
        elif filled := self._rebuild.find_filled_nodes(gone):
            later = replace(capacity, writable=self._find_writable(gone | self._hardware.list_devices(filled)))
            if buckets := _list_refused(self.group_stranded_buckets(later)):
                names = self._hardware.format_nodes(filled)
                text = f"writes to {join_first_few(buckets, 3)} would fail once the rebuild has filled {names}"
                yield Finding(outcome=Outcome.RECOVERABLE, need=Need.WRITES, text=text, commands=(ADD_NODES,))

    def group_stranded_buckets(self, capacity: Capacity) -> dict[Permission, list[str]]:
        """Returns the buckets whose new blocks would not survive one more loss, by whether they may be written."""
        configured = {split_key(row.name)[1].bucket for row in self._snapshot.topology.settings} - {""}
        groups: dict[Permission, list[str]] = {}
        for policy, buckets in self._snapshot.policies.items():
            if predict_write(policy, self._tier, capacity):
                continue
            own = configured.intersection(buckets) if configured else configured
            if plain := list(filterfalse(own.__contains__, buckets)):  # one of them stands for all
                groups.setdefault(self.judge_one_node_write(plain[0], policy, capacity), []).extend(plain)
            for bucket in own:
                groups.setdefault(self.judge_one_node_write(bucket, policy, capacity), []).append(bucket)
        return groups

    def judge_one_node_write(self, bucket: str, policy: Policy, capacity: Capacity) -> Permission:
        """Returns whether a block that `predict_write` rejects would be stored on one node."""
        is_small = capacity.layout.devices > 1 and capacity.layout.nodes <= one_node_writes.NODES_MAX
        if not (is_small and capacity.unreachable and capacity.writable.devices):
            return Permission.FORBIDDEN
        if capacity.has_full_pair:  # the writer omits a copy only for a device that is down
            return Permission.FORBIDDEN
        return judge_one_node_writes(bucket, policy, self._snapshot.topology)

    def _find_writable(self, gone: Set[DeviceId]) -> Domains:
        """Returns the shape of the remaining writable devices. Equal losses on nodes of equal size share the work."""
        lost = (self._writable[device] for device in gone if device in self._writable)
        places = Counter((view.node, view.zone, view.rack) for view in lost)
        shape = tuple((zone, rack, self._sizes[node], count) for (node, zone, rack), count in places.items())
        if len(places) > 1 or shape not in self._shapes:
            self._shapes[shape] = device_domains([view for view in self._writable.values() if view.device not in gone])
        return self._shapes[shape]

    def _list_commands(self, loss: Loss, gone: Set[DeviceId], capacity: Capacity) -> Iterator[str]:
        """Yields the commands that take the lost hardware out of the layout, and add a node if that is not enough."""
        views = [view for view in self._snapshot.devices if view.health is not DeviceHealth.LOST]
        missing = [view for view in views if view.device in gone or view.device not in self._readable]
        staying = [view for view in views if view.is_placeable and view.device in self._readable - gone]
        smaller = Capacity(layout=device_domains(staying), writable=capacity.writable, unreachable=0)
        if not staying or _list_refused(self.group_stranded_buckets(smaller)):
            yield ADD_NODES
        yield from self._list_removals(loss, missing)

    def _list_removals(self, loss: Loss, missing: Collection[DeviceView]) -> Iterator[str]:
        """Yields the removals. A node's rebuild waits for all other missing devices, so only the last one may wait."""
        running = self._snapshot.list_running_nodes() - loss.stopped
        yield from (f"dwctl device retire {hex_id(view.device)} --force" for view in missing if view.node in running)
        names = self._hardware.list_names({view.node for view in missing} - running)
        for name in names:
            yield f"dwctl node remove {quote_for_shell(name)} --force" + ("" if name == names[-1] else " --no-wait")


class RebuildSpace:
    """Estimates any number of rebuilds from one snapshot. `writable` are the devices that accept data now."""

    def __init__(self, snapshot: SurvivalSnapshot, writable: Collection[DeviceView]) -> None:
        self._spaces, self._writable = snapshot.spaces, writable
        self._node_count = len({view.node for view in writable})
        self._used = sum(space.used for space in snapshot.spaces.values())
        self._least_room = min((snapshot.spaces[view.device].room for view in writable), default=0)
        weights = {
            scheme: blocks * (CODED_BLOCK_WEIGHT if scheme.kind is Kind.REED_SOLOMON else 1)
            for scheme, blocks in snapshot.stock.blocks.items()
            if scheme.parity
        }
        self._scheme = max(weights, key=weights.__getitem__, default=None)

    def find_filled_nodes(self, gone: Set[DeviceId]) -> frozenset[NodeId]:
        """Returns the nodes that have too little space for their part of what is on these devices."""
        lost = sum(self._spaces[device].used for device in gone if device in self._spaces)
        if self._scheme is None or lost <= self._least_room:
            return frozenset()
        used, room = Counter[NodeId](), Counter[NodeId]()
        for view in self._writable:
            if view.device not in gone:
                used[view.node] += self._spaces[view.device].used
                room[view.node] += self._spaces[view.device].room
        if self._node_count == 1 or len(room) > self._scheme.fragments:  # any device with space can take a fragment
            return frozenset(room if lost > room.total() else ())
        if not self._adds_protection(self._scheme, len(room)):
            return frozenset()
        return frozenset(node for node in room if self._used // len(room) - used[node] > room[node])

    def _adds_protection(self, scheme: Profile, nodes_left: int) -> bool:
        """Returns whether a rebuild on this many nodes lets blocks survive one more node failure."""
        has_shared_nodes = scheme.kind is Kind.REED_SOLOMON and scheme.fragments > self._node_count
        return nodes_left in {scheme.fragments, self._node_count} or (
            has_shared_nodes and nodes_left * scheme.parity >= scheme.fragments
        )


def _list_refused(groups: Mapping[Permission, list[str]]) -> list[str]:
    refused = (names for permission, names in groups.items() if permission is not Permission.ALLOWED)
    return sorted(chain.from_iterable(refused))
