"""Binds listening TCP sockets, for one process or for several that share a port."""

import asyncio
import errno
import ipaddress
import socket
import struct
from contextlib import ExitStack

import structlog

from dwd.net.http.reserved_port import take_reserved_socket

_BACKLOG = struct.Struct("=24xII")
"""`tcpi_unacked` and `tcpi_sacked` of `struct tcp_info`, in which a listening socket reports its backlog."""
_RECEIVED = struct.Struct("=52xI72xQ")
"""Unpacks `tcpi_last_data_recv` (in milliseconds) and `tcpi_bytes_received` from Linux's `struct tcp_info`."""
_log = structlog.get_logger("dwd.node")


async def open_listening_sockets(host: str, port: int, backlog: int, *, copies: int = 1) -> list[socket.socket]:
    """Opens `copies` listening sockets for each address of the host, and returns them grouped by address.

    The kernel spreads connections over the sockets of an address. The first socket is bound without SO_REUSEPORT, so
    that binding fails if another process listens on the port, even one that allows sharing. The host `::` includes
    IPv4, unless another program has the port there, such as a proxy that forwards IPv4 clients. Raises OSError.
    """
    try:
        return await _open_sockets(host, port, backlog, copies, is_dual_stack=host == "::")
    except OSError as error:
        if host != "::" or error.errno != errno.EADDRINUSE:
            raise
    sockets = await _open_sockets(host, port, backlog, copies, is_dual_stack=False)
    _log.warning(
        "listening only on IPv6: the port is in use on IPv4",
        port=port,
        hint="stop the other program, or choose another port",
    )
    return sockets


async def _open_sockets(host: str, port: int, backlog: int, copies: int, *, is_dual_stack: bool) -> list[socket.socket]:
    addresses = await asyncio.get_running_loop().getaddrinfo(
        host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
    )
    sockets: list[socket.socket] = []
    with ExitStack() as cleanup:
        for family, kind, protocol, _, address in dict.fromkeys(addresses):
            for copy in range(copies):
                reserved = take_reserved_socket(address)
                sock = cleanup.enter_context(reserved or socket.socket(family, kind, protocol))
                if reserved is None:
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                    if family == socket.AF_INET6:
                        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_dual_stack)
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, copy > 0)
                    sock.bind(sockets[-1].getsockname() if copy else address)
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, copies > 1)
                sock.listen(backlog)
                sockets.append(sock)
        _ = cleanup.pop_all()
    return sockets


def get_peer_host(address: tuple[object, ...]) -> str:
    """Returns the IP address in a socket address. An IPv4 client of a listener on `::` gets its IPv4 form."""
    host = str(address[0])
    return host.removeprefix("::ffff:") if "." in host else host


def measure_backlog(listening: socket.socket) -> tuple[int, int]:
    """Returns the accept backlog's length and limit. Both are 0 if the kernel does not report them."""
    try:
        waiting, limit = _BACKLOG.unpack(listening.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BACKLOG.size))
    except OSError, struct.error:
        return 0, 0
    return waiting, limit


def has_sent_nothing(connection: socket.socket, seconds: float) -> bool:
    """Returns whether the client connected at least `seconds` ago, and never sent a byte.

    The time that the connection spent in the accept backlog is included.
    """
    silence_ms, size = _measure_input(connection)
    return not size and silence_ms >= seconds * 1_000


def is_silent_for(connection: socket.socket, seconds: float) -> bool:
    """Returns whether the client has sent nothing for `seconds`, since its last bytes or else since connecting."""
    return _measure_input(connection)[0] >= seconds * 1_000


def _measure_input(connection: socket.socket) -> tuple[int, int]:
    """Returns the milliseconds since data last arrived and the bytes received, or zeros if the kernel cannot tell."""
    try:
        silence_ms, size = _RECEIVED.unpack(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _RECEIVED.size))
    except OSError, struct.error:
        return 0, 0
    return silence_ms, size


def host_name(host: str) -> str:
    """Returns the name or address in a Host header, without its port."""
    return (host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]).lower()


def names_loopback(host: str) -> bool:
    """Returns whether a Host header names the client's own machine."""
    name = host_name(host)
    return name == "localhost" or is_loopback(name)


def is_loopback(address: str) -> bool:
    """Returns whether a caller at this address is on this machine."""
    try:
        parsed = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return False
    mapped = parsed.ipv4_mapped if isinstance(parsed, ipaddress.IPv6Address) else None
    return (mapped or parsed).is_loopback
