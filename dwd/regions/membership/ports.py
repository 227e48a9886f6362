"""The interface for requests between regions."""

from collections.abc import Awaitable, Callable
from enum import IntEnum
from typing import Any, ClassVar, Protocol

from dwd.base.frozen import frozen
from dwd.base.regions import Region

UNKNOWN_METHOD = "rpc.unknown_method"
"""The error code returned when no node of a region supports the request type."""


class Audience(IntEnum):
    """The regions that may send a request type. Each level includes the previous ones."""

    MEMBERS = 0
    STALE = 1
    """Also allows a region that was forcibly failed over, and has not learned of that yet."""
    REMOVED = 2
    """Also allows a removed region."""


@frozen
class Ask[Answer]:
    """The base class of idempotent requests to another region. The type parameter is the type of the reply.

    Each request class and reply class needs a protobuf message with the same name and fields (`dwd.meta.codec`).
    """

    audience: ClassVar[Audience] = Audience.MEMBERS
    bulk: ClassVar[bool] = False
    """Whether the request is large, and uses a separate connection so that it does not delay small ones."""
    carries_objects: ClassVar[bool] = False
    """Whether the request transfers object data.

    Such a request can be slow, because many transfers may share the link. It may therefore run past its deadline as
    long as the peer answers pings.
    """
    node_errors: ClassVar[tuple[str, ...]] = ()
    """The error codes that may be specific to one node. They cause a retry on the region's next node."""


class Links(Protocol):
    """This node's connections to the other regions."""

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        """Sends a request to any node of the region, and returns the reply.

        Raises the handler's DwError. Raises Unavailable or DeadlineExceeded if no node answers, although one may have
        executed the request.
        """
        ...

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        """Registers a request type's handler, which is passed the calling region, as authenticated by certificate."""
        ...
