"""The interfaces to a node's own devices, which run in the daemon or in separate processes."""

from __future__ import annotations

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

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None: ...

    def writable(self) -> list[DeviceId]: ...

    async def aged(
        self, device: DeviceId, after: FragmentKey, limit: int, before: Stamp
    ) -> list[tuple[CopyKey, Owner | None]]: ...

    async def raise_fence(self, device: DeviceId, epoch: LayoutEpoch) -> None: ...

    async def stats(self, *, recount: bool = True) -> tuple[DeviceStats, ...]: ...


class Scrubbing(Protocol):
    """Controls the scrubs of this node's devices. Its implementation, `ScrubWorker`, documents the methods."""

    @property
    def period_days(self) -> float: ...

    def states(self) -> dict[DeviceId, tuple[ScrubState, float]]: ...

    async def order(self, order: str, devices: Collection[DeviceId], *, full_speed: bool) -> None: ...

    async def drop_order(self, order: str) -> None: ...
