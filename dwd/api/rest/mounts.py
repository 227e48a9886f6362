"""Lets another package, such as the web console, serve all requests under one path prefix of the admin listener.

The mounted handler authenticates those requests itself.
"""

from collections.abc import Callable
from typing import Protocol

from dwd.api.s3.body import BodySource
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.frozen import frozen
from dwd.net.http.proxies import Sender
from dwd.net.middleware.request import Request


@frozen
class MountRequest:
    """An HTTP request for a mounted handler. The handler writes the caller and any error into `record`."""

    head: RequestHead
    body: BodySource
    record: AccessRecord
    request: Request
    """The middleware's description of the request. The mounted handler must run it through the middleware."""
    secure: bool
    """Whether the request came over TLS, either to this listener or to a proxy in front of it."""
    private: bool
    """Whether the connection is safe from eavesdropping."""
    client: Sender | None = None
    """The client as access policies see it, which trusted proxies may have reported."""
    admit_user: Callable[[float], None] = lambda _share: None
    """Counts the request as a user's. Raises Busy if users already hold this share of one of the listener's limits."""


class Mount(Protocol):
    """A handler for all requests under one path prefix."""

    async def answer(self, incoming: MountRequest) -> Reply:
        """Handles an HTTP request under the mount's path prefix."""
        ...

    async def close(self) -> None:
        """Ends the streaming responses that would otherwise stay open."""
        ...
