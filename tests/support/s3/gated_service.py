"""An object service whose requests a test can hold."""

import asyncio

from dwd.objects.access.actions import Action
from dwd.objects.values import BucketInfo, Caller
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_objects import MemoryObjects


class Gated(MemoryObjects):
    """Stops every look at a bucket until told to go on; can fail reads half-way."""

    def __init__(self) -> None:
        super().__init__(SystemClock())
        self.gate = asyncio.Event()
        self.waiting = 0

    async def bucket(
        self,
        caller: Caller,
        bucket: str,
        *,
        action: Action | None = Action.LIST_BUCKET,
        key: str | None = None,
        deadline: float,
    ) -> BucketInfo:
        self.waiting += 1
        await self.gate.wait()
        return await super().bucket(caller, bucket, action=action, key=key, deadline=deadline)
