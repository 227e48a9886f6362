"""What an S3 server leaves to the servers of other regions."""

from __future__ import annotations

from typing import Protocol

from dwd.base.regions import Region
from dwd.gateway.body import BodySource
from dwd.gateway.core.head import RequestHead
from dwd.gateway.exchange import Reply
from dwd.gateway.telemetry import AccessRecord


class OtherRegions(Protocol):
    """A multipart upload goes on through any region, and is carried out by the one in which it began."""

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that has to carry the request out, if any."""
        ...

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Calls `S3Server.carry_out` there. Raises Unavailable, OutcomeUnknown, and as `BodySource.read` does."""
        ...
