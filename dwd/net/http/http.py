"""Configures aiohttp's low-level HTTP server for every listener of this node: the raw request target, bodies as they
came, one handler for all requests, and a connection that is kept only when the next request can be found on it.

Hazard: aiohttp would by default unpack bodies sent with Content-Encoding: gzip (auto_decompress).
"""

from __future__ import annotations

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
from dwd.net.http.protocol import GuardedProtocol, announced
from dwd.net.http.proxies import Sender

DRAIN_BYTES_MAX = 256 * KIB
"""A refused body up to this size is read and dropped to keep the connection; a larger one costs the connection."""

KEPT_HEAD_BYTES_MAX = 8 * KIB
"""A connection holds its last head, about twice, until the next one comes; one with a larger head is not kept. AWS
allows no larger ones.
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
    """Makes the protocol of each connection. `malformed` answers what is not HTTP, or whose head is over the limits.
    `cancels`: a request is given up as soon as its client is gone.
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
        self.request_factory = partial(announced, self.request_factory)

    def has_unsent_bytes(self) -> bool:
        """Returns whether the end of some answer still waits in this process for a slow client."""
        return any(one.transport is not None and one.transport.get_write_buffer_size() for one in self.connections)

    def protocol(self, place: Permit) -> GuardedProtocol:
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
    """Answers only input that never became a request. The handler answers everything else."""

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
            self._place.proxied or Sender(address=name[0] if isinstance(name, tuple) else ""),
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
        del status, exc, message
        if request.writer is not None and request.writer.output_size > 0:
            # Another answer now would be taken for the rest of the one that was begun.
            raise ConnectionResetError("the response has already started")
        return self._malformed()


def sender_of(request: web.BaseRequest) -> Sender:
    protocol = request.protocol
    return protocol.sender if isinstance(protocol, _Protocol) else Sender()


def acknowledged_bytes(connection: socket.socket) -> int:
    """How much of what was ever sent on a TCP connection the other end has acknowledged; 0 once the connection is gone.

    A transport's own count of what waits says less. Over TLS, bytes leave it for the transport below, which nobody can
    ask, a whole buffer at a time.

    Source: `struct tcp_info` in linux/tcp.h, `tcpi_bytes_acked`.
    """
    try:
        (count,) = _BYTES_ACKED.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.size))
    except (OSError, struct.error):  # a kernel without the counter answers with a shorter structure
        return 0
    return int(count)


def counts_acknowledged_bytes(connection: socket.socket) -> bool:
    """Returns whether the kernel has the counter that `acknowledged_bytes` reads."""
    try:
        return len(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_ACKED.size)) == _BYTES_ACKED.size
    except OSError:
        return False


def joined_headers(request: web.BaseRequest) -> dict[str, str]:
    """Values by lower-case name; those of a repeated header are joined by commas."""
    headers: dict[str, str] = {}
    for raw_name, raw_value in request.raw_headers:
        name = _header_name(raw_name)
        value = raw_value.decode("utf-8", "surrogateescape")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    return headers


def can_be_kept(request: web.BaseRequest, headers: dict[str, str]) -> bool:
    """Returns whether the connection can be reused after this response, at an acceptable cost. It assumes that the
    client keeps sending its body. The caller must first rule out one that waits for `100 Continue` or has gone silent.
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
