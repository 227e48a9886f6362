"""What an S3 server leaves to the servers of other regions."""

from __future__ import annotations

from typing import Protocol

from dwd.api.s3.body import BodySource
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.regions import Region


class OtherRegions(Protocol):
    """A multipart upload goes on through any region, and is carried out by the one in which it began."""

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that has to carry the request out, if any."""
        ...

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Calls `S3Server.carry_out` there. Raises Unavailable, OutcomeUnknown, and as `BodySource.read` does."""
        ...
