"""Writes replies to the connection, with back-pressure and an idle timeout."""

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from typing import Any

from aiohttp import web

from dwd.api.s3 import telemetry
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import DwError
from dwd.base.units import KIB, MIB
from dwd.net.http.http import acknowledged_bytes
from dwd.net.http.protocol import CLOSED, get_transfer
from dwd.net.http.response import ResponseWriter
from dwd.net.http.send_queue import (
    UNSENT_BYTES_LOW,
    count_unsent_bytes,
    discard_on_close,
    estimate_writable_bytes,
    wait_for_room,
)
from dwd.objects.download_pace import FAST_BYTES_PER_SECOND, DownloadPace, current_pace
from dwd.objects.s3protocol.ascii_headers import encode_ascii_header
from dwd.runtime.buffers import detach_views
from dwd.runtime.files import Buffer

_SERVER = "dwd"
GATHERED_BYTES_MAX = MIB
"""The most bytes that are combined into one write. Larger lists of buffers are written one buffer at a time.

The limit bounds memory use, because TLS may copy all data that it is given, however slowly the client reads.
"""
PACED_TLS_BYTES = 32 * KIB
"""The size of each TLS write to a slow client. Small writes leave most of the connection's TLS buffer unused."""
FLUSHED_FROM_BYTES = 16 * KIB
"""The minimum reply size for which `send` waits until the write buffer is empty.

Smaller replies fit in the kernel's socket buffer.
"""
MEASURE_SECONDS = 0.25
"""How long a download waits for its client before measuring the client's speed, and how long it measures."""


async def send(
    request: web.BaseRequest,
    reply: Reply,
    record: AccessRecord,
    *,
    close: bool,
    idle_seconds: float,
    id_header: str = "x-amz-request-id",
) -> web.StreamResponse:
    """Sends `reply`. Aborts the connection on failure, so that no client mistakes a partial reply for a whole one."""
    length = len(reply.body) if reply.length is None and reply.stream is None else reply.length
    try:
        headers = _build_headers(reply, id_header, record.request_id)
        writer = ResponseWriter(request, reply.status, headers, length, close=close, reason=reply.reason)
        if reply.stream is not None and writer.has_body:
            await _write_part(request, writer, reply.ahead, record, idle_seconds)
            async for part in reply.stream:
                span = part if isinstance(part, list) else [part]
                del part
                await _write_part(request, writer, span, record, idle_seconds)
            writer.end()
        else:
            await _write_buffers(request, writer, [reply.body] if writer.has_body else [], record, idle_seconds)
        if record.bytes_out >= FLUSHED_FROM_BYTES and _is_buffering(request):
            await _wait_for_client(request, idle_seconds, flush=True)
    except (TimeoutError, ConnectionError, DwError) as error:
        error.__traceback__ = None  # it forms a cycle with the awaited future, and its frames hold the unsent bytes
        if isinstance(error, TimeoutError) and (connection := request.get_extra_info("socket")) is not None:
            discard_on_close(connection)
        record.broken = error.code if isinstance(error, DwError) else ""
        return _abort_connection(request, record, _describe_failure(error))
    except Exception as error:  # noqa: BLE001  # left to aiohttp it would be answered, in the middle of the body
        telemetry.log_unexpected_error(record.request_id, error)
        record.broken = "gateway.failed"
        return _abort_connection(request, record, record.broken)
    finally:
        reply.ahead.clear()
        if reply.stream is not None:
            await reply.stream.aclose()
    if writer.left:
        record.broken = "gateway.short_answer"
        return _abort_connection(request, record, record.broken)
    return writer.outcome


async def _write_part(
    request: web.BaseRequest, writer: ResponseWriter, span: list[Buffer], record: AccessRecord, idle_seconds: float
) -> None:
    """Writes part of a stream.

    If the download is paced to a slow client, returns only when the socket has room for the next part.
    """
    pace = current_pace()
    if pace is None:
        await _write_buffers(request, writer, span, record, idle_seconds)
        return
    transfer = get_transfer(request)
    sent, waited = record.bytes_out, transfer.waited_seconds
    await _write_buffers(request, writer, span, record, idle_seconds)
    if pace.span_bytes and writer.left != 0:
        connection = _require_socket(request)
        if count_unsent_bytes(connection) >= UNSENT_BYTES_LOW:
            await _wait_for_client(request, idle_seconds, flush=True, unsent_max=UNSENT_BYTES_LOW)
        pace.record(record.bytes_out - sent, transfer.waited_seconds - waited, estimate_writable_bytes(connection))


