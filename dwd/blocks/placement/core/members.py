"""Applies hypothetical changes to a list of devices, to preview how blocks would be placed afterward.

A change can add nodes, remove nodes or devices, and set new weights.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import field, replace
from statistics import median

from dwd.base.errors import AlreadyExists, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import ID_BITS, DeviceId, NodeId, hex_id
from dwd.blocks.placement.core.layout import LayoutDevice

DEVICES_ADDED_MAX = 65_535
WEIGHT_MAX = (1 << 32) - 1


@frozen
class AddedNode:
    """A hypothetical node. `weight` applies to each device, and 0 means the median of the existing devices."""

    name: str
    zone: str = ""
    rack: str = ""
    weight: int = 0
    devices: int = 1

    @property
    def node(self) -> NodeId:
        return NodeId(_derive_id("node", self.name))


@frozen
class WhatIf:
    added: tuple[AddedNode, ...] = ()
    removed_nodes: frozenset[NodeId] = frozenset()
    removed_devices: frozenset[DeviceId] = frozenset()
    weights: Mapping[DeviceId, int] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.added or self.removed_nodes or self.removed_devices or self.weights)

    def apply_to(self, members: Sequence[LayoutDevice]) -> list[LayoutDevice]:
        """Returns the device list that results from applying these changes to `members`.

        Raises NotFound for an unknown device, InvalidArgument for a bad weight or node, and AlreadyExists for a node
        that is added twice.
        """
        member_ids = {device.device for device in members}
        for device in (*self.removed_devices, *self.weights):
            if device not in member_ids:
                raise NotFound("layout.no_such_device", f"device {hex_id(device)} is not among the layout's devices")
        if any(not 0 <= weight <= WEIGHT_MAX for weight in self.weights.values()):
            raise InvalidArgument("layout.bad_weight", f"a weight must be between 0 and {WEIGHT_MAX}")
        staying = [
            replace(device, weight=self.weights.get(device.device, device.weight))
            for device in members
            if device.node not in self.removed_nodes and device.device not in self.removed_devices
        ]
        median_weight = round(median(device.weight for device in members)) if members else 1
        for added in self.added:
            staying += _create_devices(added, median_weight)
        if len({device.device for device in staying}) != len(staying):
            raise AlreadyExists("layout.node_twice", "a node is added twice")
        return [device for device in staying if device.weight > 0]


def _create_devices(added: AddedNode, median_weight: int) -> list[LayoutDevice]:
    if not added.name or not 0 < added.devices <= DEVICES_ADDED_MAX or not 0 <= added.weight <= WEIGHT_MAX:
        raise InvalidArgument(
            "layout.bad_node", "a node to add needs a name, and a device count and weight within the limits"
        )
    return [
        LayoutDevice(
            device=DeviceId(_derive_id("device", f"{added.name}/{number}")),
            node=added.node,
            weight=added.weight or median_weight,
            zone=added.zone,
            rack=added.rack,
        )
        for number in range(added.devices)
    ]


def _derive_id(kind: str, name: str) -> int:
    """Derives a deterministic id for a hypothetical node or device."""
    return int.from_bytes(hashlib.sha256(f"{kind} {name}".encode()).digest()) % (1 << ID_BITS) or 1
