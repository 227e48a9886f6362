"""Decides which repair or move a block needs, from its metadata row, the newest layout and device states.

The decision uses no other input, so every shard leader gets the same result. This module uses these terms:
* A *layout* is a version of the table that assigns blocks to devices. Its number is its *epoch*.
* A fragment is *away* while its device is not up.
* A block is *degraded* while a fragment is away, missing, or handed off to a substitute device.
* A block is *at risk* while losing one more failure domain would make it unreadable.
* A block is *exposed* while it is both degraded and at risk.

The failure domain is normally the node. A layout may put so many of a block's fragments on one node that the block
could never survive losing that node. The failure domain is then the device (`dwd.blocks.placement.core.substitutes`).
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from enum import Enum, IntEnum

from dwd.base.blocks import StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.blocks.placement.client_space import BlockSpaceRule, SpaceRules, has_low_space
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.substitutes import count_on_fullest_node, mask_repeated_devices
from dwd.blocks.placement.topology import DeviceHealth, DeviceView


class Cause(Enum):
    """The reason that a block needs repair. If several apply, the first one listed is used."""

    MISSING = "missing"
    """A fragment was never written, or a read or a background check found it absent or corrupt."""
    DEAD = "dead"
    """A fragment's device is lost, or has been down for longer than `dead_after_ms`."""
    LOAN = "loan"
    """A fragment was handed off to a substitute device and can now be moved back."""
    WEAKER = "weaker"
    """The block has less redundancy than its bucket requires, or more fragments than the layout has devices."""
    MOVE = "rebalance"
    """The newest layout places a fragment elsewhere."""


class Urgency(IntEnum):
    """The priority of a repair. Lower values run first."""

    EXPOSED = 0
    DEGRADED = 1
    UNREADABLE = 2
    """Too few fragments are readable. Repair is attempted, but cannot succeed until devices return."""
    MOVE = 3


@frozen
class ClusterState:
    """A snapshot of the layout epoch and device health. Devices unknown to this node are treated as dead."""

    epoch: LayoutEpoch
    down: frozenset[DeviceId]
    dead: frozenset[DeviceId]
    leaving: frozenset[DeviceId]
    """Devices that are up but not writable. Their fragments are moved away."""
    spared: frozenset[DeviceId] = frozenset()
    """The devices that would count as dead if their nodes were not in maintenance."""
    space: SpaceRules | None = None
    """None while no device is short of space."""

    def without_maintenance_exemption(self) -> ClusterState:
        """Returns a copy in which devices that have been down too long count as dead, even during maintenance.

        This state applies to blocks that one more loss would make unreadable.
        """
        return replace(self, dead=self.dead | self.spared) if self.spared else self


@frozen
class BlockNeeds:
    """The repair or move that a block needs.

    `cause` is None if nothing can or must be done now. `margin` is how many more failure domains may be lost, and is
    negative if the block is unreadable. If `advance` is true, the fragments already match the newest layout, and only
    the layout epoch in the row must be updated. `moves` lists the misplaced fragments as (index, from, to).
    """

    cause: Cause | None
    margin: int
    degraded: bool
    at_risk: bool
    advance: bool
    moves: tuple[tuple[int, DeviceId | None, DeviceId], ...]
    survives: int = 0
    """The number of further device failures that the block tolerates."""
    stranded: bool = False
    """True if the block is not degraded, but cannot move off a leaving device until more devices are available."""
    survives_nodes: int = 0
    """How many more nodes may be lost."""
    conversion_bytes: int = 0
    """The size of the new fragments, if the block is to be re-encoded."""
    waits_for_space: bool = False
    """True if nothing is done because the lacking fragments add no protection, and clients need the space."""
    lacks_second_copy: bool = False
    """True if the row has only one copy, or has all copies on one node although its layout uses more."""

    @property
    def exposed(self) -> bool:
        """Whether the block is degraded, and cannot survive the loss of one more failure domain."""
        return self.degraded and self.at_risk

    @property
    def urgency(self) -> Urgency:
        if self.cause is Cause.MOVE and not self.exposed:
            return Urgency.MOVE
        if self.margin < 0:
            return Urgency.UNREADABLE
        return Urgency.EXPOSED if self.exposed else Urgency.DEGRADED


