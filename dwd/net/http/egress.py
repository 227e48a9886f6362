"""Makes all outgoing HTTP requests, and guards connections to user-supplied addresses against SSRF.

`egress_config` supplies the proxy, the exceptions to it, and the private CA.

Invariants:
* Only addresses that passed the check are dialed. DNS rebinding therefore has no effect on a direct connection.
* A proxy is asked for a host only if all addresses that this machine finds for it pass the check.
* `send_guarded_request` follows no redirect and decompresses no answer.
* No error quotes a URL, because its path or query may be a secret.

Hazard: a proxy resolves the name again. Only its own rules can block an address that this machine did not see.

Source: OWASP "Server-Side Request Forgery Prevention Cheat Sheet"; IANA's registries of special-purpose addresses.
"""

import asyncio
import errno
import json
import os
import re
import socket
import ssl
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from contextvars import ContextVar
from functools import partial
from http import HTTPStatus
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.connector import Connection
from aiohttp.http import HttpProcessingError
from yarl import URL

from dwd.base.errors import PermissionDenied, Unavailable
from dwd.base.frozen import frozen
from dwd.net.http.egress_config import Proxy, get_egress_config
from dwd.net.http.sockets import is_loopback
from dwd.net.http.tls import client_context

DIAL_SECONDS = 3.0
"""The connect timeout after which a host's next address is tried."""
LOOKUP_SECONDS = 2.0
"""How long the check of a proxied host waits for DNS. Behind a proxy, queries for outside names may get no answer."""
ROUTE_SECONDS = 30.0
"""How long a connector keeps its choice between the proxy and a direct connection."""
HOSTS_KEPT_MAX = 1_024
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
_NEVER_PROXIED = re.compile(
    r"(api\.)?metadata(\.(goog|google\.internal|tencentyun\.com|cloud\.ibm\.com))?|instance-data(\..*internal)?"
    r"|localhost[46]?(\.localdomain[46]?)?|ip6-(localhost|loopback)|.*[:%].*|(.*\.)?(\d+|0x\w*)"
)
"""Hosts that a proxy could take for a forbidden address: metadata services, itself, and unusual forms of addresses."""
_INTERNAL_NAME = re.compile(r"([^.]+|.*\.(internal|local|localdomain|svc|consul|lan|home\.arpa))\.?")
_direct_hosts: deque[tuple[str, int]] = deque(maxlen=HOSTS_KEPT_MAX)
"""Hosts and ports that go directly because of their addresses. A DNS outage does not divert them to the proxy."""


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
        """Creates a socket for an address that the policy allows, or raises AddressRefused."""
        family, kind, protocol, _, (address, *_) = place
        if not self.permits(address):
            raise AddressRefused(errno.EACCES, f"the address {address} is not allowed")
        return socket.socket(family, kind, protocol)


ANYWHERE = EgressPolicy(networks=_parse_networks("0.0.0.0/0", "::/0"))
"""Permits every address except those that are always blocked."""


class AddressRefused(PermissionError):
    """The policy forbids an address. It is an OSError, so that aiohttp tries the host's next address."""


class ProxyFailed(aiohttp.ClientConnectionError):
    """The proxy is unreachable, or did not forward the request. The message has no secret."""


_DIALING: ContextVar[tuple[EgressPolicy, tuple[str, ...]]] = ContextVar("dialing")
"""The policy for the connection that is being opened, and its addresses if they are already known."""


