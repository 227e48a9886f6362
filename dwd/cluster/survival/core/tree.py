"""Builds the tree of failure domains: region, zone, rack, node and device.

Each domain shows its health, its used space, the outcome of its loss, and the redundancy that would remain.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.base.policy import Goal
from dwd.base.units import natural_sort_key
from dwd.cluster.decommission.core.facts import Space, sum_spaces
from dwd.cluster.survival.core.loss import Loss
from dwd.cluster.survival.core.loss_analysis import Cost, LossAnalysis
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Verdict
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.meta.core.absences import Absence, AbsenceKind, list_absences
from dwd.meta.core.control.rows import DeviceRow, DeviceState, Liveness, NodeRow, NodeStanding

LEVELS = ("region", "zone", "rack", "node", "device")
UP, DEGRADED, UNREACHABLE, DOWN = "up", "degraded", "unreachable", "down"
_GONE = frozenset({DeviceState.LOST, DeviceState.RETIRED})


@frozen
class Branch:
    """One failure domain. Its byte counts cover the devices that responded, and reserved space counts as used."""

    level: str
    name: str
    health: str
    notes: tuple[str, ...] = ()
    """Administrative states, such as "draining", "maintenance" or "failed over"."""
    spaces: tuple[Space, ...]
    """The space of each device."""
    cost: Cost
    verdict: Verdict = field(default_factory=Verdict)
    """The outcome of losing the domain. A device is lost with everything on its disk."""
    children: tuple[Branch, ...] = ()

    @property
    def used_bytes(self) -> int:
        return self.total_bytes - sum_spaces(self.spaces).free

    @property
    def total_bytes(self) -> int:
        return sum_spaces(self.spaces).total

    def walk(self, depth: int = 0) -> Iterator[tuple[int, Branch]]:
        """Yields this branch and then all below it, each with its depth."""
        yield depth, self
        for child in self.children:
            yield from child.walk(depth + 1)


def build_domain_tree(picture: SurvivalSnapshot) -> Branch:
    """Builds the region's tree of failure domains. A zone without named racks has its nodes as children."""
    topology = picture.topology
    builder = _TreeBuilder(picture)
    zones = [builder.build_zone(name, rows) for name, rows in _group_by(topology.nodes, lambda row: row.domain.zone)]
    cluster = topology.cluster.name if topology.cluster else ""
    name = next((row.domain.region for row in topology.nodes if row.domain.region), cluster)
    everything = frozenset(row.node for row in topology.nodes)
    cost = LossAnalysis(picture, without=everything).compute_current_margin()
    return _build_parent("region", name, zones, cost, builder.model.judge(Loss(nodes=everything)))


def _list_admin_states(
    row: NodeRow, maintenance: Absence | None, failover: Absence | None, now_ms: int
) -> tuple[str, ...]:
    return (
        *(() if row.standing is NodeStanding.ACTIVE else (row.standing.name.lower(),)),
        *(("failed over",) if failover else ()),
        *(("maintenance",) if maintenance and maintenance.is_active(now_ms) else ()),
    )


class _TreeBuilder:
    def __init__(self, picture: SurvivalSnapshot) -> None:
        self._snapshot, self._analysis = picture, LossAnalysis(picture)
        self.model = WhatIf(picture)
        self._disk_verdicts: dict[Loss, Verdict] = {}
        self._maintenance = list_absences(picture.topology, AbsenceKind.MAINTENANCE)
        self._failovers = list_absences(picture.topology, AbsenceKind.FAILOVER)
        self._devices: dict[NodeId, list[DeviceRow]] = {}
        for row in picture.topology.devices:
            if row.state not in _GONE:
                self._devices.setdefault(row.node, []).append(row)

    def build_zone(self, name: str, rows: Sequence[NodeRow]) -> Branch:
        racks = _group_by(rows, lambda row: row.domain.rack)
        if any(rack for rack, _ in racks):
            children = [
                _build_parent(
                    "rack",
                    rack,
                    self._build_nodes(held),
                    self._analysis.compute_margin_after_loss(Goal.RACK, (name, rack)),
                    self.model.judge(self.model.hardware.select_domain(Goal.RACK, name, rack)),
                )
                for rack, held in racks
            ]
        else:
            children = self._build_nodes(rows)
        verdict = self.model.judge(self.model.hardware.select_domain(Goal.ZONE, name))
        return _build_parent("zone", name, children, self._analysis.compute_margin_after_loss(Goal.ZONE, name), verdict)

    def _build_nodes(self, rows: Iterable[NodeRow]) -> list[Branch]:
        return [self._build_node(row) for row in sorted(rows, key=lambda row: natural_sort_key(row.name))]

    def _build_node(self, row: NodeRow) -> Branch:
        devices = [self._build_device(device, row) for device in self._devices.get(row.node, ())]
        healths = {device.health for device in devices}
        alive = UP if healths <= {UP} else UNREACHABLE if healths == {UNREACHABLE} else DEGRADED
        return Branch(
            level="node",
            name=row.name,
            health=DOWN if row.liveness is Liveness.DOWN else alive,
            notes=_list_admin_states(
                row, self._maintenance.get(row.node), self._failovers.get(row.node), self._snapshot.now_ms
            ),
            spaces=_merge_spaces(devices),
            cost=self._analysis.compute_margin_after_loss(Goal.NODE, row.node),
            verdict=self.model.judge(Loss(nodes=frozenset({row.node}))),
            children=tuple(devices),
        )

    def _build_device(self, row: DeviceRow, node: NodeRow) -> Branch:
        space = self._snapshot.spaces.get(row.device)
        down = node.liveness is Liveness.DOWN or row.state is DeviceState.FAILED
        alive = UNREACHABLE if space is None else DEGRADED if row.state is DeviceState.READ_ONLY else UP
        notes = ("draining",) if row.draining else () if row.state is DeviceState.ACTIVE else (row.state.name.lower(),)
        return Branch(
            level="device",
            name=hex_id(row.device),
            health=DOWN if down else alive,
            notes=notes,
            spaces=(space,) if space else (),
            cost=self._analysis.compute_margin_after_loss(Goal.DEVICE, row.device),
            verdict=self._judge_disk(row.device),
        )

    def _judge_disk(self, device: DeviceId) -> Verdict:
        loss = self.model.hardware.select_disks([device])
        if loss not in self._disk_verdicts:
            self._disk_verdicts[loss] = self.model.judge(loss)
        return self._disk_verdicts[loss]


def _merge_spaces(branches: Iterable[Branch]) -> tuple[Space, ...]:
    return tuple(space for branch in branches for space in branch.spaces)


def _build_parent(level: str, name: str, children: Sequence[Branch], cost: Cost, verdict: Verdict) -> Branch:
    """Builds a parent branch with the notes and health that all its children share. Mixed health gives DEGRADED."""
    healths = {child.health for child in children}
    return Branch(
        level=level,
        name=name,
        health=healths.pop() if len(healths) == 1 else DEGRADED,
        notes=tuple(note for first in children[:1] for note in first.notes if all(note in c.notes for c in children)),
        spaces=_merge_spaces(children),
        cost=cost,
        verdict=verdict,
        children=tuple(children),
    )


def _group_by[T](things: Iterable[T], name: Callable[[T], str]) -> list[tuple[str, list[T]]]:
    groups: dict[str, list[T]] = {}
    for thing in things:
        groups.setdefault(name(thing), []).append(thing)
    return sorted(groups.items(), key=lambda item: natural_sort_key(item[0]))
