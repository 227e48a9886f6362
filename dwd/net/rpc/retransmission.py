"""Makes TCP send lost packets again sooner, on the connections to a node that has stalled.

Linux waits at least 200 ms for a lost packet, and doubles that each time. On a link that loses 15 % of its packets, a
connection then stands still for seconds every minute. gRPC offers neither these options nor its sockets, so they are
found among the open files of the process. A listener passes the options on to the connections that it accepts.

Hazard: closing a copy of a descriptor would release SQLite's locks on that file. So none is copied or closed here.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

TCP_THIN_LINEAR_TIMEOUTS = 16
"""The first six timeouts do not double while few packets are in flight."""
TCP_RTO_MIN_US = 45
"""Linux has it from 6.15 on."""
TIMEOUT_MICROSECONDS_MIN = 50_000
"""It is longer than the 40 ms for which the other end may delay an acknowledgement."""


def retransmit_sooner(addresses: Iterable[str]) -> None:
    """Changes the TCP sockets that have the port of one of these `host:port` at either end. Call it in a thread."""
    ports = {int(port) for address in addresses if (port := address.rpartition(":")[2]).isdecimal()}
    with suppress(OSError):  # no descriptor is left for the listing
        for entry in Path("/proc/self/fd").iterdir():
            with suppress(OSError):  # it is no TCP socket, it was closed, or the kernel lacks the option
                _change(int(entry.name), ports)


def _change(descriptor: int, ports: set[int]) -> None:
    found = socket.socket(fileno=descriptor)
    try:
        if _port(found.getsockname()) in ports or _port(found.getpeername()) in ports:
            found.setsockopt(socket.IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, 1)
            found.setsockopt(socket.IPPROTO_TCP, TCP_RTO_MIN_US, TIMEOUT_MICROSECONDS_MIN)
    finally:
        _ = found.detach()


def _port(address: object) -> int | None:
    """The address of a Unix socket is a path."""
    return address[1] if isinstance(address, tuple) else None
