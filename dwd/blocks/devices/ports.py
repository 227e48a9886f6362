"""Defines the interfaces to a node's own storage devices.

The code that serves a device runs either in the daemon or in a separate process.
"""

from collections.abc import Collection, Sequence
from typing import Protocol

from dwd.base.blocks import Owner
from dwd.base.errors import DwError
from dwd.base.ids import DeviceId, LayoutEpoch, Stamp
from dwd.blocks.devices.core.scrub_schedule import ScrubState
from dwd.blocks.devices.device_facts import DeviceStats
from dwd.blocks.devices.fragments import CopyKey, Fetched, Fragments, PutFragment
from dwd.blocks.devices.pacing import Pacing
from dwd.blocks.devices.purges import Purging
from dwd.blocks.devices.volumes.fragment import FragmentKey


class DeviceService(Fragments, Purging, Protocol):
    """The operations on this node's devices. Its implementation, `LocalFragments`, documents the methods."""

    pacing: Pacing

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]: ...

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        """Serves a client read from the page cache, or returns None."""
        ...

    def writable(self) -> list[DeviceId]:
        """Returns the IDs of the devices that are open for writing."""
        ...

    async def aged(
        self, device: DeviceId, after: FragmentKey, limit: int, before: Stamp
    ) -> list[tuple[CopyKey, Owner | None]]:
        """Lists up to `limit` fragments whose blocks were created before the timestamp `before`.

        The listing starts after the key `after`. Each fragment comes with its block's owner, or None if that is
        unreadable.
        """
        ...

    async def raise_fence(self, device: DeviceId, epoch: LayoutEpoch) -> None:
        """Makes the device reject writes that use a layout (block placement table) older than the version `epoch`."""
        ...

    async def set_trash_bytes(self, device: DeviceId, size: int) -> None:
        """Tells the device how much of its data only the trash keeps."""
        ...

    async def stats(self, *, recount: bool = True) -> tuple[DeviceStats, ...]: ...


class Scrubbing(Protocol):
    """Controls the scrubs of this node's devices. Its implementation, `ScrubWorker`, documents the methods."""

    @property
    def period_days(self) -> float: ...

    def states(self) -> dict[DeviceId, tuple[ScrubState, float]]:
        """Returns each device's scrub state and recent rate in bytes per second."""
        ...

    async def order(self, order: str, devices: Collection[DeviceId], *, full_speed: bool) -> None:
        """Starts a scrub of each of `devices` for the job named `order`, unless that job already started one."""
        ...

    async def drop_order(self, order: str) -> None:
        """Turns the running scrubs that the job `order` requested into ordinary ones, at the usual rate."""
        ...