def cluster_state_of(
    epoch: LayoutEpoch, devices: Mapping[DeviceId, DeviceView], now_ms: int, dead_after_ms: int
) -> ClusterState:
    views = devices.values()
    return ClusterState(
        epoch=epoch,
        down=frozenset(v.device for v in views if v.health is not DeviceHealth.UP),
        dead=frozenset(v.device for v in views if is_dead(v, now_ms, dead_after_ms)),
        leaving=frozenset(v.device for v in views if v.health is DeviceHealth.UP and not v.writable),
        spared=frozenset(
            v.device
            for v in views
            if v.health is DeviceHealth.DOWN and v.down_since_ms + dead_after_ms <= now_ms < v.spared_until_ms
        ),
        space=SpaceRules.of(devices) if has_low_space(devices) else None,
    )


def is_dead(view: DeviceView, now_ms: int, dead_after_ms: int) -> bool:
    """Returns whether the device is lost, or down too long outside maintenance. Its fragments must then be rebuilt."""
    if view.health is DeviceHealth.LOST:
        return True
    return view.health is DeviceHealth.DOWN and now_ms >= max(view.down_since_ms + dead_after_ms, view.spared_until_ms)


def choose_rebuild_target(row: StoredBlock, targets: Sequence[DeviceId]) -> DeviceId:
    """Chooses which target device's node performs the rebuild.

    One node rebuilds all of the block's fragments, so the block is decoded only once.
    """
    return targets[row.block[-1] % len(targets)]


def assess_block(
    row: StoredBlock,
    where: Mapping[int, DeviceId],
    intended: Sequence[DeviceId],
    target: Sequence[DeviceId],
    world: ClusterState,
    nodes: Mapping[DeviceId, NodeId],
) -> BlockNeeds:
    """Determines which repair or move a block needs.

    `where` holds the fragments' current devices. `intended` holds their devices in the row's layout, and `target` those
    in the newest layout.
    """
    scheme = parse_scheme(row.profile)
    available = {index: device for index, device in where.items() if device not in world.down and device in nodes}
    domain = _map_failure_domains(intended, nodes, scheme.parity)
    margin = _count_tolerated_losses(available.values(), domain, scheme.data)
    world = world.without_maintenance_exemption() if margin == 0 and scheme.parity else world
    writable = {device for device in nodes if device not in world.down and device not in world.leaving}
    fragments = _Fragments(row=row, world=world, nodes=nodes, takers=writable, where=where)
    lacks_fragments = len(available) < scheme.fragments
    space = world.space.for_block(available.values(), scheme, target) if world.space and lacks_fragments else None
    cause, moves, is_withheld = fragments.plan_moves(target, space)
    if cause is None and any(target[h.index] == h.device for h in row.handoffs if h.index < len(target)):
        cause = Cause.LOAN  # the newest layout assigns the fragment to its substitute, so only the row is outdated
    exceeds_layout = len(set(target)) < len(target) and scheme.data > 1
    if exceeds_layout or (row.wanted and len(writable) >= parse_scheme(row.wanted).fragments):
        cause = Cause.WEAKER if cause is None else min(cause, Cause.WEAKER, key=_ORDER.index)
    degraded = row.lacks_target_redundancy or lacks_fragments
    return BlockNeeds(
        cause=cause,
        margin=margin,
        degraded=degraded,
        at_risk=scheme.parity > 0 and margin <= 0,
        advance=row.layout_epoch != world.epoch
        and not row.needs_repair
        and all(where.get(index) == home for index, home in enumerate(target)),
        moves=tuple(moves),
        survives=_count_tolerated_losses(
            available.values(), {device: int(device) for device in available.values()}, scheme.data
        ),
        stranded=cause is None and not degraded and not world.leaving.isdisjoint(available.values()),
        survives_nodes=margin if domain is nodes else _count_tolerated_losses(available.values(), nodes, scheme.data),
        waits_for_space=is_withheld and cause is None,
        lacks_second_copy=row.needs_repair and scheme.data == 1 and _lacks_second_copy(where, intended, nodes),
    )


