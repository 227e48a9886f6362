"""Waits for room in a socket's kernel send queue, so that no data for a slow client is buffered in this process.

An asyncio transport signals backpressure only after it has buffered bytes itself. The event loop also forbids other
code to watch a socket that a transport owns. So this module watches such sockets with a second epoll instance.

Hazard: with uvloop, using a closed socket raises ValueError instead of OSError, so both must be caught.
"""

import asyncio
import fcntl
import select
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress

from aiohttp import web

from dwd.base.units import KIB

UNSENT_BYTES_LOW = 64 * KIB
"""A download that uses this threshold writes more to its socket only when fewer bytes than this are still unsent.

Without the threshold, the kernel would queue megabytes per download.
"""
_TCP_NOTSENT_LOWAT = 25
"""From linux/tcp.h. A Python that was built against old headers lacks the name."""
WAKES_MAX = 32
WAKE_SECONDS = 0.005
"""Sets how many waiting downloads are woken in each event loop iteration.

Each iteration wakes one download, plus one for every WAKE_SECONDS that the previous iteration took. Small requests can
thus run between the downloads' writes, and a busy loop does not starve the downloads. Refilling one socket must take
far less than this interval, or each iteration would make the next one longer.
"""
_SIOCOUTQNSD = 0x894B


def count_unsent_bytes(connection: socket.socket) -> int:
    """Returns the bytes that the kernel has not sent yet, or 0 if it cannot tell."""
    try:
        return int.from_bytes(fcntl.ioctl(connection.fileno(), _SIOCOUTQNSD, bytes(4)), sys.byteorder)
    except OSError, ValueError:
        return 0


def estimate_writable_bytes(connection: socket.socket) -> int:
    """Estimates how many bytes a nearly drained socket accepts at once. The kernel sizes its buffer for the link."""
    try:
        return connection.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) // 2
    except OSError, ValueError:
        return 0


def discard_on_close(connection: socket.socket) -> None:
    """Makes closing reset the connection, which frees its send queue at once."""
    with suppress(OSError, ValueError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


async def wait_for_room(request: web.BaseRequest, connection: socket.socket, *, unsent_max: int = 0) -> None:
    """Waits until the socket is writable. If `unsent_max` is given, also waits until fewer bytes than that are unsent.

    Nothing may write to the socket meanwhile, and the transport must not be paused. Raises ConnectionError.
    """
    loop, protocol, descriptor = asyncio.get_running_loop(), request.protocol, connection.fileno()
    wake = protocol.resume_writing
    _set_low_watermark(connection, unsent_max)
    try:
        watcher = _watchers.get(loop) or _watchers.setdefault(loop, _Watcher(loop))
        watcher.add(descriptor, wake)
    except OSError, ValueError:  # no descriptor is left for epoll, so the transport does the waiting
        _set_low_watermark(connection, 0)
        await asyncio.sleep(WAKE_SECONDS)
        return
    protocol.pause_writing()  # makes `drain` wait, and end if the connection is lost
    try:
        await request.writer.drain()
    finally:
        watcher.remove(descriptor, wake)
        if protocol.writing_paused:
            wake()
        if request.transport is not None:
            _set_low_watermark(connection, 0)


def _set_low_watermark(connection: socket.socket, unsent_max: int) -> None:
    with suppress(OSError, ValueError):  # the kernel wakes a writer at half of this option; 0 restores its default
        connection.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, 2 * unsent_max)


class _Watcher:
    """An epoll instance for one event loop's sockets that wait to become writable. It closes when none are left."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop, self._epoll = loop, select.epoll()
        self._waiting: dict[int, Callable[[], None]] = {}
        self._woke_at = loop.time()
        loop.add_reader(self._epoll.fileno(), self._wake)

    def add(self, descriptor: int, wake: Callable[[], None]) -> None:
        self._epoll.register(descriptor, select.EPOLLOUT | select.EPOLLONESHOT)
        self._waiting[descriptor] = wake

    def remove(self, descriptor: int, wake: Callable[[], None]) -> None:
        if self._waiting.get(descriptor) is not wake:  # it was woken, or closed and given to another connection
            return
        del self._waiting[descriptor]
        with suppress(OSError):  # closing a socket unregisters it
            self._epoll.unregister(descriptor)
        if not self._waiting:
            del _watchers[self._loop]
            self._loop.remove_reader(self._epoll.fileno())
            self._epoll.close()

    def _wake(self) -> None:
        before, self._woke_at = self._woke_at, self._loop.time()
        count = min(WAKES_MAX - 1, int((self._woke_at - before) / WAKE_SECONDS))
        for descriptor, _ in self._epoll.poll(0, 1 + count):
            if (wake := self._waiting.get(descriptor)) is not None:
                self.remove(descriptor, wake)
                wake()


_watchers: dict[asyncio.AbstractEventLoop, _Watcher] = {}
