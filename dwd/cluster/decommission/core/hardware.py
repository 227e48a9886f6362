"""Describes the cluster's devices for the estimates of repair time."""

from collections.abc import Collection, Iterable, Mapping

from dwd.base.ids import DeviceId
from dwd.blocks.healing.core.heal_settings import PACE
from dwd.blocks.healing.core.repair_time import Hardware
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.cluster.decommission.core.facts import Space
from dwd.meta.core.control.queries import Topology


def describe_hardware(
    topology: Topology, spaces: Mapping[DeviceId, Space], planned: Iterable[LayoutDevice] = ()
) -> Hardware:
    """Describes the registered and the `planned` devices. One that has not reported is taken to be like most others."""
    nodes = {row.device: row.node for row in topology.devices} | {member.device: member.node for member in planned}
    most_rotate = 2 * sum(space.is_rotating for space in spaces.values()) > len(spaces)
    return Hardware(
        nodes=nodes,
        leaders=max(1, min(len(topology.shard_map.ranges), len(topology.nodes))),
        rotating=frozenset(d for d in nodes if (spaces[d].is_rotating if d in spaces else most_rotate)),
        paces={device: pace for device, node in nodes.items() if (pace := PACE.effective_value(topology, node=node))},
    )


def list_unreadable_devices(views: Collection[DeviceView]) -> set[DeviceId]:
    """Returns the devices whose fragments would have to be decoded instead of copied."""
    return {view.device for view in views if view.health is not DeviceHealth.UP}
