"""One HTTP connection to a real listener on the loop of virtual time, which has no sockets of its own.

The listener accepts a real socket, but the bytes never enter it: no buffer of the kernel decides how they are cut.
"""

import asyncio
import re
import select
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest

from dwd.base.units import KIB

PIECE_BYTES = 256 * KIB
"""The server reads so much in a turn of the loop."""


class VirtualConnection(asyncio.Transport):
    """Is the server's transport, and its client. Make it before the listener starts, and `open` it afterwards."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self._facts: dict[str, Any] = {"peername": ("127.0.0.1", 1)}
        super().__init__(self._facts)
        self._answers = asyncio.StreamReader()
        self._reading = asyncio.Event()
        self._closed = False
        self._loop = asyncio.get_running_loop()
        patch.setattr(self._loop, "add_reader", self._listening)
        patch.setattr(self._loop, "remove_reader", lambda _socket: True)
        patch.setattr(self._loop, "connect_accepted_socket", self._accepted)

    async def open(self) -> None:
        with socket.create_connection(self._listener.getsockname()[:2]):
            waiting = select.poll()
            waiting.register(self._listener, select.POLLIN)
            waiting.poll()
            self._accept()
        await self._reading.wait()

    async def ask(self, head: bytes, body: bytes) -> tuple[bytes, bytes]:
        """Send a request, and return the head and the body of its answer."""
        request = head + body
        for start in range(0, len(request), PIECE_BYTES):
            await self._reading.wait()
            self._protocol.data_received(request[start : start + PIECE_BYTES])
            await asyncio.sleep(0)
        answer = await self._answers.readuntil(b"\r\n\r\n")
        (length,) = re.findall(rb"\ncontent-length: *(\d+)", answer.lower())
        return answer, await self._answers.readexactly(int(length))

    def write(self, data: Any) -> None:
        self._answers.feed_data(bytes(data))

    def get_write_buffer_size(self) -> int:
        return 0

    def pause_reading(self) -> None:
        self._reading.clear()

    def resume_reading(self) -> None:
        self._reading.set()

    def is_closing(self) -> bool:
        return self._closed

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._answers.feed_eof()
            self._facts["socket"].close()
            self._loop.call_soon(self._protocol.connection_lost, None)

    abort = close

    def _listening(self, listener: socket.socket, accept: Callable[..., None], *arguments: object) -> None:
        self._listener, self._accept = listener, partial(accept, *arguments)

    async def _accepted(self, make: Callable[[], asyncio.Protocol], accepted: socket.socket, **_tls: object) -> None:
        self._facts["socket"], self._protocol = accepted, make()
        self._protocol.connection_made(self)
        self._reading.set()
