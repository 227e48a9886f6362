"""Guards outgoing connections to user-supplied addresses, such as webhooks and remote servers, against SSRF.

Invariants:
* A name is resolved once for a request, and only addresses that passed the check are dialed. DNS rebinding
  therefore has no effect.
* No redirect is followed, no proxy of the environment is used, and no answer is decompressed.
* No error quotes a URL, because its path or query may be a secret.

Source: OWASP "Server-Side Request Forgery Prevention Cheat Sheet"; IANA's registries of special-purpose addresses.
"""

from __future__ import annotations

import asyncio
import errno
import json
import os
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.http import HttpProcessingError
from yarl import URL

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.net.http.sockets import is_loopback
from dwd.net.http.tls import client_context

DIAL_SECONDS = 3.0
"""The connect timeout after which a host's next address is tried."""
HTTP_FAILURES = (aiohttp.ClientError, HttpProcessingError, OSError, ValueError)
"""The exceptions that an HTTP request may raise.

HttpProcessingError, which a malformed body raises, is listed because it is not a subclass of ClientError.
"""

Network = IPv4Network | IPv6Network


def _parse_networks(*texts: str) -> tuple[Network, ...]:
    return tuple(map(ip_network, texts))


PRIVATE = _parse_networks(
    "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7"
)
"""The private and loopback address ranges, in which a site runs its own servers."""
_ALWAYS_BLOCKED = (
    *_parse_networks("0.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/128", "fe80::/10", "ff00::/8"),
    # The metadata services of clouds hand out the machine's credentials. These are not link-local.
    *_parse_networks("100.100.100.200/32", "168.63.129.16/32", "192.0.0.192/32", "fd00:ec2::/32", "fd20:ce::254/128"),
)
_GLOBAL_UNICAST = IPv6Network("2000::/3")
_RESERVED = _parse_networks("192.0.0.0/24", "2001::/23", "3fff::/20")
"""Ranges that never count as public. Python's releases disagree on whether they are global."""
_NAT64 = IPv6Network("64:ff9b::/96")


@frozen
class EgressPolicy:
    """Where a connection may go: to these networks, and to the Internet if `public` is set."""

    networks: tuple[Network, ...] = ()
    public: bool = True

    def permits(self, address: str) -> bool:
        """Returns whether the policy allows connecting to the address.

        Link-local and multicast addresses and cloud metadata services are never allowed.
        """
        target = _unwrap_ipv4(ip_address(address))
        if any(target in network for network in _ALWAYS_BLOCKED):
            return False
        is_public = target.is_global and (target.version == 4 or target in _GLOBAL_UNICAST)
        is_public = is_public and not any(target in network for network in _RESERVED)
        return (self.public and is_public) or any(target in network for network in self.networks)

    def open_socket(self, place: aiohttp.AddrInfoType) -> socket.socket:
        """Creates a socket for an address that the policy allows, or raises AddressRefused.

        Use it as the `socket_factory` of an aiohttp session that reuses connections.
        """
        family, kind, protocol, _, (address, *_) = place
        if not self.permits(address):
            raise AddressRefused(errno.EACCES, f"the address {address} is not allowed")
        return socket.socket(family, kind, protocol)


ANYWHERE = EgressPolicy(networks=_parse_networks("0.0.0.0/0", "::/0"))
"""Permits every address except those that are always blocked."""


class AddressRefused(PermissionError):
    """The policy forbids an address. It is an OSError, so that aiohttp tries the host's next address."""


async def resolve_permitted(host: str, port: int, reach: EgressPolicy) -> tuple[str, ...]:
    """Resolves a host, and returns the addresses that the policy allows. The caller sets the deadline.

    Raises PermissionDenied (outgoing.address_refused) if none is allowed, and Unavailable (outgoing.failed) if the name
    cannot be resolved.
    """
    try:
        resolved = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):
        raise Unavailable("outgoing.failed", f"cannot resolve {host}") from None
    addresses = tuple(dict.fromkeys(str(socket_address[0]) for *_, socket_address in resolved))
    if permitted := tuple(filter(reach.permits, addresses)):
        return permitted
    named = host if host in addresses else f"{host} ({addresses[0]})"
    raise PermissionDenied("outgoing.address_refused", f"the address {named} is not allowed")


async def connect_permitted(host: str, port: int, reach: EgressPolicy) -> socket.socket:
    """Connects to the first permitted address that accepts the connection. The caller sets the deadline.

    Raises OSError, or the errors of `resolve_permitted`.
    """
    *earlier, last = await resolve_permitted(host, port, reach)
    for address in earlier:
        with suppress(OSError):
            async with asyncio.timeout(DIAL_SECONDS):
                return await _dial(address, port)
    return await _dial(last, port)


