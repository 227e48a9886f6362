"""Defines the authorization check that the server runs before every call, and the server's limits."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.net.pki.peers import Peer

Behaviour = Callable[[Any, Any], Any]
"""A handler of gRPC: it takes the request and the context of its call."""


class Admission(Protocol):
    """Decided by the composition of the node, from membership and the method's service."""

    def check(self, peer: Peer, method: str) -> None:
        """`method` is gRPC's full name, "/dwd.raft.v1.Raft/Stream". Raises PermissionDenied, and Unavailable where it
        cannot be told now. Must not block: it is asked again every second for each stream that is open.
        """
        ...


class Bearers(Protocol):
    """Tells callers by their tokens, for a server that asks for no certificates. Must not block."""

    def identify(self, authorization: str) -> Peer:
        """Returns who sent this header. Raises Unauthenticated, Unavailable."""
        ...

    def keep_rate(self, peer: Peer) -> None:
        """Counts one call. Raises Busy where the caller makes too many."""
        ...


class CallInterceptor(Protocol):
    """Passes the calls of operators through the middleware's checks and observers."""

    def wrap(self, method: str, behaviour: Behaviour, *, takes_stream: bool) -> Behaviour:
        """Returns what is to run for each admitted call. It is asked once for a method."""
        ...

    async def refuse(
        self, method: str, context: Any, peer: Peer | None, error: DwError, message: Any = None
    ) -> DwError:
        """Is told of a call that was not admitted, with its message if read. Returns the error for its caller."""
        ...


@frozen
class Limits:
    """Over these, a call is refused with Busy before anything is done for it."""

    calls_max: int = 2_000
    """Calls of all peers at once, streams included."""
    calls_per_peer_max: int = 1_000
    streams_per_connection: int = 1_000
    """HTTP/2 streams; more wait at the client."""
    connections_max: int = 2_048
    """TCP connections, in the handshake or after it; more are closed as they come."""
    wide_area: bool = False
    """Callers may be behind slow links, and get more time to answer a ping."""
