"""Answers a connection that has no permit, where a TLS handshake must come first."""

from __future__ import annotations

import asyncio
from typing import cast

from dwd.base.units import KIB

DISCARDED_BYTES_MAX = 256 * KIB


class RefusalProtocol(asyncio.Protocol):
    """Answers the first bytes of a request. The client closes: if this side did, a reset could overtake the answer."""

    def __init__(self, response: bytes) -> None:
        self._response, self._received_bytes = response, 0
        self._transport: asyncio.Transport | None = None
        self.closed = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._transport is not None and not self._received_bytes:
            self._transport.write(self._response)
        elif self._received_bytes > DISCARDED_BYTES_MAX:
            self.abort()
        self._received_bytes += len(data)

    def connection_lost(self, _error: Exception | None, /) -> None:
        self._transport = None
        self.closed.set()

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()