class GuardedConnector(aiohttp.TCPConnector):
    """Pools connections to the hosts that `reach` allows, directly or through the proxy."""

    def __init__(
        self,
        reach: EgressPolicy = ANYWHERE,
        *,
        prepare_socket: Callable[[socket.socket], None] = lambda _: None,
        fallback_schemes: tuple[str, ...] = ("https",),
        **options: Any,
    ) -> None:
        """Only `fallback_schemes` may use a proxy that nobody chose, and only for names that do not resolve.

        A failed lookup may be an outage, so by default that proxy gets nothing that it could read.
        """

        def open_socket(place: aiohttp.AddrInfoType) -> socket.socket:
            policy, _ = _DIALING.get()
            prepare_socket(sock := policy.open_socket(place))
            return sock

        self._reach, self._config = reach, get_egress_config()
        self._fallback_schemes = fallback_schemes
        self._lookups: dict[str, tuple[float, tuple[str, ...]]] = {}
        self._lookup_lock = asyncio.Lock()
        super().__init__(resolver=_GuardedResolver(), socket_factory=open_socket, **options)

    async def connect(self, req: aiohttp.ClientRequest, *arguments: Any, **named: Any) -> Connection:
        """Routes the request, and returns a connection for it. Raises aiohttp.ClientError, TimeoutError."""
        proxy, addresses = await self._choose_route(req)
        is_relayed = proxy is not None and not req.is_ssl()
        if proxy is None:
            if literal := _parse_literal(req.host):
                self._check_host(req, literal)
            req.update_proxy(None, None, None)
        else:
            self._check_host(req, addresses)
            req.update_proxy(URL(proxy.url), None, proxy.headers)
            if is_relayed:  # inside a tunnel, these headers would reach the server
                req.headers.update({**proxy.headers, "Connection": "close"})
        token = _DIALING.set((self._reach, addresses) if proxy is None else (ANYWHERE, ()))
        connection = None
        try:
            connection = await super().connect(req, *arguments, **named)
        except aiohttp.ClientResponseError as error:  # it holds the proxy's credentials
            raise _make_proxy_refusal(req, error.status) from None
        except aiohttp.ClientConnectorError as error:
            if req.proxy is None or (error.host, error.port) != (req.proxy.raw_host, req.proxy.port):
                raise
            raise ProxyFailed(f"cannot reach the proxy {req.proxy}: {describe_http_failure(error, 0)}") from None
        finally:
            _DIALING.reset(token)
            if connection is None and self._config.is_automatic:  # the route may have been chosen during a DNS outage
                self._lookups.pop(req.host, None)
        if is_relayed and connection.protocol is not None:
            connection.protocol.force_close()  # tinyproxy closes after each response, without saying so
        return connection

    async def _choose_route(self, request: aiohttp.ClientRequest) -> tuple[Proxy | None, tuple[str, ...]]:
        """Returns the proxy for the request, if any, and the host's addresses if the choice needed them."""
        config, host, port = self._config, request.host, request.port or 0
        proxy, is_fallback = config.proxies.get(request.url.scheme), config.is_automatic
        if config.is_automatic and request.proxy is not None:  # a session with `trust_env`
            login = request.proxy_auth
            proxy = Proxy(url=str(request.proxy), credentials=f"{login.login}:{login.password}" if login else "")
            is_fallback = False
        if proxy is None or not self._reach.public or config.is_exception(host, port):
            return None, ()
        may_fall_back = request.url.scheme in self._fallback_schemes
        if is_fallback and (not may_fall_back or _INTERNAL_NAME.fullmatch(host) or (host, port) in _direct_hosts):
            return None, ()
        addresses = await self._look_up_cached(host, None if is_fallback else LOOKUP_SECONDS)
        was_direct = (host, port) in _direct_hosts
        if not addresses:
            return None if was_direct else proxy, ()
        unwrapped = [str(_unwrap_ipv4(ip_address(address))) for address in addresses]
        is_direct = is_fallback or config.is_exception(host, port, unwrapped)
        if is_direct and not was_direct:
            _direct_hosts.append((host, port))
        return None if is_direct else proxy, addresses

    async def _look_up_cached(self, host: str, seconds: float | None) -> tuple[str, ...]:
        """Returns the host's addresses, or none if this machine cannot resolve it in time."""
        if literal := _parse_literal(host):
            return literal
        async with self._lookup_lock:
            now = asyncio.get_running_loop().time()
            self._lookups = {name: (until, known) for name, (until, known) in self._lookups.items() if until > now}
            if host not in self._lookups:
                addresses: tuple[str, ...] = ()
                with suppress(OSError):
                    async with asyncio.timeout(seconds):
                        addresses = await _look_up(host, 0)
                self._lookups[host] = (now + ROUTE_SECONDS, addresses)
            return self._lookups[host][1]

    def _check_host(self, request: aiohttp.ClientRequest, addresses: tuple[str, ...]) -> None:
        refused = tuple(address for address in addresses if not self._reach.permits(address))
        if refused or (not _parse_literal(request.host) and _NEVER_PROXIED.fullmatch(request.host.lower().rstrip("."))):
            raise aiohttp.ClientConnectorError(request.connection_key, _make_refusal(request.host, refused))


async def needs_proxy_variables(origin: str) -> bool:
    """Returns whether the host does not resolve now, and the environment names a proxy that could reach it."""
    config = get_egress_config()
    scheme, _, address = origin.partition("://")
    host = re.sub(r":\d+$", "", address).strip("[]")
    if not config.is_automatic or scheme not in config.proxies or _INTERNAL_NAME.fullmatch(host):
        return False
    with suppress(OSError):
        async with asyncio.timeout(LOOKUP_SECONDS):
            return not (_parse_literal(host) or await _look_up(host, 0))
    return True


def open_session(connector: GuardedConnector, **options: Any) -> aiohttp.ClientSession:
    """Returns a session that owns the connector. It keeps no cookies, and by default decompresses nothing."""
    options.setdefault("auto_decompress", False)
    return aiohttp.ClientSession(
        connector=connector, cookie_jar=aiohttp.DummyCookieJar(), middlewares=(_detect_proxy_refusal,), **options
    )


