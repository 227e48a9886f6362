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
_SSL, _CLIENT_USED_SSL = 0x20, 0x01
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
            return Sender(address=address, tls_version=peer.tls_version, proxy_tls=peer.proxy_tls)
        is_secure = all(one.strip().lower() == "https" for one in schemes.split(","))
        return Sender(address=address, tls_version=peer.tls_version if is_secure else "", proxy_tls=is_secure)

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
    at, has_tls = 2 * size + 4, False
    if len(body) < at:
        raise _malformed()
    while at + 3 < len(body):
        has_tls |= body[at] == _SSL and bool(body[at + 3] & _CLIENT_USED_SSL)
        at += 3 + int.from_bytes(body[at + 1 : at + 3])
    return Sender(address=_address(str(ip_address(body[:size]))), proxy_tls=has_tls)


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
