"""What an S3 server leaves to other servers: to the one in its daemon, and to those of other regions."""

from __future__ import annotations

from typing import Protocol

from dwd.api.s3.body import BodySource
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.regions import Region
from dwd.net.middleware.request import Request


class MainServer(Protocol):
    """The server that can do everything, and counts the requests of each caller for the whole node."""

    def is_needed(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether the request has to be carried out there. It is asked before anything is authenticated."""
        ...

    def suspects(self, request: Request) -> bool:
        """Returns whether its checks want to see this caller. It is asked once the caller is authenticated."""
        ...

    async def carry_out(self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord) -> Reply:
        """Calls `S3Server.carry_out` there. Raises Unavailable, OutcomeUnknown."""
        ...

    async def keep_rate(self, caller: str) -> None:
        """Calls `S3Server.keep_rate` there."""
        ...


class OtherRegions(Protocol):
    """A multipart upload goes on through any region, and is carried out by the one in which it began."""

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that has to carry the request out, if any."""
        ...

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Calls `S3Server.carry_out` there. Raises Unavailable, OutcomeUnknown, and as `BodySource.read` does."""
        ...
