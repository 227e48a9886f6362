"""Sends an error response over TLS to connections that the limiter has rejected."""

import asyncio
import socket
from contextlib import suppress
from typing import cast

from dwd.base.units import KIB
from dwd.net.http.limiter import ConnectionLimiter
from dwd.net.http.sockets import has_sent_nothing

DISCARDED_BYTES_MAX = 256 * KIB
RESERVED_MAX, RESERVED_SHARE = 64, 8
"""The number of extra connections that may stay open only to receive an error response.

It is 1/RESERVED_SHARE of the connection limit, and at most RESERVED_MAX.
"""
SLOTS_MAX = 256
"""The maximum number of TLS connections that are being rejected at once, except during a connection flood.

Without it, one address that exceeds its per-address limit could use up the capacity that other clients need.
"""
FLOOD_SLOTS_MAX = 2_048
"""The maximum number of TLS connections that are being rejected at once during a flood.

Each rejection takes three round trips. With a low maximum, network latency rather than CPU would limit the rejection
rate.
"""
SILENT_SECONDS = 1.0


class RefusalSlots:
    """Limits the TLS connections that stay open only to receive an error response.

    Each such connection takes one slot. Some slots are always available. There is also one slot for every two
    connections that the listener could still admit.
    """

    def __init__(self, limiter: ConnectionLimiter) -> None:
        self._limiter = limiter
        self._reserved = min(RESERVED_MAX, 1 + limiter.limits.connections // RESERVED_SHARE)
        self.connections: set[socket.socket] = set()

    def count_free(self, *, is_flood: bool = False) -> int:
        slots_max = FLOOD_SLOTS_MAX if is_flood else SLOTS_MAX
        return min(slots_max, self._reserved + self._count_unused_permits() // 2) - len(self.connections)

    def is_listener_full(self) -> bool:
        """Returns whether all connection permits and all reserved slots are in use.

        A single address that has reached its per-address limit cannot cause this.
        """
        return len(self.connections) >= self._reserved + self._count_unused_permits()

    def evict_silent(self) -> None:
        """Ends the connections that have not begun their handshakes in time. Their tasks then free the slots."""
        for connection in self.connections:
            if has_sent_nothing(connection, SILENT_SECONDS):
                with suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)

    def _count_unused_permits(self) -> int:
        return self._limiter.limits.connections - self._limiter.count


class RefusalProtocol(asyncio.Protocol):
    """Sends a fixed response when a request's first bytes arrive.

    The client must close the connection. If the server closed it, a reset could overtake the response.
    """

    def __init__(self, response: bytes) -> None:
        self._response, self._received_bytes = response, 0
        self._transport: asyncio.Transport | None = None
        self.closed = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._transport is not None and not self._received_bytes:
            self._transport.write(self._response)
        elif self._received_bytes > DISCARDED_BYTES_MAX:
            self.abort()
        self._received_bytes += len(data)

    def connection_lost(self, _error: Exception | None, /) -> None:
        self._transport = None
        self.closed.set()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()
