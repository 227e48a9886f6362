"""Keeps a fast repair from overrunning the space that is left to clients (`dwd.blocks.placement.client_space`).

A device reports that it is short of space only after some seconds. Meanwhile, each shard leader gives fragments that
add no protection only its own share of the space above the limit.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.placement.client_space import FREE_SHARES, HYSTERESIS_SHARE
from dwd.blocks.placement.topology import FreeSpace, Topology

REFRESH_SECONDS = 5.0


@frozen
class DeviceSpace:
    """The bytes that clients may still write to a device, and the bytes of its fragments."""

    free: int
    used: int


class SpaceBudget:
    """Shares out the devices' free space. `fetch_spaces` returns the space of all devices that respond."""

    def __init__(
        self, *, fetch_spaces: Callable[[], Awaitable[Mapping[DeviceId, DeviceSpace]]], topology: Topology, clock: Clock
    ) -> None:
        self._fetch_spaces, self._topology, self._clock = fetch_spaces, topology, clock
        self._spaces: Mapping[DeviceId, DeviceSpace] = {}
        self._taken = Counter[DeviceId]()
        self._nodes, self._refresh_at, self._refreshing = 1, -math.inf, asyncio.Lock()

    async def try_take(self, device: DeviceId, size: int, limit: FreeSpace) -> bool:
        """Takes `size` bytes of this node's share of the device, and returns False if that share is used up."""
        async with self._refreshing:
            if self._clock.monotonic() >= self._refresh_at:
                self._spaces = await self._fetch_spaces()
                self._nodes = len({view.node for view in self._topology.devices().values()})
                self._refresh_at = self._clock.monotonic() + REFRESH_SECONDS
                self._taken.clear()
        if (space := self._spaces.get(device)) is None:
            return False
        # The budget ends a little below the limit, so that the device reaches the limit and reports it.
        spare = space.free - (FREE_SHARES[limit] - HYSTERESIS_SHARE) * (space.free + space.used)
        if self._taken[device] >= spare / self._nodes:
            return False
        self._taken[device] += size
        return True
