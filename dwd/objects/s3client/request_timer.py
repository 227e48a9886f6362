"""Times out a request that stalls before its response headers arrive.

Hazard: on a slow link, the TLS and TCP buffers can hold minutes of an upload. A write may then block, or the response
may come long after the last write, although data is still flowing. The timer therefore measures progress by the bytes
that the server has acknowledged over TCP.
"""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from typing import Any, override

import aiohttp
from aiohttp.connector import Connection

from dwd.base.units import KIB
from dwd.net.http.http import acknowledged_bytes
from dwd.runtime.silence import record_progress

PROGRESS_BYTES = 4 * KIB
"""The bytes that a request must transfer in each timeout period. With fewer, it counts as stalled.

Even with hundreds of connections sharing 1 Mbit/s, each connection transfers more.
"""
CHECKS_PER_PHASE = 30
QUEUE_PHASES = 60
"""How many timeout periods a call waits for a free connection. Long transfers may occupy all connections."""


class RequestTimer:
    """Applies a stall timeout to the request made inside `run`. A phase is one timeout period."""

    def __init__(self, phase_seconds: float) -> None:
        self._phase_seconds, self._loop = phase_seconds, asyncio.get_running_loop()
        self._timeout = asyncio.timeout(phase_seconds)
        self._next_check: asyncio.TimerHandle | None = None
        self._has_ended = False

    @asynccontextmanager
    async def run(self) -> AsyncIterator[None]:
        """Times the enclosed request, and raises TimeoutError if it stalls."""
        token = _CURRENT.set(self)
        try:
            async with self._timeout:
                yield
        finally:
            self._has_ended = True
            self._stop_checks()
            _CURRENT.reset(token)

    def restart(self, phases: int | None) -> None:
        """Sets the deadline to `phases` timeout periods from now. None suspends the timeout."""
        if not self._has_ended and not self._timeout.expired():  # the body may still be sent after an early answer
            self._timeout.reschedule(self._loop.time() + phases * self._phase_seconds if phases else None)

    def watch(self, connection: socket.socket) -> None:
        """Restarts the timeout whenever the server has acknowledged more bytes of this connection."""
        self._stop_checks()
        self._poll_progress(connection, acknowledged_bytes(connection))

    def _poll_progress(self, connection: socket.socket, counted: int) -> None:
        if (acknowledged := acknowledged_bytes(connection)) - counted >= PROGRESS_BYTES:
            counted = acknowledged
            record_progress()
            if self._timeout.when() is not None:
                self.restart(1)
        pause = self._phase_seconds / CHECKS_PER_PHASE
        self._next_check = self._loop.call_later(pause, self._poll_progress, connection, counted)

    def _stop_checks(self) -> None:
        if self._next_check is not None:
            self._next_check.cancel()
            self._next_check = None  # its context refers to this timer, which would make a reference cycle


_CURRENT: ContextVar[RequestTimer] = ContextVar("request timer")


class TimedConnector(aiohttp.TCPConnector):
    """Passes each request's socket to its timer, and tells it of waits for a connection.

    aiohttp's tracing does not expose the socket, and costs every request many calls.
    """

    @override
    async def _wait_for_available_connection(self, *arguments: Any, **named: Any) -> None:
        _CURRENT.get().restart(QUEUE_PHASES)
        await super()._wait_for_available_connection(*arguments, **named)
        _CURRENT.get().restart(1)

    async def connect(self, *arguments: Any, **named: Any) -> Connection:
        """Gets a connection, and has the current request's timer watch its socket for progress."""
        connection = await super().connect(*arguments, **named)
        if connection.transport is not None and (sock := connection.transport.get_extra_info("socket")) is not None:
            _CURRENT.get().watch(sock)
        return connection
