"""Interfaces for forwarding S3 requests: from a gateway worker process to the daemon, or to another region."""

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
    """The daemon's S3 server, as a gateway worker process sees it.

    It supports every operation and enforces rate limits for the whole node.
    """

    def is_needed(self, head: RequestHead, operation: Operation) -> bool:
        """Returns whether the main server must handle the request. This is called before authentication."""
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


class OtherRegions(Protocol):
    """Forwards multipart upload requests to the region in which the upload began."""

    def home_of(self, head: RequestHead) -> Region | None:
        """Returns the other region that must handle this multipart upload request, or None to handle it locally."""
        ...

    async def forward(self, home: Region, head: RequestHead, body: BodySource, record: AccessRecord) -> Reply:
        """Executes the request in region `home`. Raises Unavailable, OutcomeUnknown, and `BodySource.read`'s errors."""
        ...