def open_local_session(**options: Any) -> aiohttp.ClientSession:
    """Returns a session without proxy or guard, for this node's own listeners and its pod's API server."""
    return aiohttp.ClientSession(auto_decompress=False, **options)


async def resolve_permitted(host: str, port: int, reach: EgressPolicy) -> tuple[str, ...]:
    """Resolves a host, and returns the addresses that the policy allows. The caller sets the deadline.

    Raises PermissionDenied (outgoing.address_refused) if none is allowed, and Unavailable (outgoing.failed) if the name
    cannot be resolved.
    """
    try:
        return _keep_permitted(host, await _look_up(host, port), reach)
    except AddressRefused as error:
        raise PermissionDenied("outgoing.address_refused", str(error.strerror)) from None
    except OSError:
        raise Unavailable("outgoing.failed", f"cannot resolve {host}") from None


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
            may_use_tls = target.scheme == "https" or get_egress_config().proxies
            tls = await asyncio.to_thread(client_context, authority) if may_use_tls else True
            async with (
                open_session(GuardedConnector(reach, ssl=tls, use_dns_cache=False)) as session,
                session.request(method, target, data=body, headers=sent, allow_redirects=False) as answer,
            ):
                yield answer
    except HTTP_FAILURES as error:
        # The cause is dropped: aiohttp's errors hold the URL and the headers.
        if refusal := describe_refused_address(error):
            raise PermissionDenied("outgoing.address_refused", refusal) from None
        reason, config = describe_http_failure(error, seconds), get_egress_config()
        if config.proxies and not config.is_automatic and not reach.public:
            reason += "; for channels and SIEMs, the proxy is used only with https"
        raise Unavailable("outgoing.failed", reason) from None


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


def describe_refused_address(error: Exception) -> str:
    """Returns the reason if a request failed because its address is not allowed, and "" otherwise."""
    cause = getattr(error, "os_error", None)
    return str(cause.strerror) if isinstance(cause, AddressRefused) else ""


def describe_http_failure(error: Exception, seconds: float) -> str:
    """Describes why a request failed, without quoting the request or the response."""
    if isinstance(error, ProxyFailed):
        return str(error)
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        return describe_refused_address(error) or f"cannot resolve {error.host}"
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        error = error.certificate_error
    return _describe_transport_failure(error, seconds)


def _describe_transport_failure(error: Exception, seconds: float) -> str:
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


class _GuardedResolver(AbstractResolver):
    """Gives aiohttp only permitted addresses. The certificate is still verified against the host name."""

    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_UNSPEC) -> list[ResolveResult]:  # noqa: ARG002
        policy, known = _DIALING.get()
        addresses = _keep_permitted(host, known or await _look_up(host, port), policy)
        return [
            ResolveResult(
                hostname=host,
                host=address,
                port=port,
                family=_get_family(address),
                proto=0,
                flags=socket.AI_NUMERICHOST,
            )
            for address in addresses
        ]

    async def close(self) -> None:
        """Does nothing, because there are no resources to release."""


async def _detect_proxy_refusal(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Keeps a proxy's demand for credentials from being taken for the server's final answer."""
    try:
        response = await send(request)
    except aiohttp.ClientResponseError:
        if request.proxy is None:
            raise
        raise ProxyFailed(f"the response through the proxy {request.proxy} is invalid") from None
    if request.proxy is not None and response.status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        response.close()
        raise _make_proxy_refusal(request, response.status)
    return response


def _make_proxy_refusal(request: aiohttp.ClientRequest, status: int) -> ProxyFailed:
    wants_login = status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.PROXY_AUTHENTICATION_REQUIRED}
    advice = "check its credentials in [egress]" if wants_login else "check its rules, or use [egress] no_proxy"
    return ProxyFailed(f"the proxy {request.proxy} returned {status} for {request.host}:{request.port}; {advice}")


def _parse_literal(host: str) -> tuple[str, ...]:
    """Returns the host as its only address if it is an IP address, and no address if it is a name."""
    with suppress(ValueError):
        return (str(ip_address(host)),)
    return ()


async def _look_up(host: str, port: int) -> tuple[str, ...]:
    try:
        resolved = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except UnicodeError:
        raise socket.gaierror(socket.EAI_NONAME, "the name is malformed") from None
    return tuple(dict.fromkeys(str(socket_address[0]) for *_, socket_address in resolved))


def _keep_permitted(host: str, addresses: tuple[str, ...], reach: EgressPolicy) -> tuple[str, ...]:
    if permitted := tuple(filter(reach.permits, addresses)):
        return permitted
    raise _make_refusal(host, addresses)


def _make_refusal(host: str, addresses: tuple[str, ...]) -> AddressRefused:
    named = host if host in addresses or not addresses else f"{host} ({addresses[0]})"
    return AddressRefused(errno.EACCES, f"the address {named} is not allowed")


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
