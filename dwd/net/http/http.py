"""Configures aiohttp's low-level HTTP server for this node's listeners.

One handler receives all requests, with their raw targets and unmodified bodies. A connection is reused only if the
server can tell where the current request's body ends, and so where the next request starts.

Hazard: by default, aiohttp decompresses bodies sent with `Content-Encoding: gzip`, which would change the stored bytes.
So `auto_decompress` must stay off.
"""

import asyncio
import socket
import struct
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import lru_cache, partial
from typing import Any

from aiohttp import web

from dwd.base.frozen import frozen
from dwd.base.numbers import parse_number
from dwd.base.units import KIB
from dwd.net.http.limiter import Permit
from dwd.net.http.protocol import GuardedProtocol, create_tracked_request
from dwd.net.http.proxies import Sender
from dwd.net.http.sockets import get_peer_host

DRAIN_BYTES_MAX = 256 * KIB
"""The largest rejected body that is read and discarded to keep the connection open. A larger body closes it."""

KEPT_HEAD_BYTES_MAX = 8 * KIB
"""A connection stays open only if the request's head (target and headers) is at most this size, which is AWS's limit.

The limit exists because an idle connection keeps about two copies of its last head in memory.
"""

_BYTES_ACKED = struct.Struct("=120xQ")


@frozen
class HttpLimits:
    """The limits of one connection. Times are in seconds, and sizes in bytes."""

    keep_alive_seconds: float = 75.0
    linger_seconds: float = 3.0
    """How long bytes of a refused body are read and dropped, so that the client sees the answer."""
    header_line_bytes_max: int = 16 * KIB
    header_lines_max: int = 256
    read_buffer_bytes: int = 256 * KIB


class HttpServer(web.Server):
    """Creates the protocol for each connection.

    `malformed` builds the response to invalid HTTP or oversized headers. If `cancels` is set, a request is canceled
    when its client disconnects.
    """

    def __init__(
        self,
        handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]],
        malformed: Callable[[], web.StreamResponse],
        limits: HttpLimits,
        *,
        cancels: bool = False,
    ) -> None:
        """Must be called on the running event loop."""
        super().__init__(handler, handler_cancellation=cancels, loop=asyncio.get_running_loop())
        self._malformed = malformed
        self._limits = limits
        self.request_factory = partial(create_tracked_request, self.request_factory)

    def has_unsent_bytes(self) -> bool:
        """Returns whether any response is still buffered in this process for a slow client."""
        return any(
            client.transport is not None and client.transport.get_write_buffer_size() for client in self.connections
        )

    def create_protocol(self, place: Permit) -> GuardedProtocol:
        limits = self._limits
        return _Protocol(
            self,
            place,
            self._malformed,
            loop=asyncio.get_running_loop(),
            access_log=None,
            auto_decompress=False,
            keepalive_timeout=limits.keep_alive_seconds,
            lingering_time=limits.linger_seconds,
            max_line_size=limits.header_line_bytes_max,
            max_field_size=limits.header_line_bytes_max,
            max_headers=limits.header_lines_max,
            read_bufsize=limits.read_buffer_bytes,
        )


class _Protocol(GuardedProtocol):
    """A connection that responds to unparsable input itself, and passes all valid requests to the handler."""

    __slots__ = ("_malformed", "sender")

    def __init__(
        self, manager: HttpServer, place: Permit, malformed: Callable[[], web.StreamResponse], **settings: Any
    ) -> None:
        super().__init__(manager, place, **settings)
        self._malformed = malformed
        self.sender = Sender()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        name, tls = transport.get_extra_info("peername"), transport.get_extra_info("ssl_object")
        self.sender = replace(
            self._place.proxied or Sender(address=get_peer_host(name) if isinstance(name, tuple) else ""),
            tls_version=(tls.version() or "").removeprefix("TLSv") if tls is not None else "",
        )
        super().connection_made(transport)

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Returns the response for a malformed request, or resets the connection if a response has started."""
        del status, exc, message
        if request.writer is not None and request.writer.output_size > 0:
            # Another answer now would be taken for the rest of the one that was begun.
            raise ConnectionResetError("the response has already started")
        return self._malformed()


def sender_of(request: web.BaseRequest) -> Sender:
    protocol = request.protocol
    return protocol.sender if isinstance(protocol, _Protocol) else Sender()


def acknowledged_bytes(connection: socket.socket) -> int:
    """Returns the total bytes that the TCP peer has acknowledged, or 0 if the connection is gone.

    The transport's buffer size is a poor measure of progress. With TLS, whole buffers move to an underlying transport
    that cannot be queried.

    Source: `struct tcp_info` in linux/tcp.h, `tcpi_bytes_acked`.
    """
    try:
        (count,) = _BYTES_ACKED.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.size))
    except OSError, ValueError, struct.error:  # a kernel without the counter answers with a shorter structure
        return 0
    return int(count)


def has_ack_counter(connection: socket.socket) -> bool:
    """Returns whether the kernel has the counter that `acknowledged_bytes` reads."""
    try:
        return len(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.size)) == _BYTES_ACKED.size
    except OSError, ValueError:
        return False


def join_headers(request: web.BaseRequest) -> dict[str, str]:
    """Returns the headers by lowercase name, with repeated values joined by commas."""
    headers: dict[str, str] = {}
    for raw_name, raw_value in request.raw_headers:
        name = _header_name(raw_name)
        value = raw_value.decode("utf-8", "surrogateescape")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def can_keep_alive(request: web.BaseRequest, headers: dict[str, str]) -> bool:
    """Returns whether the connection can be reused after this response, at an acceptable cost.

    It assumes that the client keeps sending its body. The caller must first check that the client has not stalled and
    is not waiting for `100 Continue`.
    """
    if len(request.raw_path) + len("".join(headers.values())) > KEPT_HEAD_BYTES_MAX:
        return False
    payload = request.content
    if payload.is_eof():
        return True
    length = parse_number(headers.get("content-length", ""))
    return length is not None and length - payload.total_bytes <= DRAIN_BYTES_MAX


@lru_cache(maxsize=512)
def _header_name(raw: bytes) -> str:
    return raw.decode("latin-1").lower()
