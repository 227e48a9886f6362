"""Exchanges framed messages with a SQL worker process, on the daemon's end of one socket.

The socket is either the worker's control socket (`line`) or one of its data sockets (`lane`). All input from the worker
is untrusted.
"""

import asyncio
import select
import socket
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from dwd.base.errors import Corrupt, DwError
from dwd.base.json_form import from_json
from dwd.base.units import MIB
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import HEADER, RANGE_BYTES_MAX, Kind
from dwd.runtime.files import Buffer

PIECE_BYTES = MIB
JOINED_ON_THE_LOOP_BYTES_MAX = 4 * MIB


class Frame(NamedTuple):
    kind: Kind
    number: int
    payload: bytes


class HungUp(Exception):
    """The worker has ended."""


class Channel:
    """Exchanges frames with a worker. It reads only on demand, so the socket applies backpressure."""

    def __init__(self, end: socket.socket) -> None:
        self._socket = end
        end.setblocking(False)
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, RANGE_BYTES_MAX)

    @property
    def hung_up(self) -> bool:
        return has_hung_up(self._socket)

    @property
    def is_idle(self) -> bool:
        """Returns whether the other end is open and there is nothing to read."""
        return not _has_event(self._socket, select.POLLIN)

    async def wait_readable(self) -> None:
        """Waits for data or a hangup. It consumes nothing, so it is safe to cancel."""
        loop, descriptor, ready = asyncio.get_running_loop(), self._socket.fileno(), asyncio.Event()
        loop.add_reader(descriptor, ready.set)
        try:
            await ready.wait()
        finally:
            loop.remove_reader(descriptor)

    async def receive(self, sizes: Mapping[Kind, int]) -> Frame:
        """Returns the next frame. `sizes` maps each allowed kind to its maximum size. Raises HungUp."""
        await asyncio.sleep(0)  # a worker that never pauses must not keep the event loop
        kind, number, length = HEADER.unpack(await self._read_exactly(HEADER.size))
        if length > sizes.get(kind, -1):
            raise protocol_violation()
        return Frame(Kind(kind), number, await self._read_exactly(length))

    async def send(self, kind: Kind, payload: Buffer = b"", number: int = 0) -> None:
        """Sends a frame. If the worker has exited, the next `receive` reports that."""
        parts = [memoryview(HEADER.pack(kind, number, len(payload))), memoryview(payload)]
        with suppress(ConnectionError):
            sent = 0
            with suppress(BlockingIOError):
                sent = self._socket.sendmsg(parts)  # one call, so that the worker is woken once
            for part in parts:
                if sent < len(part):
                    await asyncio.get_running_loop().sock_sendall(self._socket, part[sent:])
                sent = max(0, sent - len(part))

    def close(self) -> None:
        self._socket.close()

    async def _read_exactly(self, length: int) -> bytes:
        pieces, missing = [], length
        while missing:
            try:
                piece = await self._read_some(min(missing, PIECE_BYTES))
            except ConnectionError:
                piece = b""
            if not piece:
                raise HungUp
            missing -= len(piece)
            pieces.append(piece)
            if missing:
                await asyncio.sleep(0)
        if length > JOINED_ON_THE_LOOP_BYTES_MAX:
            return await asyncio.to_thread(b"".join, pieces)  # it lets go of the GIL
        return b"".join(pieces)

    async def _read_some(self, length: int) -> bytes:
        try:
            return self._socket.recv(length)
        except BlockingIOError:
            return await asyncio.get_running_loop().sock_recv(self._socket, length)


def has_hung_up(end: socket.socket) -> bool:
    """Tells whether the other end is closed, without reading what it has sent."""
    return _has_event(end, select.POLLHUP)


def _has_event(end: socket.socket, event: int) -> bool:
    poll = select.poll()
    poll.register(end, event)
    return bool(poll.poll(0))


def decode_message[V](shape: type[V], payload: bytes) -> V:
    """Decodes a worker's JSON payload as the type `shape`. Raises a DwError if it is invalid."""
    try:
        return from_json(shape, payload)
    except Corrupt:
        raise protocol_violation() from None


def decode_text(payload: bytes) -> str:
    """Decodes a worker's UTF-8 payload. Raises a DwError if it is invalid."""
    try:
        return payload.decode()
    except UnicodeDecodeError:
        raise protocol_violation() from None


def protocol_violation() -> DwError:
    return Failure.WORKER_LOST.error("the query process violated the protocol and was terminated")
