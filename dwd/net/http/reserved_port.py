"""Opens a port before the daemon has loaded. Clients wait in its backlog, until a listener takes the socket over."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_reserved: dict[object, socket.socket] = {}
"""The listening sockets that nobody has taken yet, by their socket addresses."""


@contextmanager
def reserve_port(host: str, port: int) -> Iterator[None]:
    """Listens on the host's first address. Errors are left to the listener, which meets them again."""
    with suppress(OSError):
        family, *_, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)[0]
        with socket.socket(family) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, host != "::")
            sock.bind(address)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)  # gateway workers add their sockets
            sock.listen(socket.SOMAXCONN)
            _reserved[address] = sock.dup()
    try:
        yield
    finally:
        while _reserved:
            _reserved.popitem()[1].close()


def take_reserved_socket(address: object) -> socket.socket | None:
    return _reserved.pop(address, None)


def list_reserved_ports() -> list[int]:
    return [sock.getsockname()[1] for sock in _reserved.values()]
