"""Interfaces for forwarding S3 requests: from a gateway worker process to the daemon, or to another region."""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Protocol

from dwd.api.s3.body import BodySource
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.regions import Region
from dwd.net.middleware.request import Request


class MainServer(Protocol):
    """The daemon's S3 server, as a gateway worker process sees it.

    It supports every operation and enforces rate limits for the whole node.
    """

    def is_needed(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether the main server must handle the request. This is called before authentication."""
        ...

    def decides_conditions(self) -> bool:
        """Returns whether the main server must handle conditional writes, because other regions may race with them."""
        ...

    def suspects(self, request: Request) -> bool:
        """Returns whether intrusion detection suspects the caller or its network.

        If so, the main server must check the request. This is called after authentication.
        """
        ...

    async def carry_out(self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord) -> Reply:
        """Executes the request on the main server, through `S3Server.carry_out`. Raises Unavailable, OutcomeUnknown."""
        ...

    async def keep_rate(self, caller: str) -> None:
        """Enforces the caller's rate limit through `S3Server.keep_rate` on the main server."""
        ...


class ReplayableBody:
    """A `BodySource` that keeps what is read, so that a worker can still forward the request after parsing it."""

    def __init__(self, source: BodySource, forward: Callable[[BodySource], Awaitable[Reply]]) -> None:
        self._source, self._forward = source, forward
        self._pieces = deque[bytes]()
        self._is_replaying = False

    @property
    def ready(self) -> bool:
        return self._source.ready

    async def read(self) -> bytes:
        if self._is_replaying:
            return self._pieces.popleft() if self._pieces else await self._source.read()
        self._pieces.append(await self._source.read())
        return self._pieces[-1]

    async def forward(self) -> Reply:
        """Has the main server execute the request from its start. Raises as `MainServer.carry_out` does."""
        self._is_replaying = True
        return await self._forward(self)


def keep_for_forwarding(
    main: MainServer, operation: Operation, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord
) -> BodySource:
    """Returns a `ReplayableBody` if the body may have conditions that only the main server can have decided."""
    if operation is not Operation.DELETE_OBJECTS or not main.decides_conditions():
        return body
    return ReplayableBody(body, lambda again: main.carry_out(target, headers, again, record))


class OtherRegions(Protocol):
    """Forwards multipart upload requests to the region in which the upload began."""

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that must handle this multipart upload request, or None to handle it locally."""
        ...

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Executes the request in region `home`. Raises Unavailable, OutcomeUnknown, and `BodySource.read`'s errors."""
        ...
