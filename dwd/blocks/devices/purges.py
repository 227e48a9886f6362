"""Purges: a device searches its volumes for deleted fragments of some buckets, and compacts those that hold any.

A purge is ordered by asking how far it is. The worker "blocks.compaction" carries it out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, StorageFailed, Unavailable
from dwd.base.ids import DeviceId, NodeId, hex_id, stamp_of
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceState
from dwd.blocks.devices.orphan_search import BlockRows, OrphanSearch
from dwd.blocks.devices.volumes.search import VolumeSearch
from dwd.blocks.placement.topology import Topology

CLOCK_MARGIN_MS = 60_000
"""The id of a block has the time of its writer, whose clock may be ahead."""
ORDERS_MAX = 64
"""A device remembers so many purges. It forgets the oldest finished one first."""


class Purging(Protocol):
    async def purge(self, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float) -> int:
        """Begins the purge `order` unless the device knows it. Returns how many volumes are left; 0 means done.

        Raises StorageFailed for a device that takes no writes, Unavailable, Busy and DeadlineExceeded.
        Raises Conflict blocks.orphans_left when it is done, and fragments of the buckets remain that no row names.
        """
        ...


class NodePurging(Protocol):
    """`Purging` of a named node."""

    async def purge(
        self, node: NodeId, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float
    ) -> int: ...


class Purge:
    """Looks for orphans first. So whatever is deleted during that look is found in the volumes afterwards."""

    def __init__(self, device: Device, buckets: frozenset[str], clock: Clock) -> None:
        self.volumes, self._buckets = device.volumes, buckets
        self.orphans = OrphanSearch(device, buckets, stamp_of(clock.unix_ms() + CLOCK_MARGIN_MS), clock)
        self.waits = False
        """The last step made no progress."""
        self._search: VolumeSearch | None = None

    @property
    def left(self) -> int:
        return 1 if self._search is None else self._search.left

    async def step(self, shards: BlockRows) -> int | None:
        """Does as `VolumeSearch.step`."""
        if not self.orphans.done:
            self.waits = not await self.orphans.step(shards)
            return None
        self._search = self._search or VolumeSearch(self.volumes, self._buckets)
        return await self._search.step()


class Purges:
    """The purges of this node's devices. `on_order` is called for each new one."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.shards: BlockRows | None = None
        """No purge goes on until this is set."""
        self.on_order: Callable[[], None] = lambda: None
        self._orders: dict[DeviceId, dict[int, Purge]] = {}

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
            orders[order] = Purge(device, buckets, self._clock)
            self.on_order()
        if orders[order].orphans.found and not orders[order].left:
            raise Conflict("blocks.orphans_left", f"device {hex_id(device.id)} has fragments that no row names")
        return orders[order].left

    def due(self, device: Device) -> Purge | None:
        """Returns the oldest purge of the device that is not done."""
        return next((search for search in self._of(device).values() if search.left), None)

    def _of(self, device: Device) -> dict[int, Purge]:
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