async def _write_buffers(
    request: web.BaseRequest, writer: ResponseWriter, span: list[Buffer], record: AccessRecord, idle_seconds: float
) -> None:
    """Writes the buffers in `span` and empties that list.

    Waits for the client, and starts an idle timer, only if the connection's write buffer is full.
    """
    detach_views(span)  # a slow client must not keep the fragments that arrived together with its own
    count = len(span) if sum(map(len, span)) <= GATHERED_BYTES_MAX else 1
    if (pace := current_pace()) is not None and pace.span_bytes and request.secure:
        count, step = 1, PACED_TLS_BYTES
        span[:] = [memoryview(piece)[start : start + step] for piece in span for start in range(0, len(piece), step)]
    while True:
        size = writer.write(span[:count])
        del span[:count]
        if request.protocol.writing_paused:
            await _wait_for_client(request, idle_seconds)
        record.bytes_out += size
        if not span:
            return


async def _wait_for_client(
    request: web.BaseRequest, idle_seconds: float, *, flush: bool = False, unsent_max: int = 0
) -> None:
    """Waits until the transport accepts more data. Raises TimeoutError or ConnectionError.

    With `flush`, it waits until the transport's buffer is empty. This matters because closing a TLS connection allows
    only a few seconds to send buffered data. With `unsent_max`, it also waits until the kernel's send queue holds fewer
    bytes than that.
    """
    connection, pace = _require_socket(request), current_pace()
    count_acknowledged = partial(acknowledged_bytes, connection)
    check = None if pace is None or pace.is_slow else _SpeedCheck(count_acknowledged, pace)
    try:
        with get_transfer(request):
            async with IdleTimeout(count_acknowledged, idle_seconds):
                await request.writer.drain()
                while flush and _is_buffering(request):
                    await wait_for_room(request, connection)
                if unsent_max:
                    await wait_for_room(request, _require_socket(request), unsent_max=unsent_max)
    finally:
        if check is not None:
            check.timer.cancel()


def _is_buffering(request: web.BaseRequest) -> bool:
    return (transport := request.transport) is not None and transport.get_write_buffer_size() > 0


def _require_socket(request: web.BaseRequest) -> socket.socket:
    """Returns the request's socket. Raises ConnectionError if the client is gone."""
    connection: socket.socket | None = request.get_extra_info("socket")
    if connection is None:
        raise ConnectionResetError
    return connection


class _SpeedCheck:
    """Measures a client's speed while a download waits for it, and marks the download as slow if needed.

    Such a wait may last minutes. The code that waits must cancel `timer` afterward.
    """

    def __init__(self, taken: Callable[[], int], pace: DownloadPace) -> None:
        self._taken, self._pace = taken, pace
        self.timer = asyncio.get_running_loop().call_later(MEASURE_SECONDS, self._measure, None)

    def _measure(self, before: int | None) -> None:
        acknowledged = self._taken()
        if before is not None and acknowledged - before < FAST_BYTES_PER_SECOND * MEASURE_SECONDS:
            self._pace.set_slow(is_slow=True)
        else:
            self.timer = asyncio.get_running_loop().call_later(MEASURE_SECONDS, self._measure, acknowledged)


class IdleTimeout:
    """Raises TimeoutError once the client has read nothing for 1 to 1.5 times `idle_seconds`.

    A client that keeps reading never times out, however slow it is. `taken` returns the number of bytes that the client
    has received so far.
    """

    def __init__(self, taken: Callable[[], int], idle_seconds: float) -> None:
        self._taken = taken
        self._seconds = idle_seconds
        self._limit = asyncio.timeout(None)
        self._last_taken = -1
        self._idle_checks = 0

    async def __aenter__(self) -> None:
        await self._limit.__aenter__()
        self._schedule_check()

    async def __aexit__(self, *raised: Any) -> None:
        self._next.cancel()
        await self._limit.__aexit__(*raised)

    def _schedule_check(self) -> None:
        # The first check is delayed too: most replies finish before it, and cost no more than this timer.
        self._next = asyncio.get_running_loop().call_later(self._seconds / 2, self._check_progress)

    def _check_progress(self) -> None:
        acknowledged = self._taken()
        self._idle_checks = self._idle_checks + 1 if acknowledged == self._last_taken else 0
        self._last_taken = acknowledged
        if self._idle_checks < 2:
            self._schedule_check()
        else:
            self._limit.reschedule(asyncio.get_running_loop().time())


def _build_headers(reply: Reply, id_header: str, request_id: str) -> dict[str, str]:
    headers = {**reply.headers, "Server": _SERVER, id_header: request_id}
    if "".join(headers.values()).isascii():
        return headers
    return {name: encode_ascii_header(name, value) for name, value in headers.items()}


def _describe_failure(error: TimeoutError | ConnectionError | DwError) -> str:
    if isinstance(error, DwError):
        return str(error)
    return "client stopped reading" if isinstance(error, TimeoutError) else "client disconnected"


def _abort_connection(request: web.BaseRequest, record: AccessRecord, reason: str) -> web.StreamResponse:
    record.error = reason
    telemetry.record_abort(record.request_id, reason)
    if request.transport is not None:
        request.transport.abort()
    return CLOSED
