"""The block store's view of the cluster: devices, their health, and layouts.

A layout is one version (epoch) of the table that assigns blocks to devices. The real implementation reads this node's
copy of the cluster-wide state. Tests use an in-memory fake.
"""

from collections.abc import Hashable, Mapping, Sequence
from enum import Enum, IntEnum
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
    """The device failed or its node is unreachable. Its data may come back."""
    LOST = "lost"
    """Declared lost by an operator, or after being down for too long. Its data is rebuilt elsewhere."""


class FreeSpace(IntEnum):
    """How short of space a device is. The limits are in `dwd.blocks.placement.client_space`."""

    AMPLE = 0
    LOW = 1
    SCARCE = 2


@frozen
class DeviceView:
    """A device's current state. Times are Unix milliseconds.

    `down_since_ms` is 0 while it is up. `changed_ms` is when it or its node last went up or down.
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
    """The end of its node's maintenance window. Until then, being down does not trigger a rebuild."""
    writable: bool = True
    """Whether the device accepts new fragments while it is up. False if it is draining or read-only."""
    free_space: FreeSpace = FreeSpace.AMPLE
    has_failed: bool = False
    """Whether it is down because it has failed itself, and not just because its node is away."""

    @property
    def is_placeable(self) -> bool:
        """Whether new layouts include the device. Being down is not enough to exclude it."""
        return self.writable and self.weight > 0 and self.health is not DeviceHealth.LOST

    def to_layout_device(self) -> LayoutDevice:
        return LayoutDevice(device=self.device, node=self.node, weight=self.weight, zone=self.zone, rack=self.rack)


class Topology(Protocol):
    """Provides the cluster's topology from memory. Calls are cheap, and results may be slightly stale."""

    @property
    def local_node(self) -> NodeId: ...

    def devices(self) -> Mapping[DeviceId, DeviceView]:
        """All devices that are or were members."""
        ...

    def layout(self) -> Layout:
        """Returns the newest layout. Raises Unavailable blocks.no_layout before the cluster has devices."""
        ...

    def layout_of(self, epoch: LayoutEpoch) -> Layout | None:
        """Returns the layout of an epoch that blocks may still reference, or None if this node lacks it."""
        ...

    def goal(self, bucket: str) -> Goal:
        """Returns the bucket's survival goal: the kind of failure domain whose loss its objects must survive."""
        ...


def goal_domains(topology: Topology, goal: Goal) -> dict[DeviceId, Hashable]:
    """Maps each device to its failure domain at the goal's level. The result is empty if there is no goal."""
    return {} if goal is Goal.NONE else domains_by_device(topology.devices().values(), goal)


def layout_devices(views: Sequence[DeviceView]) -> list[LayoutDevice]:
    """Returns the devices that a new layout includes."""
    return [view.to_layout_device() for view in views if view.is_placeable]
