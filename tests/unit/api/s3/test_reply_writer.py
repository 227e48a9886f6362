"""Answers to clients that read slowly, or no more, over real sockets."""

import asyncio
import gc
import re
import socket
import ssl
import weakref
from array import array
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest
import uvloop
from aiohttp import web

from dwd.api.s3.exchange import Reply
from dwd.api.s3.reply_writer import send
from dwd.api.s3.telemetry import AccessRecord
from dwd.net.http.http import HttpLimits, HttpServer, acknowledged_bytes
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits
from dwd.net.http.listener import Listener
from dwd.net.http.protocol import get_transfer
from dwd.net.http.send_queue import UNSENT_BYTES_LOW, count_unsent_bytes
from dwd.objects.download_pace import PACED_BYTES_MAX, begin_download
from dwd.runtime.clock import SystemClock
from dwd.runtime.files import Buffer
from tests.support.fakes.waiting import until
from tests.support.s3.certificate import self_signed

REQUEST = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
MORE_THAN_SOCKETS_HOLD = bytes(32 << 20)


@asynccontextmanager
async def listening(server: HttpServer, tls: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    clock = SystemClock()
    gate = ConnectionLimiter("test", ConnectionLimits(), clock)
    listener = Listener(gate, server.create_protocol, host="127.0.0.1", port=0, clock=clock, tls=tls)
    try:
        yield await listener.start()
    finally:
        await listener.close()
        await server.shutdown(0.1)


async def test_answer_at_hand_is_given_up_when_the_client_stops_reading() -> None:
    record = AccessRecord(request_id="1", method="GET")

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        return await send(request, Reply(body=MORE_THAN_SOCKETS_HOLD), record, close=False, idle_seconds=0.1)

    async with listening(HttpServer(answer, web.Response, HttpLimits())) as port:
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(REQUEST)
        await until(lambda: record.error, "the end of patience")
        assert record.error == "client stopped reading"
        writer.close()


@pytest.mark.parametrize("loop", [asyncio.new_event_loop, uvloop.new_event_loop])
def test_each_part_that_a_client_reads_over_tls_is_seen(
    tmp_path: Path, loop: Callable[[], asyncio.AbstractEventLoop]
) -> None:
    certificate, key = self_signed(tmp_path)
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(certificate, key)
    trusting = ssl.create_default_context(cafile=str(certificate))
    transports: list[asyncio.Transport] = []

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        assert request.transport is not None
        transports.append(request.transport)
        request.transport.write(MORE_THAN_SOCKETS_HOLD)
        return web.Response()

    def taken() -> int:
        return acknowledged_bytes(transports[0].get_extra_info("socket"))

    async def read_in_parts() -> None:
        async with listening(HttpServer(answer, web.Response, HttpLimits()), serving) as port:
            reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=trusting)
            writer.write(REQUEST)
            _ = await reader.readexactly(4 << 20)
            await until(lambda: taken() >= 4 << 20)
            _ = await reader.readexactly(8 << 20)
            await until(lambda: taken() >= 12 << 20)
            assert taken() < len(MORE_THAN_SOCKETS_HOLD)
            transports[0].abort()
            writer.transport.abort()

    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(read_in_parts())


async def on_the_wire(reply: Reply, asked: bytes) -> bytes:
    """Returns all that a client gets until the connection ends, without the headers that every answer has."""

    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        return await send(request, reply, AccessRecord(request_id="1", method=""), close=False, idle_seconds=60)

    async with listening(HttpServer(answer, web.Response, HttpLimits())) as port:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(asked + b"\r\nHost: x\r\n\r\n")
        got = b""
        with suppress(ConnectionError):
            while more := await reader.read(1_000):
                got += more
        writer.close()
    return re.sub(rb"(Date|Server|x-amz-request-id): .*\r\n", b"", got).replace(b"\r\n", b"|")


async def parts() -> AsyncGenerator[Buffer | list[Buffer]]:
    yield [b"b", memoryview(b"c")]
    yield b""
    yield b"d"


@pytest.mark.parametrize(
    ("asked", "status", "length", "expected"),
    [
        (b"GET / HTTP/1.0", 200, 4, b"HTTP/1.0 200 OK|Content-Length: 4||abcd"),
        (b"HEAD / HTTP/1.0", 200, 4, b"HTTP/1.0 200 OK|Content-Length: 4||"),
        (b"GET / HTTP/1.0", 304, 4, b"HTTP/1.0 304 Not Modified||"),
        (b"GET / HTTP/1.0\r\nConnection: keep-alive", 200, None, b"HTTP/1.0 200 OK||abcd"),
        (
            b"GET / HTTP/1.1\r\nConnection: close",
            200,
            None,
            b"HTTP/1.1 200 OK|Transfer-Encoding: chunked|Connection: close||1|a|2|bc|1|d|0||",
        ),
    ],
)
async def test_body_is_framed_as_its_request_allows(
    asked: bytes, status: int, length: int | None, expected: bytes
) -> None:
    assert await on_the_wire(Reply(status=status, ahead=[b"a"], stream=parts(), length=length), asked) == expected


