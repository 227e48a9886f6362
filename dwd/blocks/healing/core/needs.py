"""Decides what a block needs from its row, the newest layout and device health. Every leader gets the same result.

Terms: a fragment is *away* while its device is not up. A block is *degraded* while a fragment is away, missing or
handed off, *at risk* while losing one more domain would make it unreadable, and *exposed* when it is both.

The domain is the node. If the layout never tolerated the loss of a node, it is the device
(`dwd.blocks.placement.core.substitutes`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence, Set
from dataclasses import replace
from enum import Enum, IntEnum

from dwd.base.blocks import StoredBlock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.core.substitutes import apart, one_node
from dwd.blocks.placement.topology import DeviceHealth, DeviceView


class Cause(Enum):
    """Why a block is looked at; the worst of what its row and the devices say."""

    MISSING = "missing"
    """A fragment is nowhere: never written, or found gone or wrong by a read, a scrub or a returning device."""
    DEAD = "dead"
    """A fragment's device is lost, or away for longer than its grace."""
    LOAN = "loan"
    """A fragment lies on another device than its own, whose device takes it again."""
    WEAKER = "weaker"
    """It has a weaker profile than its bucket wants, or more fragments than the layout has devices."""
    MOVE = "rebalance"
    """The newest layout places a fragment elsewhere."""


class Urgency(IntEnum):
    """What is done first."""

    EXPOSED = 0
    DEGRADED = 1
    UNREADABLE = 2
    """Not enough fragments can be read now: nothing to be done before devices come back, but it is tried."""
    MOVE = 3


@frozen
class ClusterState:
    """The cluster at one moment, as far as it decides what blocks need. `dead` includes devices unknown here."""

    epoch: LayoutEpoch
    down: frozenset[DeviceId]
    dead: frozenset[DeviceId]
    leaving: frozenset[DeviceId]
    """Up, and take nothing new: their fragments are read and moved away."""
    spared: frozenset[DeviceId] = frozenset()
    """They would be dead, were their nodes not in maintenance."""

    def for_exposed_blocks(self) -> ClusterState:
        """Maintenance saves rebuilds, but not at the price of a block that one more loss makes unreadable."""
        return replace(self, dead=self.dead | self.spared) if self.spared else self


@frozen
class BlockNeeds:
    """What a block needs. `cause` is None if nothing can or must be done now. `margin` is how many more domains may be
    lost, and is negative if the block is unreadable. With `advance`, the fragments already match the newest layout and
    only the row is behind. `moves` lists the misplaced fragments as (index, from, to).
    """

    cause: Cause | None
    margin: int
    degraded: bool
    at_risk: bool
    advance: bool
    moves: tuple[tuple[int, DeviceId | None, DeviceId], ...]
    survives: int = 0
    """How many more devices may be lost, as `margin` says of domains."""
    stranded: bool = False
    """It is not degraded, but lies on a device that is to leave, and cannot be moved before other devices come."""
    survives_nodes: int = 0
    """How many more nodes may be lost."""
    conversion_bytes: int = 0
    """The size of the new fragments, if the block is to be re-encoded."""

    @property
    def exposed(self) -> bool:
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
    )


def is_dead(view: DeviceView, now_ms: int, dead_after_ms: int) -> bool:
    """Its fragments are rebuilt elsewhere: given up, or down for too long and not in maintenance."""
    if view.health is DeviceHealth.LOST:
        return True
    return view.health is DeviceHealth.DOWN and now_ms >= max(view.down_since_ms + dead_after_ms, view.spared_until_ms)


def maker_of(row: StoredBlock, targets: Sequence[DeviceId]) -> DeviceId:
    """Choose the target whose node makes all new fragments of the block, so that it is read and decoded only once."""
    return targets[row.block[-1] % len(targets)]


