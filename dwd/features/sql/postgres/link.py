"""Manages the connection to one PostgreSQL client: bounded buffering in both directions, and the upgrade to TLS."""

import asyncio
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import cast

from dwd.base.units import KIB
from dwd.features.sql.postgres.core import backend
from dwd.features.sql.postgres.core.frontend import MESSAGE_BYTES_MAX, OPENING_BYTES_MAX, Inbox, protocol_error
from dwd.net.http.limiter import Permit
from dwd.net.http.listener import HANDSHAKE_SECONDS, SHUTDOWN_SECONDS
from dwd.net.http.sockets import get_peer_host

PIECE_BYTES = 256 * KIB
"""The amount encrypted and written per event loop iteration."""
STALL_SECONDS = 60.0
"""A client that reads nothing for this long is disconnected."""


class Link(asyncio.Protocol):
    """A client connection. `serve` starts its handler task, which is canceled when the client disconnects."""

    def __init__(self, place: Permit, serve: Callable[[Link], asyncio.Task[None]]) -> None:
        self.inbox = Inbox()
        self.address = ""
        self._place, self._serve = place, serve
        self._transport: asyncio.Transport
        self._task: asyncio.Task[None] | None = None
        self._closing: asyncio.TimerHandle | None = None
        self._held_bytes_max = OPENING_BYTES_MAX
        self._unsent = bytearray()
        self._wakeup, self._writable = asyncio.Event(), asyncio.Event()
        self._writable.set()

    @property
    def tls(self) -> ssl.SSLObject | None:
        return cast("ssl.SSLObject | None", self._transport.get_extra_info("ssl_object"))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        peer = transport.get_extra_info("peername")
        if self._place.left or peer is None:
            self._transport.abort()
            return
        self.address = self._place.proxied.address if self._place.proxied else get_peer_host(peer)
        self._place.cut = lambda _reason: self.abort()
        self._task = self._serve(self)

    def data_received(self, data: bytes) -> None:
        self.inbox.add(data)
        if len(self.inbox) > self._held_bytes_max:
            self._transport.pause_reading()
        self._wakeup.set()

    def connection_lost(self, exc: Exception | None) -> None:
        del exc
        self._release_and_cancel()

    def pause_writing(self) -> None:
        self._writable.clear()

    def resume_writing(self) -> None:
        self._writable.set()

    def mark_authenticated(self) -> None:
        """Marks the client as authenticated. It may now send large messages, and new clients cannot evict it."""
        self._held_bytes_max = MESSAGE_BYTES_MAX
        self._place.mark_busy()

    async def start_tls(self, context: ssl.SSLContext) -> None:
        """Answers an SSLRequest. Raises InvalidArgument and OSError.

        Hazard: bytes that came in the clear must never count as if they had come through TLS (CVE-2021-23214). So
        nothing is awaited between checking the inbox and switching to TLS.
        """
        if len(self.inbox):
            raise protocol_error("received unencrypted data after the TLS request")
        self._transport.write(backend.ACCEPT_TLS)
        secured = await asyncio.get_running_loop().start_tls(
            self._transport,
            self,
            context,
            server_side=True,
            ssl_handshake_timeout=HANDSHAKE_SECONDS,
            ssl_shutdown_timeout=SHUTDOWN_SECONDS,
        )
        if secured is None:
            raise ConnectionResetError
        self._transport = secured

    async def wait_for_message[T](self, find: Callable[[], T | None]) -> T:
        """Waits until `find` returns a message from the inbox. The connection limiter enforces the deadline."""
        while (message := find()) is None:
            await self.wait(None)
        return message

    async def wait(self, seconds: float | None) -> None:
        """Flushes the output, then waits for more input, a call to `wake`, or the timeout."""
        self._wakeup.clear()
        await self.flush()
        self._transport.resume_reading()
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wakeup.wait()

    def wake(self) -> None:
        self._wakeup.set()

    async def send(self, data: bytes) -> None:
        """Sends data, buffering small messages until `flush`. Raises TimeoutError if the client stops reading."""
        whole = memoryview(data)
        for start in range(0, len(whole), PIECE_BYTES):
            self._unsent += whole[start : start + PIECE_BYTES]
            if len(self._unsent) >= PIECE_BYTES:
                await self.flush()
                await asyncio.sleep(0)

    async def flush(self) -> None:
        """Writes the buffered output. Raises TimeoutError if the client stops reading."""
        self._write()
        if not self._writable.is_set():
            async with asyncio.timeout(STALL_SECONDS):
                await self._writable.wait()

    def close(self, farewell: bytes = b"") -> None:
        """Sends `farewell` and closes, or aborts if the client has stopped reading. The handler calls this last."""
        self._task = None
        if self._writable.is_set() and not self._transport.is_closing():
            self._unsent += farewell
            self._write()
            self._transport.close()
            self._closing = asyncio.get_running_loop().call_later(SHUTDOWN_SECONDS, self.abort)
        else:
            self.abort()

    def abort(self) -> None:
        self._transport.abort()
        self._release_and_cancel()

    def _release_and_cancel(self) -> None:
        self._place.release()
        if self._closing is not None:
            self._closing.cancel()
        task, self._task = self._task, None
        if task is not None:
            task.cancel()

    def _write(self) -> None:
        unsent, self._unsent = self._unsent, bytearray()
        if unsent and not self._transport.is_closing():
            self._transport.write(unsent)
