"""Extends aiohttp's HTTP protocol to report each connection's state and buffered bytes to the connection limiter.

Hazard: aiohttp alone does not bound a connection's memory, so this module fills four gaps.
* Its parser limits the length and number of header lines, but not their total size. It has no hook for incomplete
  headers, so their bytes are counted between calls into the parser.
* Its parser skips chunk extensions, and zeros before a chunk's size, without end.
* It would queue up to 32 pipelined requests.
* It keeps each response until the next request. A client that lists a bucket and goes idle would hold megabytes.

Hazard: this module, and no other, uses six private members of aiohttp's `RequestHandler`. A new aiohttp release may
change them, so pyproject.toml sets an upper bound on its version.
* `_handle_request` is the only call that spans a request, whether it is answered, fails or is canceled.
* `_messages`, `_max_msg_queue_size` and `_msg_queue_resume_size` are the queue of pipelined requests.
* `_close` and `_force_close` make aiohttp discard incoming bytes.
"""

import asyncio
from collections.abc import Callable
from typing import Any

from aiohttp import StreamReader, web
from aiohttp.abc import AbstractStreamWriter
from aiohttp.web_protocol import RequestHandler

from dwd.base.units import MIB
from dwd.net.http.limiter import TIMED_OUT, TOO_LARGE, Permit
from dwd.net.http.send_queue import discard_on_close
from dwd.net.http.transfer import Transfer

PIPELINED_MAX = 2
"""The most requests queued while another is served. Beyond it, reading pauses."""
FRAMING_BYTES_MAX, FRAMING_BYTES_PER_BYTE = MIB, 128
"""How far a body's framing may run ahead of its content, and how much framing each byte of content makes up for.

The first exceeds what may wait in buffers while the parser is paused.
"""

_EMPTY = "\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
_ANSWERS = {
    TIMED_OUT: f"HTTP/1.1 408 Request Timeout{_EMPTY}".encode(),
    TOO_LARGE: f"HTTP/1.1 431 Request Header Fields Too Large{_EMPTY}".encode(),
}
_BAD_REQUEST = f"HTTP/1.1 400 Bad Request{_EMPTY}".encode()
BUSY_RESPONSE = f"HTTP/1.1 503 Slow Down\r\nRetry-After: 1{_EMPTY}".encode()


class _SentResponse(web.StreamResponse):
    """A placeholder for a sent response, which records only whether to keep the connection alive."""

    def __init__(self, *, keep_alive: bool) -> None:
        super().__init__()
        self._kept = keep_alive

    @property
    def keep_alive(self) -> bool:
        return self._kept

    async def prepare(self, request: web.BaseRequest) -> None:
        """Sends nothing."""

    async def write_eof(self, data: bytes = b"") -> None:
        """Sends nothing."""


KEPT, CLOSED = _SentResponse(keep_alive=True), _SentResponse(keep_alive=False)


class GuardedProtocol(RequestHandler):
    """An HTTP connection that reports its state to the limiter, and releases its permit on disconnect."""

    __slots__ = ("_content_bytes", "_framing_bytes", "_place", "_response_writer", "body", "transfer")

    def __init__(self, manager: web.Server, place: Permit, **settings: Any) -> None:
        super().__init__(manager, **settings)
        self._place = place
        self.transfer = Transfer()
        self.body: StreamReader | None = None
        """The body of the latest request that aiohttp took from its queue. `track` sets it."""
        self._response_writer: AbstractStreamWriter | None = None
        self._content_bytes = self._framing_bytes = 0
        self._max_msg_queue_size = PIPELINED_MAX
        self._msg_queue_resume_size = PIPELINED_MAX - 1

    def track(self, request: web.BaseRequest) -> None:
        """Makes `request` the one whose body is arriving."""
        self.body = request.content
        self._response_writer = None if self.body.is_eof() else request.writer
        self._content_bytes = self._framing_bytes = 0

    def evict(self, reason: str) -> None:
        """Closes a connection that is waiting for a request. If part of a request has arrived, sends an error first."""
        transport = self.transport
        has_partial_head = self._place.held > 0 and not self._place.busy
        if has_partial_head and transport is not None and not transport.is_closing():
            transport.write(_ANSWERS.get(reason, BUSY_RESPONSE))
        self.force_close()

    def shed(self, request: web.BaseRequest, address: str) -> bool:
        """Aborts `request` and its connection to shed load, and returns whether it did.

        If `address` is not empty, only a connection from that address is aborted.
        """
        transport = self.transport
        if transport is None or address not in ("", self._place.address):
            return False
        if request.writer.output_size or transport.is_closing() or transport.get_write_buffer_size():
            if (connection := transport.get_extra_info("socket")) is not None:
                discard_on_close(connection)
            transport.abort()
        else:
            transport.write(BUSY_RESPONSE)
            transport.close()
        self._place.release_as_too_slow()
        return True

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        if self._place.left:
            self.force_close()
        else:
            self._place.cut = self.evict

    def data_received(self, data: bytes) -> None:
        if self.body is not None and not self.body.is_eof() and self.transport is not None:
            # aiohttp drops all input once its server stops, even the body that it then waits for.
            closing, forced = self._close, self._force_close
            self._close = self._force_close = False
            super().data_received(data)
            self._close, self._force_close = self._close or closing, self._force_close or forced
            self._limit_framing(len(data))
            return
        if self._force_close or self._close:
            return
        super().data_received(data)
        if self._place.busy or not self._messages:
            self._place.add_head_bytes(len(data))

    def connection_lost(self, exc: BaseException | None) -> None:
        self._place.release()
        self.body = self._response_writer = None  # they refer to this protocol
        super().connection_lost(exc)

    def _limit_framing(self, received_bytes: int) -> None:
        """Ends a request whose body keeps arriving without content."""
        if self.body is None or self._response_writer is None or self.transport is None:
            return
        growth, self._content_bytes = self.body.total_bytes - self._content_bytes, self.body.total_bytes
        self._framing_bytes = max(0, self._framing_bytes + received_bytes - FRAMING_BYTES_PER_BYTE * growth)
        if self._framing_bytes > FRAMING_BYTES_MAX:
            if not self._response_writer.output_size:
                self.transport.write(_BAD_REQUEST)
            self.transport.abort()

    async def _handle_request(self, request: web.BaseRequest, *rest: Any) -> tuple[web.StreamResponse, bool]:
        if not self._messages:
            self._place.taken()
        self._place.mark_busy()
        try:
            answer, lost = await super()._handle_request(request, *rest)
            self._place.is_closing = not answer.keep_alive
            return KEPT if answer.keep_alive else CLOSED, lost
        finally:
            self.transfer.reset()
            self._place.mark_idle()


def get_transfer(request: web.BaseRequest) -> Transfer:
    protocol = request.protocol
    return protocol.transfer if isinstance(protocol, GuardedProtocol) else Transfer()


def create_tracked_request(make: Callable[..., web.BaseRequest], *arguments: Any) -> web.BaseRequest:
    """Creates a request with the factory `make`, and registers its body with the protocol.

    That must happen here, because body bytes may arrive before the request's handler task runs.
    """
    request = make(*arguments)
    if isinstance(protocol := request.protocol, GuardedProtocol) and protocol.transport is not None:
        protocol.track(request)
    return request
