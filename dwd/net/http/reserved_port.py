"""Opens a port before the daemon has loaded. Clients wait in its backlog, until a listener takes the socket over."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_KEPT = "_DWD_KEPT_SOCKET"
"""The variable in which a process passes the descriptor of a listening socket to the program that replaces it."""


def _adopt_kept_socket() -> dict[object, socket.socket]:
    process, _, descriptor = os.environ.pop(_KEPT, "").partition(" ")
    if process != str(os.getpid()):  # a child has only the variable
        return {}
    sock = socket.socket(fileno=int(descriptor))
    sock.set_inheritable(False)
    return {sock.getsockname(): sock}


_reserved = _adopt_kept_socket()
"""The listening sockets that nobody has taken yet, by their socket addresses."""


def keep_port(sock: socket.socket) -> None:
    """Keeps a listening socket open until this process has run its command again, and reserves it there."""
    descriptor = os.dup(sock.fileno())
    os.set_inheritable(descriptor, True)
    os.environ[_KEPT] = f"{os.getpid()} {descriptor}"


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