def add_conversion(needs: BlockNeeds, size: int, *, is_required: bool) -> BlockNeeds:
    """Returns `needs`, updated for a block that will be re-encoded into `size` bytes.

    A conversion that only saves space gets the same priority as a rebalancing move.
    """
    cause = min(needs.cause or Cause.MOVE, Cause.WEAKER if is_required else Cause.MOVE, key=_ORDER.index)
    return replace(
        needs, cause=cause, advance=False, stranded=False, waits_for_space=False, moves=(), conversion_bytes=size
    )


_ORDER = tuple(Cause)


@frozen
class _Fragments:
    """The fragment locations of one block. `takers` are the devices that accept new fragments."""

    row: StoredBlock
    world: ClusterState
    nodes: Mapping[DeviceId, NodeId]
    takers: Set[DeviceId]
    where: Mapping[int, DeviceId]

    def plan_moves(
        self, target: Sequence[DeviceId], space: BlockSpaceRule | None
    ) -> tuple[Cause | None, list[tuple[int, DeviceId | None, DeviceId]], bool]:
        """Returns the most urgent cause, the fragments to write, and whether any other fragment waits for space."""
        causes, moves, is_withheld = list[Cause](), list[tuple[int, DeviceId | None, DeviceId]](), False
        for index, home in enumerate(mask_repeated_devices(target)):
            current = self.where.get(index)
            if current is not None and current == home and current not in self.world.dead and current in self.nodes:
                continue
            cause = self.find_repair_cause(index, current, home)
            if space is not None and cause in {Cause.MISSING, Cause.DEAD} and self._lacks_space(home, space):
                is_withheld = True
            elif cause is not None:
                causes.append(cause)
                if home is not None:
                    moves.append((index, current, home))
        return min(causes, key=_ORDER.index, default=None), moves, is_withheld

    def _lacks_space(self, home: DeviceId | None, space: BlockSpaceRule) -> bool:
        """Returns whether a lost fragment waits for space: on its assigned device, or else on every substitute."""
        if home is not None and home in self.takers:
            return space.withholds(home)
        holders = set(self.where.values())
        return all(space.withholds(device) for device in self.takers if device not in holders)

    def find_repair_cause(self, index: int, now: DeviceId | None, home: DeviceId | None) -> Cause | None:
        """Returns why a misplaced or lost fragment needs repair, or None if nothing can be done yet.

        `now` is its current device and `home` its assigned one, which is None if the layout has too few devices.
        """
        others = {device for other, device in self.where.items() if other != index}
        if self.takers <= others:
            return None  # every writable device already holds another fragment of the block
        if now is None:
            return Cause.MISSING
        if now in self.world.dead or now not in self.nodes:
            return Cause.DEAD
        if home not in self.takers and now not in self.world.leaving and now not in others:
            return None
        if any(handoff.index == index for handoff in self.row.handoffs):
            return Cause.LOAN
        return Cause.MOVE


def _lacks_second_copy(
    where: Mapping[int, DeviceId], intended: Sequence[DeviceId], nodes: Mapping[DeviceId, NodeId]
) -> bool:
    if len(where) == 1:
        return len(intended) > 1
    is_on_one_node = len({nodes.get(device) for device in where.values()}) == 1
    return is_on_one_node and count_on_fullest_node(intended, nodes) < len(intended)


def _map_failure_domains(
    intended: Sequence[DeviceId], nodes: Mapping[DeviceId, NodeId], parity: int
) -> Mapping[DeviceId, int]:
    """Maps each device to its failure domain: its node if the layout tolerates a node loss, otherwise itself."""
    if count_on_fullest_node(intended, nodes) <= parity:
        return nodes
    return {device: int(device) for device in nodes}


def _count_tolerated_losses(available: Iterable[DeviceId], domain: Mapping[DeviceId, int], data: int) -> int:
    """Returns how many failure domains can fail and still leave `data` fragments.

    The domains with the most fragments are assumed to fail first. Returns -1 if too few fragments are available
    already.
    """
    sizes = sorted(Counter(domain[device] for device in available).values())
    left, lost = sum(sizes), -1
    while left >= data:
        lost += 1
        if not sizes:
            break
        left -= sizes.pop()
    return lost
