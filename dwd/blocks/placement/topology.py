"""The cluster as the block store sees it: devices, who is up, and the layouts. Implemented over the node's copy of the
control state; an in-memory fake serves the tests.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from enum import Enum
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId
from dwd.base.policy import Goal
from dwd.blocks.placement.core.layout import Layout, LayoutDevice
from dwd.blocks.placement.core.losses import domains_by_device


class DeviceHealth(Enum):
    UP = "up"
    """Takes reads and writes."""
    DOWN = "down"
    """Its node does not answer, or it failed; what it holds may come back."""
    LOST = "lost"
    """Given up, by an operator or after its grace: what it held is rebuilt elsewhere."""


@frozen
class DeviceView:
    """A device now. `down_since_ms`: Unix milliseconds, 0 while it is up. `changed_ms`: when it or its node last came
    or went.
    """

    device: DeviceId
    node: NodeId
    zone: str
    rack: str
    weight: int
    health: DeviceHealth
    down_since_ms: int = 0
    changed_ms: int = 0
    spared_until_ms: int = 0
    """Until then its node is in maintenance, and being down gets nothing rebuilt."""
    writable: bool = True
    """Takes new fragments while it is UP: it is neither draining nor read-only."""

    @property
    def placed(self) -> bool:
        """Stands in new layouts: writable, of some weight, and not given up. Down or failed alone changes nothing."""
        return self.writable and self.weight > 0 and self.health is not DeviceHealth.LOST

    def placement(self) -> LayoutDevice:
        return LayoutDevice(device=self.device, node=self.node, weight=self.weight, zone=self.zone, rack=self.rack)


class Topology(Protocol):
    """Cheap to ask, always answered from memory; may be a moment old."""

    @property
    def local_node(self) -> NodeId: ...

    def devices(self) -> Mapping[DeviceId, DeviceView]:
        """All devices that are or were members."""
        ...

    def layout(self) -> Layout:
        """The newest. Raises Unavailable blocks.no_layout before the cluster has devices."""
        ...

    def layout_of(self, epoch: LayoutEpoch) -> Layout | None:
        """An older one that some block may still name."""
        ...

    def goal(self, bucket: str) -> Goal:
        """The bucket's survival goal."""
        ...


def goal_domains(topology: Topology, goal: Goal) -> dict[DeviceId, Hashable]:
    """Returns the domain of the goal's kind for each device. Without a goal there are none."""
    return {} if goal is Goal.NONE else domains_by_device(topology.devices().values(), goal)


def layout_devices(views: Sequence[DeviceView]) -> list[LayoutDevice]:
    """What a new layout is made of."""
    return [view.placement() for view in views if view.placed]