def needs_of(
    row: StoredBlock,
    where: Mapping[int, DeviceId],
    intended: Sequence[DeviceId],
    target: Sequence[DeviceId],
    world: ClusterState,
    nodes: Mapping[DeviceId, NodeId],
) -> BlockNeeds:
    """Compares fragment locations: `where` by the row, `intended` by its layout, `target` by the newest layout."""
    scheme = parse_scheme(row.profile)
    there = {index: device for index, device in where.items() if device not in world.down and device in nodes}
    domain = _domain(intended, nodes, scheme.parity)
    margin = _margin(there.values(), domain, scheme.data)
    world = world.for_exposed_blocks() if margin == 0 and scheme.parity else world
    takers = {device for device in nodes if device not in world.down and device not in world.leaving}
    fragments = _Fragments(row=row, world=world, nodes=nodes, takers=takers, where=where)
    cause: Cause | None = None
    moves: list[tuple[int, DeviceId | None, DeviceId]] = []
    for index, home in enumerate(apart(target)):
        now = where.get(index)
        if now is not None and now == home and now not in world.dead and now in nodes:
            continue
        found = fragments.cause(index, now, home)
        if found is not None:
            cause = found if cause is None else min(cause, found, key=_ORDER.index)
            if home is not None:
                moves.append((index, now, home))
    if cause is None and any(target[h.index] == h.device for h in row.handoffs if h.index < len(target)):
        cause = Cause.LOAN  # the newest layout gave the substitute the fragment for good: only the row says otherwise
    away = len(there) < scheme.fragments
    wider = len(set(target)) < len(target) and scheme.data > 1
    if wider or (row.wanted and len(takers) >= parse_scheme(row.wanted).fragments):
        cause = Cause.WEAKER if cause is None else min(cause, Cause.WEAKER, key=_ORDER.index)
    degraded = row.not_as_wanted or away
    return BlockNeeds(
        cause=cause,
        margin=margin,
        degraded=degraded,
        at_risk=scheme.parity > 0 and margin <= 0,
        advance=row.layout_epoch != world.epoch
        and not row.needs_repair
        and all(where.get(index) == home for index, home in enumerate(target)),
        moves=tuple(moves),
        survives=_margin(there.values(), {device: int(device) for device in there.values()}, scheme.data),
        stranded=cause is None and not degraded and not world.leaving.isdisjoint(there.values()),
        survives_nodes=margin if domain is nodes else _margin(there.values(), nodes, scheme.data),
    )


def add_conversion(needs: BlockNeeds, size: int, *, is_required: bool) -> BlockNeeds:
    """Returns the needs of a block that is re-encoded into `size` bytes. Saving space is as urgent as a move."""
    cause = min(needs.cause or Cause.MOVE, Cause.WEAKER if is_required else Cause.MOVE, key=_ORDER.index)
    return replace(needs, cause=cause, advance=False, stranded=False, moves=(), conversion_bytes=size)


_ORDER = tuple(Cause)


@frozen
class _Fragments:
    """The fragments of one block. `takers`: devices that take new ones."""

    row: StoredBlock
    world: ClusterState
    nodes: Mapping[DeviceId, NodeId]
    takers: Set[DeviceId]
    where: Mapping[int, DeviceId]

    def cause(self, index: int, now: DeviceId | None, home: DeviceId | None) -> Cause | None:
        """What can be done for one fragment that is not at home, or whose home is dead. `home` None: the layout has
        fewer devices than the block has fragments.
        """
        others = {device for other, device in self.where.items() if other != index}
        if self.takers <= others:
            return None  # wherever it could go another fragment lies: it waits for a device
        if now is None:
            return Cause.MISSING
        if now in self.world.dead or now not in self.nodes:
            return Cause.DEAD
        if home not in self.takers and now not in self.world.leaving and now not in others:
            return None
        if any(handoff.index == index for handoff in self.row.handoffs):
            return Cause.LOAN
        return Cause.MOVE


def _domain(intended: Sequence[DeviceId], nodes: Mapping[DeviceId, NodeId], parity: int) -> Mapping[DeviceId, int]:
    """Which domain a device falls with."""
    if one_node(intended, nodes) <= parity:
        return nodes
    return {device: int(device) for device in nodes}


def _margin(there: Iterable[DeviceId], domain: Mapping[DeviceId, int], data: int) -> int:
    """How many domains may be lost, the fullest first, with `data` fragments left; -1: too few are there already."""
    sizes = sorted(Counter(domain[device] for device in there).values())
    left, lost = sum(sizes), -1
    while left >= data:
        lost += 1
        if not sizes:
            break
        left -= sizes.pop()
    return lost
