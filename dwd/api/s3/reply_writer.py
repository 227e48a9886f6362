"""Writes replies to the connection, with back-pressure and an idle timeout."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any

from aiohttp import web

from dwd.api.s3 import telemetry
from dwd.api.s3.exchange import Reply
from dwd.api.s3.telemetry import AccessRecord
from dwd.base.errors import DwError
from dwd.base.units import MIB
from dwd.net.http.http import acknowledged_bytes
from dwd.net.http.protocol import CLOSED
from dwd.net.http.response import ResponseWriter
from dwd.objects.s3protocol.encoded_words import header_text
from dwd.runtime.files import Buffer

_SERVER = "dwd"
GATHERED_BYTES_MAX = MIB
"""Larger spans are written piece by piece: TLS copies all that it is given, however slowly the client reads."""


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
        headers = _headers(reply, id_header, record.request_id)
        answer = ResponseWriter(request, reply.status, headers, length, close=close, reason=reply.reason)
        if reply.stream is not None and answer.has_body:
            await _write_span(request, answer, reply.ahead, record, idle_seconds)
            async for part in reply.stream:
                await _write_span(request, answer, part if isinstance(part, list) else [part], record, idle_seconds)
                del part
            answer.end()
        else:
            await _write_span(request, answer, [reply.body] if answer.has_body else [], record, idle_seconds)
    except (TimeoutError, ConnectionError, DwError) as error:
        record.broken = error.code if isinstance(error, DwError) else ""
        return _break(request, record, _reason(error))
    except Exception as error:  # noqa: BLE001  # left to aiohttp it would be answered, in the middle of the body
        telemetry.failed(record.request_id, error)
        record.broken = "gateway.failed"
        return _break(request, record, record.broken)
    finally:
        if reply.stream is not None:
            await reply.stream.aclose()
    if answer.left:
        record.broken = "gateway.short_answer"
        return _break(request, record, record.broken)
    return answer.outcome


async def _write_span(
    request: web.BaseRequest, answer: ResponseWriter, span: list[Buffer], record: AccessRecord, idle_seconds: float
) -> None:
    """Writes the pieces and empties their list. Waits, and needs a timer, only when the connection is full."""
    for pieces in [span] if sum(map(len, span)) <= GATHERED_BYTES_MAX else [[piece] for piece in span]:
        size = answer.write(pieces)
        if request.protocol.writing_paused and request.transport is not None:
            async with IdleTimeout(
                partial(acknowledged_bytes, request.transport.get_extra_info("socket")), idle_seconds
            ):
                await request.writer.drain()
        record.bytes_out += size
    span.clear()


class IdleTimeout:
    """Raises TimeoutError once the client has read nothing for 1 to 1.5 times `idle_seconds`. A client that keeps
    reading never times out, however slow it is. `taken` returns the number of bytes it has received so far.
    """

    def __init__(self, taken: Callable[[], int], idle_seconds: float) -> None:
        self._taken = taken
        self._seconds = idle_seconds
        self._limit = asyncio.timeout(None)
        self._last_taken = -1
        self._looks_in_vain = 0

    async def __aenter__(self) -> None:
        await self._limit.__aenter__()
        self._look_later()

    async def __aexit__(self, *raised: Any) -> None:
        self._next.cancel()
        await self._limit.__aexit__(*raised)

    def _look_later(self) -> None:
        # The first check is delayed too: most replies finish before it, and cost no more than this timer.
        self._next = asyncio.get_running_loop().call_later(self._seconds / 2, self._look)

    def _look(self) -> None:
        taken = self._taken()
        self._looks_in_vain = self._looks_in_vain + 1 if taken == self._last_taken else 0
        self._last_taken = taken
        if self._looks_in_vain < 2:
            self._look_later()
        else:
            self._limit.reschedule(asyncio.get_running_loop().time())


def _headers(reply: Reply, id_header: str, request_id: str) -> dict[str, str]:
    headers = {**reply.headers, "Server": _SERVER, id_header: request_id}
    if "".join(headers.values()).isascii():
        return headers
    return {name: header_text(value) for name, value in headers.items()}


def _reason(error: TimeoutError | ConnectionError | DwError) -> str:
    if isinstance(error, DwError):
        return str(error)
    return "client stopped reading" if isinstance(error, TimeoutError) else "client disconnected"


def _break(request: web.BaseRequest, record: AccessRecord, reason: str) -> web.StreamResponse:
    record.error = reason
    telemetry.aborted(record.request_id, reason)
    if request.transport is not None:
        request.transport.abort()
    return CLOSED
