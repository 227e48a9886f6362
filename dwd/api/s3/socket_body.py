"""Reads an HTTP request body as a BodySource, with an idle timeout. It sends `100 Continue` on the first read.

Hazard: if botocore expects `100 Continue` but gets a final status, it misreads all later responses on that connection.
This happens even with an empty body. So the first read sends `100 Continue` whenever the client expects it. If the
handler never reads the body of such a request, the server closes the connection instead of reusing it.
"""

import asyncio
from functools import cached_property

from aiohttp import ClientError, web
from aiohttp.web_protocol import RequestPayloadError

from dwd.base.errors import InvalidArgument
from dwd.base.units import KIB
from dwd.net.http.protocol import get_transfer
from dwd.net.http.transfer import Transfer

UNJOINED_BYTES_MIN = 16 * KIB
_CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


class SocketBody:
    """One request's body. `received` counts the bytes read so far."""

    def __init__(self, request: web.BaseRequest, *, expects_continue: bool, idle_seconds: float) -> None:
        self._request = request
        self._payload = request.content
        self._expects_continue = expects_continue
        self._idle_seconds = idle_seconds
        self.received = 0
        self.silent = False
        """Whether the client timed out in the middle of the body."""

    @property
    def awaits_continue(self) -> bool:
        """Whether the client is still waiting for `100 Continue` before it sends the body."""
        return self._expects_continue

    @property
    def ready(self) -> bool:
        """Whether `read` is certain to return without waiting."""
        return self._payload.total_bytes > self.received or self._payload.is_eof()

    async def read(self) -> bytes:
        """Returns the next available bytes, or b"" at the end. Raises as `BodySource.read` specifies."""
        if self._expects_continue:
            self._expects_continue = False
            if self._request.transport is not None:
                self._request.transport.write(_CONTINUE)
        if self._payload.at_eof():
            return b""
        try:
            if self.ready:
                data = await self._read_piece()
            elif self._request.transport is None:
                raise ConnectionResetError
            else:
                timer = asyncio.get_running_loop().call_later(self._idle_seconds, self._time_out)
                try:
                    with self._transfer:
                        data = await self._read_piece()
                finally:
                    timer.cancel()
        except (ClientError, RequestPayloadError, ConnectionError, TimeoutError) as error:
            error.__traceback__ = None  # the payload keeps the error, which would make a reference cycle
            self.silent = isinstance(error, TimeoutError)
            if self.silent:
                raise InvalidArgument(
                    "s3.request_timeout",
                    "Your socket connection to the server was not read from or written to within the timeout period.",
                ) from None
            raise InvalidArgument(
                "s3.incomplete_body", "The connection was closed before the body was complete."
            ) from None
        self.received += len(data)
        return data

    async def _read_piece(self) -> bytes:
        """Reads the next chunk of the body, and appends all other buffered data if the chunk is small."""
        data, _ = await self._payload.readchunk()
        if not data:
            return await self._payload.readany()
        return data if len(data) >= UNJOINED_BYTES_MIN or self._payload.at_eof() else data + self._payload.read_nowait()

    def _time_out(self) -> None:
        """Makes the pending read fail with TimeoutError.

        A plain timer calls this. Every piece of a body needs a timeout, and `asyncio.timeout` would cost far more.
        """
        self._payload.set_exception(TimeoutError())

    @cached_property
    def _transfer(self) -> Transfer:
        return get_transfer(self._request)
