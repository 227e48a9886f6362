"""Issues short-lived, single-use tickets, each of which lets the requesting node open one bulk socket.

A bulk socket is a dedicated TCP connection for data between nodes. The server sends the ticket over gRPC as an offer:

    offer      [port u16][ticket (32)], big-endian
"""

import asyncio
import resource
import secrets
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum

from dwd.base.errors import Busy, PermissionDenied
from dwd.base.units import KIB

LANES_MIN, LANES_MAX = 128, 8_192
"""The bounds of `get_bulk_socket_limit`."""
SERVED_A_PROCESS = 1_536
"""The bulk sockets that a node serves by default for its daemon and for each device process, if descriptors allow."""
SOCKET_BYTES = 600 * KIB
"""The memory budget of each end of a bulk socket, for its buffers."""
CALL_BYTES = 64 * KIB
"""The memory budget of each end of the gRPC call that stays open with a bulk socket."""
TICKET_BYTES = 32
TICKET_SECONDS = 5.0
"""How long a ticket is valid."""
PART = "dwd-part"
"""The gRPC metadata key with which a call asks to be served by a specific device's process."""
HAS_PARTS = b"\1"
"""The first message that a server sends on a bulk socket if its node runs a separate process for each device."""
OFFER = struct.Struct(f">H{TICKET_BYTES}s")
SHOWN = struct.Struct(f">I{TICKET_BYTES}s")


def get_bulk_socket_limit(descriptors: int = 0) -> int:
    """Returns how many bulk sockets a process may open.

    `descriptors` is the file descriptor limit, by default the current one.
    """
    return min(LANES_MAX, max(LANES_MIN, (descriptors or resource.getrlimit(resource.RLIMIT_NOFILE)[0]) // 64))


class BulkMode(StrEnum):
    CLEAR = "clear"
    """Checksummed but not encrypted. Both nodes must ask for it."""
    OFF = "off"
    TLS = "tls"
    """Mutual TLS with the nodes' certificates."""

    def method(self, name: str) -> str:
        """Returns the name of the gRPC method that issues tickets in this mode.

        The name differs between the modes. If two nodes use different modes, the call fails and the stream uses gRPC.
        """
        return f"{name}Tls" if self is BulkMode.TLS else name


class Tickets:
    """The tickets of one listener. At most `limit` may be awaiting redemption or in use."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._issued: dict[bytes, tuple[str, asyncio.Future[socket.socket]]] = {}
        self._unredeemed: set[bytes] = set()

    @property
    def issued(self) -> int:
        """The number of tickets that await redemption or are in use."""
        return len(self._issued)

    @property
    def unredeemed(self) -> int:
        return len(self._unredeemed)

    @property
    def has_unredeemed(self) -> bool:
        """Whether any issued ticket has not yet been used to open a connection."""
        return bool(self._unredeemed)

    @contextmanager
    def issue(self, host: str) -> Iterator[tuple[bytes, asyncio.Future[socket.socket]]]:
        """Yields a new ticket, and a future of the connection that presents it from the IP address `host`.

        When the block exits, the ticket is revoked and the connection is closed. Raises Busy.
        """
        if len(self._issued) >= self._limit:
            raise Busy("bulk.too_many_lanes", f"this node has reached its limit of {self._limit} bulk connections")
        ticket = secrets.token_bytes(TICKET_BYTES)
        redeemed: asyncio.Future[socket.socket] = asyncio.get_running_loop().create_future()
        self._issued[ticket] = host, redeemed
        self._unredeemed.add(ticket)
        try:
            yield ticket, redeemed
        finally:
            del self._issued[ticket]
            self._unredeemed.discard(ticket)
            if redeemed.done() and not redeemed.cancelled():
                redeemed.result().close()

    def redeem(self, ticket: bytes, host: str, connection: socket.socket) -> None:
        """Passes the connection to the gRPC call that issued its ticket. Raises PermissionDenied for a bad ticket."""
        holder, redeemed = self._issued.get(ticket, (None, None))
        if redeemed is None or redeemed.done() or holder != host:
            raise PermissionDenied(
                "bulk.bad_ticket", "the ticket is unknown, already used, expired, or for another host"
            )
        self._unredeemed.remove(ticket)
        redeemed.set_result(connection)
