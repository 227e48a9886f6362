"""Lets a SQL worker process request data from the daemon and send results to it. Every call blocks and is thread-safe.

If the daemon rejects a request, it sends no reply. It fails the query and kills the worker instead.
"""

import os
import pickle  # nosec B403 - for the order, which comes from the daemon
import queue
import select
import socket
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NoReturn

from dwd.base.errors import DwError
from dwd.base.json_form import from_json, to_json
from dwd.base.units import KIB, format_bytes
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import (
    HEADER,
    LANE_BYTES_MAX,
    LINE_BYTES_MAX,
    RANGE,
    RANGE_BYTES_MAX,
    Failed,
    Found,
    Kind,
    WorkerTask,
)

TEXT_CHARACTERS_MAX = 1500
"""The length to which an error's message, hint and origin are each cut, because DuckDB quotes whole values."""
JOINED_BYTES_MAX = 16 * KIB
"""A frame up to this size is sent in one call, so that the daemon is woken once."""
_WHAT = {
    Kind.BATCH: "a row of the result",
    Kind.HEAD: "the column list of the result",
    Kind.DONE: "the plan",
    Kind.FIND: "a pattern",
    Kind.SCAN: "the filter of a system table",
}


class Daemon:
    """The worker's ends of its control socket (`line`) and data sockets (`lanes`)."""

    _line: socket.socket

    def __init__(self) -> None:
        self.options_hint = ""
        """Explains how to set file options for this query. It is appended to hints that suggest an option."""
        self._send_lock = threading.Lock()
        self._lanes: queue.SimpleQueue[socket.socket] = queue.SimpleQueue()

    def attach(self, line: socket.socket, lanes: Sequence[socket.socket]) -> None:
        self._line = line
        for lane in lanes:
            self._lanes.put(lane)

    def has_task(self) -> bool:
        return bool(select.select([self._line], [], [], 0)[0])

    def receive_task(self) -> WorkerTask:
        _, _, length = _read_header(self._line)
        # nosemgrep: eval - the daemon can already do all that this process can
        order: WorkerTask = pickle.loads(_read_exactly(self._line, length))  # noqa: S301 - as above
        return order

    def tell(self, kind: Kind, payload: bytes | memoryview = b"", number: int = 0) -> None:
        """Sends a result frame to the daemon. Blocks until the client has consumed enough of the earlier results."""
        with self._send_lock:
            _send(self._line, kind, payload, number, LINE_BYTES_MAX[kind])

    def fail(self, error: DwError, origin: str = "") -> NoReturn:
        """Sends the error to the daemon and exits the process.

        Raising is not enough, because DuckDB turns an exception in one of its callbacks into plain text.
        """
        message, hint, origin = (_truncate(text) for text in (error.message, error.hint, origin))
        if self.options_hint and " => " in hint:
            hint = _truncate(f"{hint}; {self.options_hint}")
        kind = type(error).__name__
        failed = Failed(kind=kind, code=error.code, message=message, hint=hint, fields=error.fields, origin=origin)
        self.tell(Kind.FAILED, to_json(failed))
        os._exit(0)

    def find(self, pattern: str) -> tuple[File, ...]:
        """Asks the daemon for the files that match the pattern."""
        with self._request(Kind.FIND, pattern.encode()) as (lane, _, _, length):
            return from_json(Found, _read_exactly(lane, length)).files

    def read(self, path: str, offset: int, length: int) -> bytes:
        """Reads a byte range of a file. It returns fewer than `length` bytes only at the end of the file."""
        pieces = []
        for start in range(offset, offset + length, RANGE_BYTES_MAX):
            wanted = min(RANGE_BYTES_MAX, offset + length - start)
            with self._request(Kind.READ, RANGE.pack(start, wanted) + path.encode()) as (lane, _, _, given):
                pieces.append(_read_exactly(lane, given))
            if given < wanted:
                break
        return b"".join(pieces)

    def scan(self, request: bytes) -> Iterator[bytes]:
        """Yields the pages of a system table. The daemon builds each page on demand."""
        with self._request(Kind.SCAN, request) as (_, _, scan, _):
            pass
        while True:
            with self._request(Kind.NEXT, b"", scan) as (lane, kind, _, length):
                page = _read_exactly(lane, length)
            if kind == Kind.EXHAUSTED:
                return
            yield page

    @contextmanager
    def _request(self, kind: Kind, payload: bytes, number: int = 0) -> Iterator[tuple[socket.socket, int, int, int]]:
        """Sends a request, and yields the socket and the reply's header. The caller reads the payload."""
        lane = self._lanes.get()
        try:
            _send(lane, kind, payload, number, LANE_BYTES_MAX[kind])
            yield lane, *_read_header(lane)
        except DwError as error:
            self.fail(error)
        self._lanes.put(lane)


def _truncate(text: str) -> str:
    text = text if len(text) <= TEXT_CHARACTERS_MAX else f"{text[:TEXT_CHARACTERS_MAX]}..."
    return text.encode(errors="replace").decode()


def _send(end: socket.socket, kind: Kind, payload: bytes | memoryview, number: int, bytes_max: int) -> None:
    if len(payload) > bytes_max:
        raise Failure.TOO_LONG.error(
            f"{_WHAT.get(kind, 'a part of the query')} is larger than {format_bytes(bytes_max)}",
            hint="request less data",
        )
    header = HEADER.pack(kind, number, len(payload))
    for part in [header + payload] if len(payload) <= JOINED_BYTES_MAX else [header, payload]:
        end.sendall(part)


def _read_header(end: socket.socket) -> tuple[int, int, int]:
    kind, number, length = HEADER.unpack(_read_exactly(end, HEADER.size))
    return kind, number, length


def _read_exactly(end: socket.socket, length: int) -> bytes:
    data = b""
    while len(data) < length:  # only a signal makes it go round again
        piece = end.recv(length - len(data), socket.MSG_WAITALL)
        if not piece:
            os._exit(0)
        data += piece
    return data
