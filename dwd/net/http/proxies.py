"""Finds the client behind trusted proxies, from X-Forwarded-For and X-Forwarded-Proto or from the PROXY protocol.

Invariant: only trusted addresses can name a client. A client can put anything in front of a proxy's own entry, so
X-Forwarded-For is read from the right, up to the first address that is not trusted.
Source: HAProxy, "The PROXY protocol, versions 1 & 2".
"""

import asyncio
import errno
import re
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import field, replace
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address

from dwd.base.frozen import frozen

HOPS_MAX = 16
HEADER_BYTES_MAX = 4_096
_V1_BYTES_MIN, _V1_BYTES_MAX = 15, 107
_V1 = re.compile(rb"PROXY (?:UNKNOWN.*|TCP[46] (\S+) \S+ \d{1,5} \d{1,5})\r\n")
_V2 = b"\r\n\r\n\0\r\nQUIT\n"
_LOCAL, _PROXY = 0x20, 0x21
_ADDRESS_BYTES = {0x11: 4, 0x21: 16}
"""The address length for each version 2 family: TCP over IPv4 and over IPv6."""
SIGNATURE_BYTES = 5
SIGNATURES = (b"PROXY", _V2[:SIGNATURE_BYTES])
"""The first bytes of a PROXY header, in versions 1 and 2. No HTTP request or TLS handshake starts with them."""
_SSL, _SSL_VERSION, _CLIENT_USED_SSL = 0x20, 0x21, 0x01
_SSL_HEAD_BYTES = 5
_TLS_VERSIONS = {b"TLSv1": "1.0", b"TLSv1.0": "1.0", b"TLSv1.1": "1.1", b"TLSv1.2": "1.2", b"TLSv1.3": "1.3"}
_WITH_PORT = re.compile(r"\[(.*)\](?::\d+)?|([^:]*):\d+")


@frozen
class Sender:
    """The client of a request."""

    address: str = ""
    """The client's IP address without a port, or an empty string if a proxy does not know the address."""
    tls_version: str = ""
    """The TLS version of the connection to this node, such as 1.3.

    It is empty if that connection, or the client's connection to a proxy, uses plain HTTP.
    """
    proxy_tls: bool = False
    """Whether a trusted proxy reports that the client connected to it over TLS."""
    proxy_tls_version: str = ""
    """The TLS version between the client and a trusted proxy, if the PROXY header states it."""
    is_from_proxy_header: bool = field(default=False, compare=False)
    is_unverified: bool = False
    """Whether the address seems to be that of a proxy that is not trusted, so that the client's is unknown."""


def doubt_if_relayed(peer: Sender, headers: Mapping[str, str]) -> Sender:
    """Returns the client of a request whose forwarding headers are not believed."""
    is_relayed = "x-forwarded-for" in headers or "forwarded" in headers or "x-real-ip" in headers
    return replace(peer, is_unverified=True) if is_relayed and not peer.is_from_proxy_header else peer


class TrustedProxies:
    """The networks of trusted proxies. With `proxy_protocol`, their connections must begin with a PROXY header."""

    def __init__(self, networks: Iterable[IPv4Network | IPv6Network], *, proxy_protocol: bool = False) -> None:
        self._networks, self.proxy_protocol = tuple(networks), proxy_protocol
        self.trusts = lru_cache(maxsize=4_096)(self._trusts)

    def resolve_client(self, peer: Sender, headers: Mapping[str, str]) -> Sender:
        if not self.trusts(peer.address):
            return doubt_if_relayed(peer, headers)
        address, forwarded = peer.address, headers.get("x-forwarded-for")
        for entry in reversed(forwarded.rsplit(",", HOPS_MAX)) if forwarded else ():
            if not self.trusts(address := _normalize_address(entry)):
                break
        if (schemes := headers.get("x-forwarded-proto")) is None:
            return replace(peer, address=address)
        is_secure = all(scheme.strip().lower() == "https" for scheme in schemes.split(","))
        return replace(peer, address=address, proxy_tls=True) if is_secure else Sender(address=address)

    def _trusts(self, address: str) -> bool:
        parsed = _parse_address(address)
        return parsed is not None and any(parsed in network for network in self._networks)


async def read_proxy_header(connection: socket.socket) -> Sender | None:
    """Reads exactly the PROXY header and returns its client, or None for a proxy's own connection (a health check).

    Raises OSError. The caller sets the deadline.
    """
    head = await _read_exactly(connection, _V1_BYTES_MIN)
    if head.startswith(_V2):
        head += await _read_exactly(connection, 1)
        if (length := int.from_bytes(head[14:])) > HEADER_BYTES_MAX or head[12] not in {_LOCAL, _PROXY}:
            raise _malformed_header_error()
        body = await _read_exactly(connection, length)
        return None if head[12] == _LOCAL else _parse_version_2(_ADDRESS_BYTES.get(head[13], 0), body)
    while head.startswith(b"PROXY ") and not head.endswith(b"\n") and len(head) < _V1_BYTES_MAX:
        head += await _read_exactly(connection, 1)
    if (match := _V1.fullmatch(head)) is None:
        raise _malformed_header_error()
    return Sender(address=_normalize_address((match[1] or b"").decode("ascii", "replace")))


def _parse_version_2(size: int, body: bytes) -> Sender:
    if not size:
        return Sender()
    if len(body) < (fields_at := 2 * size + 4):
        raise _malformed_header_error()
    address, tls = _normalize_address(str(ip_address(body[:size]))), _find_field(body[fields_at:], _SSL)
    if not (tls and tls[0] & _CLIENT_USED_SSL):
        return Sender(address=address)
    version = _TLS_VERSIONS.get(_find_field(tls[_SSL_HEAD_BYTES:], _SSL_VERSION), "")
    return Sender(address=address, proxy_tls=True, proxy_tls_version=version)


def _find_field(fields: bytes, kind: int) -> bytes:
    """Returns the value of the first type-length-value field of type `kind`, or empty bytes."""
    offset = 0
    while offset + 3 < len(fields):
        end = offset + 3 + int.from_bytes(fields[offset + 1 : offset + 3])
        if fields[offset] == kind:
            return fields[offset + 3 : end]
        offset = end
    return b""


async def _read_exactly(connection: socket.socket, count: int) -> bytes:
    received = b""
    while len(received) < count:
        if not (piece := await asyncio.get_running_loop().sock_recv(connection, count - len(received))):
            raise ConnectionResetError
        received += piece
    return received


def _normalize_address(entry: str) -> str:
    """Returns the canonical form of an IP address without its port, or "" if the text is invalid."""
    text = entry.strip()[:64]
    address = _parse_address((ported[1] or ported[2] or "") if (ported := _WITH_PORT.fullmatch(text)) else text)
    return "" if address is None else str(address)


def _parse_address(text: str) -> IPv4Address | IPv6Address | None:
    with suppress(ValueError):
        address = ip_address(text.partition("%")[0])
        return address if isinstance(address, IPv4Address) else address.ipv4_mapped or address
    return None


def _malformed_header_error() -> OSError:
    return OSError(errno.EPROTO, "the connection does not begin with a PROXY protocol header")
