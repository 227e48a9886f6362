"""Purges: a device searches its volumes for deleted fragments of some buckets, and compacts those that hold any.

A purge is ordered by asking how far it is. The worker "blocks.compaction" carries it out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from dwd.base.errors import Busy, StorageFailed, Unavailable
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.devices.device import Device
from dwd.devices.device_facts import DeviceState
from dwd.devices.volumes.search import VolumeSearch
from dwd.placement.topology import Topology

ORDERS_MAX = 64
"""A device remembers so many purges. It forgets the oldest finished one first."""


class Purging(Protocol):
    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        """Begins the purge `order` unless the device knows it. Returns how many volumes are left; 0 means done.

        Raises StorageFailed for a device that takes no writes, Unavailable, Busy and DeadlineExceeded.
        """
        ...


class NodePurging(Protocol):
    """`Purging` of a named node."""

    async def purge(
        self, node: NodeId, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float
    ) -> int: ...


class Purges:
    """The purges of this node's devices. `on_order` is called for each new one."""

    def __init__(self) -> None:
        self.on_order: Callable[[], None] = lambda: None
        self._orders: dict[DeviceId, dict[int, VolumeSearch]] = {}

    def order(self, device: Device, order: int, buckets: frozenset[str]) -> int:
        """Does as `Purging.purge`."""
        orders = self._of(device)
        if device.state is DeviceState.READ_ONLY:
            raise StorageFailed("blocks.device_read_only", f"device {hex_id(device.id)} is read-only")
        if order not in orders:
            if len(orders) >= ORDERS_MAX:
                if (done := next((one for one, search in orders.items() if not search.left), None)) is None:
                    raise Busy("blocks.too_many", f"device {hex_id(device.id)} has {ORDERS_MAX} purges to do")
                del orders[done]
            orders[order] = VolumeSearch(device.volumes, buckets)
            self.on_order()
        return orders[order].left

    def due(self, device: Device) -> VolumeSearch | None:
        """Returns the oldest purge of the device that is not done."""
        return next((search for search in self._of(device).values() if search.left), None)

    def _of(self, device: Device) -> dict[int, VolumeSearch]:
        """A device that was opened again has forgotten its purges."""
        volumes, orders = device.volumes, self._orders.setdefault(device.id, {})
        if any(search.volumes is not volumes for search in orders.values()):
            orders.clear()
        return orders


class PurgeRouter:
    """Implements `Purging` for every device of the cluster."""

    def __init__(self, topology: Topology, local: Purging, remote: NodePurging) -> None:
        self._topology, self._local, self._remote = topology, local, remote

    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        if (view := self._topology.devices().get(device)) is None:
            raise Unavailable("blocks.unknown_device", f"device {hex_id(device)} is not a member")
        if view.node == self._topology.local_node:
            return await self._local.purge(device, order, buckets, deadline=deadline)
        return await self._remote.purge(view.node, device, order, buckets, deadline=deadline)
