"""Finds the client behind trusted proxies, from X-Forwarded-For and X-Forwarded-Proto or from the PROXY protocol.

Invariant: only what a trusted address says is believed. A client can put anything in front of a proxy's own entry, so
X-Forwarded-For is read from the right, up to the first address that is not trusted.
Source: HAProxy, "The PROXY protocol, versions 1 & 2".
"""

from __future__ import annotations

import asyncio
import errno
import re
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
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
"""By the family of version 2: TCP over IPv4 and over IPv6."""
SIGNATURE_BYTES = 5
SIGNATURES = (b"PROXY", _V2[:SIGNATURE_BYTES])
"""How a PROXY header begins, unlike any HTTP request or TLS handshake."""
_SSL, _SSL_VERSION, _CLIENT_USED_SSL = 0x20, 0x21, 0x01
_SSL_HEAD_BYTES = 5
_TLS_VERSIONS = {b"TLSv1": "1.0", b"TLSv1.0": "1.0", b"TLSv1.1": "1.1", b"TLSv1.2": "1.2", b"TLSv1.3": "1.3"}
_WITH_PORT = re.compile(r"\[(.*)\](?::\d+)?|([^:]*):\d+")


@frozen
class Sender:
    """The client of a request."""

    address: str = ""
    """The address without its port. It is empty if a proxy does not know it."""
    tls_version: str = ""
    """That of the connection to this node, like 1.3. It is empty if that, or the client's own, is plain HTTP."""
    proxy_tls: bool = False
    """A trusted proxy says that the client has used TLS."""
    proxy_tls_version: str = ""
    """The version between the client and a trusted proxy, if its PROXY header names one."""


class TrustedProxies:
    """With `proxy_protocol`, each of their connections has to begin with a PROXY header."""

    def __init__(self, networks: Iterable[IPv4Network | IPv6Network], *, proxy_protocol: bool = False) -> None:
        self._networks, self.proxy_protocol = tuple(networks), proxy_protocol
        self.trusts = lru_cache(maxsize=4_096)(self._trusts)

    def client_of(self, peer: Sender, headers: Mapping[str, str]) -> Sender:
        if not self.trusts(peer.address):
            return peer
        address, forwarded = peer.address, headers.get("x-forwarded-for")
        for entry in reversed(forwarded.rsplit(",", HOPS_MAX)) if forwarded else ():
            if not self.trusts(address := _address(entry)):
                break
        if (schemes := headers.get("x-forwarded-proto")) is None:
            return replace(peer, address=address)
        is_secure = all(one.strip().lower() == "https" for one in schemes.split(","))
        return replace(peer, address=address, proxy_tls=True) if is_secure else Sender(address=address)

    def _trusts(self, address: str) -> bool:
        found = _parsed(address)
        return found is not None and any(found in network for network in self._networks)


async def read_proxy_header(connection: socket.socket) -> Sender | None:
    """Takes no byte beyond the header. Returns None for a proxy's own connection, such as a health check.

    Raises OSError. The caller sets the deadline.
    """
    head = await _exactly(connection, _V1_BYTES_MIN)
    if head.startswith(_V2):
        head += await _exactly(connection, 1)
        if (length := int.from_bytes(head[14:])) > HEADER_BYTES_MAX or head[12] not in {_LOCAL, _PROXY}:
            raise _malformed()
        body = await _exactly(connection, length)
        return None if head[12] == _LOCAL else _of_version_2(_ADDRESS_BYTES.get(head[13], 0), body)
    while head.startswith(b"PROXY ") and not head.endswith(b"\n") and len(head) < _V1_BYTES_MAX:
        head += await _exactly(connection, 1)
    if (found := _V1.fullmatch(head)) is None:
        raise _malformed()
    return Sender(address=_address((found[1] or b"").decode("ascii", "replace")))


def _of_version_2(size: int, body: bytes) -> Sender:
    if not size:
        return Sender()
    if len(body) < (fields_at := 2 * size + 4):
        raise _malformed()
    address, tls = _address(str(ip_address(body[:size]))), _find_field(body[fields_at:], _SSL)
    if not (tls and tls[0] & _CLIENT_USED_SSL):
        return Sender(address=address)
    version = _TLS_VERSIONS.get(_find_field(tls[_SSL_HEAD_BYTES:], _SSL_VERSION), "")
    return Sender(address=address, proxy_tls=True, proxy_tls_version=version)


def _find_field(fields: bytes, kind: int) -> bytes:
    """Returns the value of the first type-length-value field of that type, or nothing."""
    at = 0
    while at + 3 < len(fields):
        end = at + 3 + int.from_bytes(fields[at + 1 : at + 3])
        if fields[at] == kind:
            return fields[at + 3 : end]
        at = end
    return b""


async def _exactly(connection: socket.socket, count: int) -> bytes:
    received = b""
    while len(received) < count:
        if not (piece := await asyncio.get_running_loop().sock_recv(connection, count - len(received))):
            raise ConnectionResetError
        received += piece
    return received


def _address(entry: str) -> str:
    """Returns the usual form of an address, without a port. Returns nothing for any other text."""
    text = entry.strip()[:64]
    found = _parsed((ported[1] or ported[2] or "") if (ported := _WITH_PORT.fullmatch(text)) else text)
    return "" if found is None else str(found)


def _parsed(text: str) -> IPv4Address | IPv6Address | None:
    with suppress(ValueError):
        found = ip_address(text.partition("%")[0])
        return found if isinstance(found, IPv4Address) else found.ipv4_mapped or found
    return None


def _malformed() -> OSError:
    return OSError(errno.EPROTO, "the connection does not begin with a PROXY protocol header")
