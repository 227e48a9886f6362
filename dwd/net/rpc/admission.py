"""Defines the authorization check that the server runs before every call, and the server's limits."""

from collections.abc import Callable
from typing import Any, Protocol

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.net.pki.peers import Peer

Behaviour = Callable[[Any, Any], Any]
"""A gRPC handler, which takes the request and the context of its call."""


class Admission(Protocol):
    """Authorizes calls, based on cluster membership and the method's service."""

    def check(self, peer: Peer, method: str) -> None:
        """Raises PermissionDenied if the peer may not call `method`, or Unavailable if that cannot be determined now.

        `method` is a full name such as "/dwd.raft.v1.Raft/Stream". The check must not block, because it repeats every
        second for each open stream.
        """
        ...


class Bearers(Protocol):
    """Authenticates callers by bearer token, for a server without client certificates. Must not block."""

    def identify(self, authorization: str) -> Peer:
        """Returns the caller that an Authorization header identifies. Raises Unauthenticated or Unavailable."""
        ...

    def keep_rate(self, peer: Peer) -> None:
        """Counts one call against the caller's rate limit. Raises Busy if the limit is exceeded."""
        ...


class CallInterceptor(Protocol):
    """Passes the calls of operators through the middleware's checks and observers."""

    def wrap(self, method: str, behaviour: Behaviour, *, takes_stream: bool) -> Behaviour:
        """Wraps the handler `behaviour` in the middleware, for admitted calls. It is called once per method."""
        ...

    async def refuse(
        self, method: str, context: Any, peer: Peer | None, error: DwError, message: Any = None
    ) -> DwError:
        """Reports a rejected call, with the request `message` if it was read. Returns the error to send."""
        ...


@frozen
class Limits:
    """The server's limits. A call beyond them fails with Busy before any work is done."""

    calls_max: int = 2_000
    """The most concurrent calls from all peers, including streams."""
    calls_per_peer_max: int = 1_000
    uncounted_streams: frozenset[str] = frozenset()
    """The streaming methods that limit their own calls. The two limits above ignore them."""
    streams_per_connection: int = 1_000
    """The most HTTP/2 streams per connection. Further streams wait at the client."""
    connections_max: int = 2_048
    """The most TCP connections, including those still in the handshake. Further ones are closed on arrival."""
    wide_area: bool = False
    """Whether callers may be behind slow links. They then get more time to answer a ping."""
    bulk_streams: frozenset[str] = frozenset()
    """The streaming methods for bulk data. They leave a share of the connections and calls to Raft and operators."""
    count_peers: Callable[[], int] | None = None
    """Returns the current number of other nodes, for which connections are reserved."""
    calls_grow: bool = False
    """Whether the streams that other nodes keep open come on top of `calls_max`."""
