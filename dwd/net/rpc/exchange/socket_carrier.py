"""Sends and receives whole messages on a TCP or Unix socket, as the `Carrier` interface requires.

    frame      [length u32][message of that length], big-endian
    the end    [0xFFFFFFFF]: a connection that closes without it is broken

A large message is received straight into a buffer of its own. A message's buffer is never reused, so readers may keep
memoryviews of it.
"""

import asyncio
import socket
import struct
from collections import deque
from typing import cast

from dwd.base.errors import Corrupt, DwError, Unavailable
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.units import KIB
from dwd.net.rpc.exchange.core.batches import Pieces, Scattered, count_bytes, get_buffers
from dwd.runtime.buffers import allocate_write_once
from dwd.runtime.files import Buffer

INTAKE_BYTES = 80 * KIB
"""The size of the receive buffer for small frames. It fits one page of an erasure-coded fragment, with headers."""
UNSENT_BYTES_MAX = 512 * KIB
"""The size of the send buffer at which writes start to wait."""
UNREAD_BYTES_MAX = 256 * KIB
"""Reading from the socket pauses while this much is unread."""
JOINED_BYTES_MAX = 8 * KIB
"""Adjacent buffers are joined up to this size, because each buffer costs a TLS record at both ends."""

_LENGTH = struct.Struct(">I")
_END = 0xFFFFFFFF


class SocketCarrier(asyncio.BufferedProtocol):
    """A message stream over a socket, for either the client or the server. It implements `Opened[Buffer]`.

    It aborts the connection if the peer sends a message larger than `MESSAGE_BYTES_MAX`.
    """

    def __init__(self) -> None:
        self.transport: asyncio.Transport
        self._intake = self._filling = self._message = memoryview(bytearray(INTAKE_BYTES))
        self._filled = 0
        self._unread: deque[Buffer] = deque()
        self._unread_bytes = 0
        self._arrival: asyncio.Future[None] | None = None
        self._paused = self._finished = self._peer_finished = False
        self._writable = asyncio.Event()
        self._writable.set()
        self._broken: DwError | None = None
        self._loop = asyncio.get_running_loop()

    @classmethod
    async def from_socket(cls, connected: socket.socket) -> SocketCarrier:
        """Creates a carrier that takes ownership of a connected socket. `cut` closes the socket."""
        _, carrier = await asyncio.get_running_loop().connect_accepted_socket(cls, connected)
        return carrier

    async def read(self) -> Buffer | None:
        while not self._unread:
            if self._peer_finished:
                return None
            if self._broken is not None:
                raise self._broken
            self._arrival = self._loop.create_future()
            if self._paused:
                self._paused = False
                self.transport.resume_reading()
            await self._arrival
        message = self._unread.popleft()
        self._unread_bytes -= _LENGTH.size + len(message)
        return message

    async def write(self, message: Buffer | Scattered, *, prefix: bytes = b"") -> None:
        """Sends `prefix` and `message` as one message. Large buffers are not copied."""
        pieces = get_buffers(message)
        await self._send(_join_small_buffers(_LENGTH.pack(len(prefix) + count_bytes(pieces)) + prefix, pieces))

    async def finish(self) -> None:
        """Sends the end-of-stream marker, after which nothing more can be written."""
        await self._send((_LENGTH.pack(_END),))
        self._finished = True

    def cut(self) -> None:
        """Aborts the connection in both directions."""
        self._abort(Unavailable("exchange.cut", "the connection was aborted"))

    async def _send(self, pieces: Pieces) -> None:
        await self._writable.wait()
        if self._broken is not None or self._finished or self.transport.is_closing():
            raise Unavailable("exchange.over", "the connection accepts no more messages")
        self.transport.writelines(pieces)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self.transport.set_write_buffer_limits(high=UNSENT_BYTES_MAX)

    def connection_lost(self, exc: Exception | None) -> None:
        self._abort(Unavailable("exchange.lost", f"the connection was lost: {exc or 'the peer closed it'}"))

    def pause_writing(self) -> None:
        if self._broken is None:
            self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def get_buffer(self, sizehint: int) -> memoryview:  # noqa: ARG002 - the frame says how much is to come
        return self._filling[self._filled :]

    def buffer_updated(self, nbytes: int) -> None:
        if self._broken is not None:
            return
        self._filled += nbytes
        if self._filling is self._intake:
            self._split_frames()
        elif self._filled == len(self._filling):
            self._deliver(self._message)
            self._filling, self._message, self._filled = self._intake, self._intake, 0

    def _split_frames(self) -> None:
        """Delivers the complete frames in the receive buffer, and prepares for the rest of a partial one."""
        rest = self._intake[: self._filled]
        while len(rest) >= _LENGTH.size:
            (length,) = _LENGTH.unpack_from(rest)
            rest = rest[_LENGTH.size :]
            if self._peer_finished or MESSAGE_BYTES_MAX < length < _END:
                self._filled = 0
                self._abort(
                    Corrupt(
                        "exchange.bad_frame", "the peer sent an oversized message, or a message after its final one"
                    )
                )
                return
            if length == _END:
                self._peer_finished = True
                self._wake_reader()
            elif length <= len(rest):
                self._deliver(bytes(rest[:length]))
                rest = rest[length:]
            else:
                self._filling, self._message = allocate_write_once(length)
                break
        self._filled = len(rest)
        self._filling[: self._filled] = rest

    def _deliver(self, message: Buffer) -> None:
        if self._unread_bytes >= UNREAD_BYTES_MAX and not self._paused:
            self._paused = True
            self.transport.pause_reading()
        self._unread.append(message)
        self._unread_bytes += _LENGTH.size + len(message)
        self._wake_reader()

    def _wake_reader(self) -> None:
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)

    def _abort(self, reason: DwError) -> None:
        if self._broken is None:
            self._broken = reason
            self.transport.abort()
            self._writable.set()
            self._wake_reader()


def _join_small_buffers(head: bytes, pieces: Pieces) -> Pieces:
    joined: list[Buffer] = [head]
    for piece in pieces:
        if len(joined[-1]) + len(piece) <= JOINED_BYTES_MAX:
            joined[-1] = b"".join((joined[-1], piece))
        else:
            joined.append(piece)
    return joined
