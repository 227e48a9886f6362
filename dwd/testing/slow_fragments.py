"""Devices that answer, but slowly: every read and write of this node's fragments takes so much longer."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import DeviceId
from dwd.blocks.devices.fragments import Fetched, Purpose, PutFragment
from dwd.blocks.devices.service import LocalFragments
from dwd.blocks.devices.volumes.fragment import FragmentKey


class SlowFragments(LocalFragments):
    """`LocalFragments` behind a delay that may change while it serves."""

    def __init__(self, clock: Clock, delay_seconds: Callable[[], float]) -> None:
        super().__init__(clock)
        self._delay_seconds = delay_seconds

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        await self._wait()
        await super().put(fragment, deadline=deadline)

    async def put_many(self, fragments: Sequence[PutFragment], *, deadline: float) -> list[DwError | None]:
        await self._wait()
        return await super().put_many(fragments, deadline=deadline)

    async def get(
        self,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Fetched:
        await self._wait()
        return await super().get(device, key, offset=offset, length=length, deadline=deadline, purpose=purpose)

    def cached(self, device: DeviceId, key: FragmentKey, offset: int, length: int) -> Fetched | None:
        return None if self._delay_seconds() > 0 else super().cached(device, key, offset, length)

    async def _wait(self) -> None:
        seconds = self._delay_seconds()
        if seconds > 0:
            await asyncio.sleep(seconds)
