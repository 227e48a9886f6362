"""Pools HTTP connections to one S3 server, and translates connection failures into dwd errors.

Hazard: by default, aiohttp decompresses a body with Content-Encoding: gzip, follows redirects without signing the new
request, and normalizes URL paths. This module turns off all three.
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Mapping
from types import TracebackType
from typing import Self

import aiohttp
from yarl import URL

from dwd.base.clock import Clock, Rng
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.units import KIB
from dwd.base.version import VERSION
from dwd.net.http.egress import (
    PRIVATE,
    EgressPolicy,
    GuardedConnector,
    ProxyFailed,
    describe_refused_address,
    open_session,
)
from dwd.net.http.tls import client_context
from dwd.objects.s3client.core.requests import SignedRequest
from dwd.objects.s3client.core.retry_policy import AdaptiveThrottle
from dwd.objects.s3client.request_timer import RequestTimer, TimedConnector
from dwd.runtime.files import Buffer
from dwd.runtime.silence import record_progress

CONNECTIONS_MAX = 64
CONNECT_SECONDS = 10.0
SILENCE_SECONDS_MAX = 60.0
"""The stall timeout. Within it, the response headers must arrive, or PROGRESS_BYTES of a body must be transferred."""
PIECE_BYTES = 64 * KIB
HEADER_BYTES_MAX = 64 * KIB
READ_BUFFER_BYTES = 256 * KIB
REACH = EgressPolicy(networks=PRIVATE)
"""The networks that requests may reach.

Private networks are allowed, because admins register the servers and most are on site.
"""


class _Connector(TimedConnector, GuardedConnector):
    """Routes and guards each connection, and reports its progress to the request's timer."""


class Server:
    """The connection pool and throttle for all buckets on a server. Create it on the event loop, and close it."""

    def __init__(
        self, *, clock: Clock, rng: Rng, authority: ssl.SSLContext | None = None, proxy_variables: bool = False
    ) -> None:
        """`authority` supplies the trusted CAs in place of the system's.

        `proxy_variables` lets a name that does not resolve go to the proxy in the environment, even without TLS.
        """
        self.clock = clock
        self.rng = rng
        self.phase_seconds = SILENCE_SECONDS_MAX
        self.throttle = AdaptiveThrottle(rng)
        self._session = open_session(
            _Connector(
                REACH,
                limit=CONNECTIONS_MAX,
                ssl=authority or client_context(),
                prepare_socket=_set_user_timeout,
                fallback_schemes=("http", "https") if proxy_variables else (),
            ),
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_SECONDS),
            skip_auto_headers=("Accept", "Accept-Encoding", "Content-Type"),
            headers={"User-Agent": f"dwd/{VERSION}", "Accept-Encoding": "identity"},
            read_bufsize=READ_BUFFER_BYTES,
            max_line_size=HEADER_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        await self._session.close()

    async def await_throttle(self) -> None:
        """Waits until the backoff after a "slow down" response has passed."""
        seconds = self.throttle.wait_seconds(self.clock.monotonic())
        if seconds:
            await asyncio.sleep(seconds)

    async def send_request(
        self, request: SignedRequest, body: AsyncIterator[Buffer] | None = None
    ) -> aiohttp.ClientResponse:
        """Sends the request, and returns the response once its headers arrive, whatever its status.

        The caller must close the response or read it to the end. See `translate_connection_error` for errors.
        """
        timer = RequestTimer(self.phase_seconds)
        try:
            async with timer.run():
                return await self._session.request(
                    request.method,
                    URL(request.url, encoded=True),
                    headers=request.headers,
                    data=_stream_with_timeout(body, timer.restart) if body is not None else request.document or None,
                    allow_redirects=False,
                )
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise translate_connection_error(error) from error


async def _stream_with_timeout(
    body: AsyncIterator[Buffer], restart: Callable[[int | None], None]
) -> AsyncIterator[Buffer]:
    """Yields the body, restarting the timeout for each piece. Time spent producing the body does not count."""
    try:
        restart(None)
        async for chunk in body:
            for offset in range(0, len(chunk), PIECE_BYTES):
                restart(1)
                yield memoryview(chunk)[offset : offset + PIECE_BYTES]
                record_progress()
            restart(None)
    finally:
        restart(1)


def _set_user_timeout(sock: socket.socket) -> None:
    """Sets TCP_USER_TIMEOUT.

    A closed transport keeps its socket until all bytes are sent. If the server stops reading, the kernel must therefore
    end the connection.
    """
    if hasattr(socket, "TCP_USER_TIMEOUT"):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(2_000 * SILENCE_SECONDS_MAX))


def translate_connection_error(error: Exception) -> DwError:
    """Translates a connection failure. The result is Unavailable, unless a certificate or address was rejected."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError | aiohttp.ClientConnectorSSLError):
        return DwError(
            "remote.certificate",
            f"the server's certificate is not trusted: {error}",
            hint="specify the CA that signed it: `dwctl remote add --ca FILE`",
        )
    if refusal := describe_refused_address(error):
        return PermissionDenied(
            "outgoing.address_refused",
            refusal,
            hint="use another address; link-local addresses and cloud metadata services are blocked",
        )
    if isinstance(error, aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError | ProxyFailed):
        return Unavailable("remote.unreachable", f"the server is unreachable: {error}")
    if isinstance(error, TimeoutError):
        return Unavailable("remote.timeout", f"the server was unresponsive or too slow for {SILENCE_SECONDS_MAX:.0f} s")
    if isinstance(error, aiohttp.ClientPayloadError):
        return Unavailable("remote.cut_off", "the connection was lost before the server had sent all the data")
    return Unavailable("remote.cut_off", f"the connection was lost: {str(error) or type(error).__name__}")


def lowercase_headers(headers: Mapping[str, str]) -> dict[str, str]:
    """Returns the headers with lower-case names."""
    return {name.lower(): value for name, value in headers.items()}
