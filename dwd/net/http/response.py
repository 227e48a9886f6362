"""Writes an HTTP response, sending the headers and the first body chunks in one system call without copying.

aiohttp's responses write each piece separately, or join them first.
Invariants: no header contains a line break; a body never exceeds its declared length.
Source: RFC 9112 sections 4 (status line), 6.3 (length of a body), 7.1 (chunks) and 9.3 (persistence).
"""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

from aiohttp import HttpVersion11, web
from aiohttp.helpers import rfc822_formatted_time

from dwd.base.errors import InvariantViolation
from dwd.net.http.protocol import CLOSED, KEPT
from dwd.runtime.files import Buffer

_REASONS = {status.value: status.phrase for status in HTTPStatus}
_BODILESS = frozenset({204, 304})
_CONTROLS = bytes((*range(0x09), *range(0x0A, 0x20), 0x7F))


class ResponseWriter:
    """Writes one response. `write` and `end` never wait, so the caller must drain a full write buffer itself."""

    __slots__ = ("_chunked", "_head", "_request", "has_body", "left", "outcome")

    def __init__(
        self,
        request: web.BaseRequest,
        status: int,
        headers: Mapping[str, str],
        length: int | None,
        *,
        close: bool,
        reason: str = "",
    ) -> None:
        """Builds the headers, adding the date and body framing. Raises InvariantViolation for a control character."""
        is_http_11, keep_alive = request.version >= HttpVersion11, request.keep_alive and not close
        self._request = request
        self.has_body = status not in _BODILESS and request.method != "HEAD"
        self.left = length if self.has_body else 0
        """The bytes of the body still to be written, or None if no length was declared."""
        self._chunked = is_http_11 and self.left is None
        lines = [
            f"{'HTTP/1.1' if is_http_11 else 'HTTP/1.0'} {status} {reason or _REASONS.get(status, '')}",
            *map(": ".join, headers.items()),
            f"Date: {rfc822_formatted_time()}",
        ]
        if self._chunked:
            lines.append("Transfer-Encoding: chunked")
        elif self.left is None:
            keep_alive = False
        elif length is not None and status not in _BODILESS:
            lines.append(f"Content-Length: {length}")
        if keep_alive != is_http_11:
            lines.append("Connection: keep-alive" if keep_alive else "Connection: close")
        lines.append("\r\n")
        self._head = head = "\r\n".join(lines).encode()
        if len(head) - len(head.translate(None, _CONTROLS)) != 2 * len(lines):
            raise InvariantViolation("a response header contains a control character")
        self.outcome = KEPT if keep_alive else CLOSED
        """The placeholder response that the handler must return, telling aiohttp whether to keep the connection."""

    def write(self, pieces: Sequence[Buffer]) -> int:
        """Writes any unsent headers and then `pieces`, and returns the size of `pieces`. Raises ConnectionError."""
        size = sum(map(len, pieces))
        if self.left is not None:
            if size > self.left:
                raise InvariantViolation("the response body is longer than its Content-Length")
            self.left -= size
        elif self._chunked and size:
            pieces = (b"%x\r\n" % size, *pieces, b"\r\n")
        if self._head:
            self._request.writer.output_size += len(self._head)  # from now on no error may be answered
            self._write_to_transport((self._head, *pieces) if size else (self._head,))
            self._head = b""
        elif size:
            self._write_to_transport(pieces)
        return size

    def end(self) -> None:
        """Marks the end of a body whose length was not known, after its last `write`. Raises ConnectionError."""
        if self._chunked:
            self._write_to_transport((b"0\r\n\r\n",))

    def _write_to_transport(self, pieces: Sequence[Buffer]) -> None:
        transport = self._request.transport
        if transport is None or transport.is_closing():
            raise ConnectionResetError
        transport.writelines(pieces)
