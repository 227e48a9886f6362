"""One S3 server over HTTP: connections that are kept, exceptions that become errors.

Hazard: aiohttp would unpack a body with Content-Encoding: gzip, follow redirects unsigned, and mend paths: all three
are turned off.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Mapping
from types import TracebackType
from typing import Self

import aiohttp
from yarl import URL

from dwd.base.clock import Clock, Rng
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.units import KIB
from dwd.base.version import VERSION
from dwd.connections.outgoing import PRIVATE, AddressRefused, Reach
from dwd.connections.tls import client_context
from dwd.runtime.files import Buffer
from dwd.s3client.core.patience import Breather
from dwd.s3client.core.requests import SignedRequest

CONNECTIONS_MAX = 64
CONNECT_SECONDS = 10.0
SILENCE_SECONDS_MAX = 60.0
"""How long a server may neither take nor send anything."""
HEADER_BYTES_MAX = 64 * KIB
READ_BUFFER_BYTES = 256 * KIB
REACH = Reach(networks=PRIVATE)
"""Admins name the servers, and most of those stand in private networks."""


class Server:
    """Shared by the clients of all buckets there. Made on the event loop, to be closed."""

    def __init__(self, *, clock: Clock, rng: Rng, authority: ssl.SSLContext | None = None) -> None:
        """`authority`: whose certificates are believed, where those of the system are not enough."""
        self.clock = clock
        self.rng = rng
        self.breather = Breather(rng)
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(
                limit=CONNECTIONS_MAX, ssl=authority or client_context(), socket_factory=REACH.open_socket
            ),
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(
                total=None, sock_connect=CONNECT_SECONDS, connect=None, sock_read=SILENCE_SECONDS_MAX
            ),
            auto_decompress=False,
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

    async def breathe(self) -> None:
        """Wait as long as the server wants to be left alone."""
        seconds = self.breather.wait_seconds(self.clock.monotonic())
        if seconds:
            await asyncio.sleep(seconds)

    async def exchange(
        self, request: SignedRequest, body: AsyncIterator[Buffer] | None = None
    ) -> aiohttp.ClientResponse:
        """The head of the answer, whatever its status; to be closed, or read to its end. Raises as `translated`."""
        try:
            return await self._session.request(
                request.method,
                URL(request.url, encoded=True),
                headers=request.headers,
                data=body if body is not None else request.document or None,
                allow_redirects=False,
            )
        except (aiohttp.ClientError, TimeoutError, OSError) as error:
            raise translated(error) from error


def translated(error: Exception) -> DwError:
    """What a failure of the connection means: Unavailable, but for refused certificates and addresses."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError | aiohttp.ClientConnectorSSLError):
        return DwError(
            "remote.certificate",
            f"the server's certificate is not believed: {error}",
            hint="give the authority that signed it: `dwctl remote add --ca FILE`",
        )
    if isinstance(error, aiohttp.ClientConnectorError) and isinstance(error.os_error, AddressRefused):
        return PermissionDenied(
            "outgoing.address_refused",
            str(error.os_error.strerror),
            hint="link-local addresses and the metadata services of clouds are never called",
        )
    if isinstance(error, aiohttp.ClientConnectorError | aiohttp.ConnectionTimeoutError):
        return Unavailable("remote.unreachable", f"the server cannot be reached: {error}")
    if isinstance(error, TimeoutError):
        return Unavailable("remote.timeout", f"the server was silent for {SILENCE_SECONDS_MAX:.0f} s")
    return Unavailable("remote.cut_off", f"the connection broke: {str(error) or type(error).__name__}")


def lower(headers: Mapping[str, str]) -> dict[str, str]:
    """Headers of an answer by lower-case name."""
    return {name.lower(): value for name, value in headers.items()}