@pytest.mark.parametrize("length", [1, 9])
async def test_connection_breaks_when_a_body_has_another_length(length: int) -> None:
    got = await on_the_wire(Reply(stream=parts(), length=length), b"GET / HTTP/1.1")
    assert len(got.partition(b"||")[2]) < length


@pytest.mark.parametrize("value", ["a\r\nSet-Cookie: b", "a\nb", "a\0"])
async def test_nothing_is_sent_when_a_header_would_break_its_line(value: str) -> None:
    assert await on_the_wire(Reply(headers={"Name": value}), b"GET / HTTP/1.0") == b""


class Download:
    """Serves `size` bytes in spans that follow the pace, as an object's reader does."""

    def __init__(self, size: int, *, is_slow: bool = False, buffer_bytes: int = 0) -> None:
        self.size, self.is_slow, self.buffer_bytes = size, is_slow, buffer_bytes
        self.record = AccessRecord(request_id="1", method="GET")
        self.spans: list[weakref.ref[array[int]]] = []

    def holds_bytes(self) -> bool:
        return any(span() is not None for span in self.spans)

    def make_span(self, size: int) -> list[Buffer]:
        self.spans.append(weakref.ref(span := array("B", bytes(size))))
        return [memoryview(span)[:-1], memoryview(span)[-1:]]

    async def stream(self) -> AsyncGenerator[list[Buffer]]:
        while left := self.size - self.record.bytes_out:
            yield self.make_span(min(left, self.pace.span_bytes or left))

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        self.pace, self.transfer, self.socket = (
            begin_download(),
            get_transfer(request),
            request.get_extra_info("socket"),
        )
        self.transport = request.transport
        self.pace.set_slow(is_slow=self.is_slow)
        if self.buffer_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self.buffer_bytes)
        reply = Reply(stream=self.stream(), length=self.size)
        return await send(request, reply, self.record, close=True, idle_seconds=60)

    @asynccontextmanager
    async def stalled(self) -> AsyncIterator[socket.socket]:
        """Yields a client that has read nothing, once the server waits for it."""
        async with listening(HttpServer(self.answer, web.Response, HttpLimits())) as port:
            with socket.socket() as client:
                client.setblocking(False)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
                await asyncio.get_running_loop().sock_connect(client, ("127.0.0.1", port))
                client.send(REQUEST)
                await until(lambda: self.spans and self.transfer.is_waiting)
                yield client


async def read_body(client: socket.socket) -> bytes:
    pieces = []
    while piece := await asyncio.get_running_loop().sock_recv(client, 1 << 20):
        pieces.append(piece)
    return b"".join(pieces).partition(b"\r\n\r\n")[2]


async def test_no_bytes_are_held_when_a_paced_client_waits() -> None:
    download = Download(1 << 20, is_slow=True, buffer_bytes=200_000)
    async with download.stalled() as client:
        assert not download.holds_bytes()
        assert download.transport.get_write_buffer_size() == 0
        assert 0 < count_unsent_bytes(download.socket) <= UNSENT_BYTES_LOW + PACED_BYTES_MAX
        assert await read_body(client) == bytes(download.size)


async def test_reply_lasts_when_its_tail_is_still_in_the_transport() -> None:
    async with Download(50_000, buffer_bytes=4_096).stalled() as client:
        assert await read_body(client) == bytes(50_000)


@pytest.mark.parametrize("is_slow", [False, True])
def test_bytes_are_freed_without_a_collection_when_a_client_aborts(
    monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest, *, is_slow: bool
) -> None:
    async def abort() -> None:
        download = Download(2 << 20, is_slow=is_slow, buffer_bytes=200_000)
        async with download.stalled() as client:
            await until(lambda: download.pace.is_slow)
            client.close()
            await until(lambda: download.record.error == "client disconnected" and not download.holds_bytes())

    monkeypatch.setattr("dwd.api.s3.reply_writer.MEASURE_SECONDS", 0.002)
    gc.disable()
    request.addfinalizer(gc.enable)
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(abort())
