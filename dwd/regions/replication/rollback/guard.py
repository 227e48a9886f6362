"""Blocks requests to and from other regions while this region may be running on rolled-back disks."""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.regions import Region
from dwd.regions.membership.ports import Ask, Links
from dwd.regions.replication.object_replicator import LOCAL_SECONDS


class Requirement(Protocol):
    """A check that raises DwError if traffic with the peer is not allowed."""

    async def __call__(self, peer: Region, *, deadline: float) -> None: ...


@frozen(kw_only=False)
class GuardedLinks:
    """A wrapper for `Links` that calls the check `require` before it sends or serves each request."""

    links: Links
    require: Requirement
    clock: Clock

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        await self.require(region, deadline=deadline)
        return await self.links.ask(region, request, deadline=deadline)

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        async def check_and_handle(asker: Region, request: R) -> object:
            await self.require(asker, deadline=self.clock.monotonic() + LOCAL_SECONDS)
            return await handler(asker, request)

        self.links.serve(kind, check_and_handle)