@asynccontextmanager
async def send_guarded_request(
    method: str,
    url: str,
    body: bytes | None = None,
    *,
    headers: Mapping[str, str] | None = None,
    reach: EgressPolicy,
    authority: bytes = b"",
    seconds: float,
) -> AsyncIterator[aiohttp.ClientResponse]:
    """Sends a request on a new connection and yields the response. `seconds` also covers reading the body.

    `authority` (PEM) replaces the system's CA certificates. Raises the errors of `resolve_permitted`, and
    Unavailable if the request fails or times out.
    """
    sent = {"Accept-Encoding": "identity", **(headers or {})}
    try:
        async with asyncio.timeout(seconds):
            target = URL(url)
            tls = await asyncio.to_thread(client_context, authority) if target.scheme == "https" else True
            addresses = await resolve_permitted(target.raw_host or "", target.port or 0, reach)
            connector = aiohttp.TCPConnector(resolver=_PinnedResolver(addresses), use_dns_cache=False, ssl=tls)
            async with (
                aiohttp.ClientSession(connector=connector, auto_decompress=False) as session,
                session.request(method, target, data=body, headers=sent, allow_redirects=False) as answer,
            ):
                yield answer
    except HTTP_FAILURES as error:
        # The cause is dropped: aiohttp's errors hold the URL and the headers.
        raise Unavailable("outgoing.failed", describe_http_failure(error, seconds)) from None


posted = partial(send_guarded_request, "POST")


async def fetch_json(
    url: str,
    body: bytes | None = None,
    *,
    headers: Mapping[str, str] | None = None,
    reach: EgressPolicy,
    authority: bytes,
    seconds: float,
    bytes_max: int,
) -> tuple[int, dict[str, Any] | None]:
    """Sends GET, or POST with a body. Returns the status, and the response body as `receive_json` parses it."""
    method = "GET" if body is None else "POST"
    async with send_guarded_request(
        method, url, body, headers=headers, reach=reach, authority=authority, seconds=seconds
    ) as reply:
        return reply.status, await receive_json(reply, bytes_max)


async def receive_json(response: aiohttp.ClientResponse, bytes_max: int) -> dict[str, Any] | None:
    """Returns the parsed body if it is a JSON object of at most `bytes_max` bytes, and None otherwise."""
    received = bytearray()
    async for piece in response.content.iter_any():
        received += piece
        if len(received) > bytes_max:
            return None
    with suppress(ValueError, RecursionError):
        if isinstance(document := json.loads(received), dict):
            return document
    return None


def is_secure(url: str) -> bool:
    """Returns whether the URL is safe from tampering in transit: HTTPS, or HTTP to this machine."""
    with suppress(ValueError):
        parsed = URL(url)
        is_local = parsed.host == "localhost" or is_loopback(parsed.host or "")
        return bool(parsed.host) and (parsed.scheme == "https" or (parsed.scheme == "http" and is_local))
    return False


def describe_http_failure(error: Exception, seconds: float) -> str:
    """Describes why a request failed, without quoting the request or the response."""
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        error = error.certificate_error
    if isinstance(error, TimeoutError):
        return f"no response within {seconds:g} s"
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the server's certificate is not trusted: {error.verify_message}"
    if isinstance(error, ssl.SSLError):
        return "the TLS handshake failed"
    if isinstance(error, OSError) and error.errno and error.errno > 0:
        return f"the connection failed: {os.strerror(error.errno).lower()}"
    if isinstance(error, OSError | aiohttp.ClientConnectionError | aiohttp.ClientPayloadError):
        return "the connection was lost"
    is_unreadable = isinstance(error, aiohttp.ClientResponseError | HttpProcessingError)
    return "the response is invalid" if is_unreadable else "the address is malformed"


class _PinnedResolver(AbstractResolver):
    """Gives aiohttp the addresses that were checked. The certificate is still verified against the host name."""

    def __init__(self, addresses: tuple[str, ...]) -> None:
        self._addresses = addresses

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_UNSPEC) -> list[ResolveResult]:  # noqa: ARG002
        return [
            ResolveResult(
                hostname=host,
                host=address,
                port=port,
                family=_get_family(address),
                proto=0,
                flags=socket.AI_NUMERICHOST,
            )
            for address in self._addresses
        ]

    async def close(self) -> None:
        """Does nothing, because there are no resources to release."""


async def _dial(address: str, port: int) -> socket.socket:
    with ExitStack() as unless_connected:
        connection = unless_connected.enter_context(socket.socket(_get_family(address)))
        connection.setblocking(False)
        await asyncio.get_running_loop().sock_connect(connection, (address, port))
        unless_connected.pop_all()
        return connection


def _get_family(address: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in address else socket.AF_INET


def _unwrap_ipv4(address: IPv4Address | IPv6Address) -> IPv4Address | IPv6Address:
    """Returns the IPv4 address that an IPv6 one stands for, or else the address itself."""
    if isinstance(address, IPv4Address):
        return address
    if address in _NAT64:
        return IPv4Address(address.packed[-4:])
    return address.ipv4_mapped or address.sixtofour or address
