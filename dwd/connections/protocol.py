"""aiohttp's HTTP protocol with a place at a gate: what its connection waits for and holds is counted and bounded.

Hazard: aiohttp has no hook for a head that is begun; it is seen from outside, between two calls into its parser. Its
parser limits lines and their number, not the whole; and it would take 32 requests in advance. It also keeps what a
request was answered with until the next one comes: a client that lists a bucket and rests would hold megabytes.
"""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp import web
from aiohttp.web_protocol import RequestHandler

from dwd.connections.gate import TIMED_OUT, TOO_LARGE, Place

PIPELINED_MAX = 2
"""Requests taken while another one is served; then nothing more is read."""

_EMPTY = "\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
_ANSWERS = {
    TIMED_OUT: f"HTTP/1.1 408 Request Timeout{_EMPTY}".encode(),
    TOO_LARGE: f"HTTP/1.1 431 Request Header Fields Too Large{_EMPTY}".encode(),
}
_BUSY = f"HTTP/1.1 503 Slow Down\r\nRetry-After: 1{_EMPTY}".encode()


class _Answered(web.StreamResponse):
    """Stands for an answer that was sent: says only whether its connection is kept."""

    def __init__(self, *, keep_alive: bool) -> None:
        super().__init__()
        self._keep_alive = keep_alive
        self._eof_sent = True


KEPT, CLOSED = _Answered(keep_alive=True), _Answered(keep_alive=False)


class GuardedProtocol(RequestHandler):
    """`place` is left when the connection is lost."""

    __slots__ = ("_place",)

    def __init__(self, manager: web.Server, place: Place, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._place = place
        self._max_msg_queue_size = PIPELINED_MAX
        self._msg_queue_resume_size = PIPELINED_MAX - 1

    def cut(self, reason: str) -> None:
        """End a connection that waits; one that said something is told why."""
        transport = self.transport
        told = self._place.held > 0 and not self._request_in_progress
        if told and transport is not None and not transport.is_closing():
            transport.write(_ANSWERS.get(reason, _BUSY))
        self.force_close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if self._place.left:
            self.force_close()
        else:
            self._place.cut = self.cut

    def data_received(self, data: bytes) -> None:
        request = self._current_request
        if request is not None and not request.content.is_eof() and self.transport is not None:
            # aiohttp drops all input once its server stops, even the body that it then waits for.
            closing, forced = self._close, self._force_close
            self._close = self._force_close = False
            super().data_received(data)
            self._close, self._force_close = self._close or closing, self._force_close or forced
            return
        if self._force_close or self._close:
            return
        super().data_received(data)
        if request is not None or self._waits_for_a_head:
            self._place.received(len(data))

    def connection_lost(self, exc: BaseException | None) -> None:
        self._place.leave()
        super().connection_lost(exc)

    async def _handle_request(self, request: web.BaseRequest, *rest: Any) -> tuple[web.StreamResponse, bool]:
        if not self._messages:
            self._place.taken()
        self._place.began()
        try:
            answer, lost = await super()._handle_request(request, *rest)
            return KEPT if answer.keep_alive else CLOSED, lost
        finally:
            self._place.ended()

    @property
    def _waits_for_a_head(self) -> bool:
        if self._messages:
            return False
        return not self._request_count or (self._waiter is not None and not self._waiter.done())
