"""What a connection keeps of its requests, over real sockets."""

import asyncio
import gc
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
from aiohttp import web

from dwd.net.http.http import HttpLimits, HttpServer
from dwd.net.http.limiter import ConnectionLimiter, ConnectionLimits, Permit
from dwd.net.http.listener import Listener
from dwd.runtime.clock import SystemClock
from tests.support.fakes.waiting import until

REQUEST = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n"
CHUNKED = b"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"


class Answer(web.Response):
    """Is told apart from those of other tests."""


async def answer(request: web.BaseRequest) -> web.StreamResponse:
    if request.method == "PUT":
        return web.Response(text=f"{sum([len(piece) async for piece in request.content.iter_any()])} bytes")
    return Answer(body=b"a long answer")


def count(kind: type) -> int:
    """How many of them are in memory."""
    return sum(type(each) is kind for each in gc.get_objects())


@pytest.fixture
async def port() -> AsyncIterator[int]:
    """Of a listener that answers every request, in a process that collects no garbage: what is let go of must not have
    to be looked for.
    """
    clock = SystemClock()
    http = HttpServer(answer, web.Response, HttpLimits())
    listener = Listener(
        ConnectionLimiter("test", ConnectionLimits(), clock),
        http.create_protocol,
        host="127.0.0.1",
        port=0,
        clock=clock,
    )
    gc.collect()
    gc.disable()
    try:
        yield await listener.start()
    finally:
        gc.enable()
        await listener.close()
        await http.shutdown(1.0)


async def ask(port: int) -> asyncio.StreamWriter:
    """Ask twice on a new connection, which is kept."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    for _ in range(2):
        writer.write(REQUEST)
        await reader.readuntil(b"a long answer")
    return writer


async def test_answers_are_let_go_when_their_connection_rests(port: int) -> None:
    writer = await ask(port)
    await until(lambda: count(Answer) == 0)
    writer.close()


async def test_connection_is_let_go_when_it_has_ended(port: int) -> None:
    before = count(Permit)
    writer = await ask(port)
    assert count(Permit) == before + 1
    writer.close()
    await until(lambda: count(Permit) == before)


@pytest.mark.parametrize(
    ("start", "piece"),
    [
        pytest.param(b"1;name=", b"x" * 65_536, id="extension"),
        pytest.param(b"1\r\nx\r\n", b"0" * 65_536, id="zeros"),
        pytest.param(b"", b"1;" + b"x" * 65_536 + b"\r\nx\r\n", id="extension in each chunk"),
    ],
)
async def test_endless_framing_of_a_body_is_refused(port: int, start: bytes, piece: bytes) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(CHUNKED + start + piece * 64)
    with suppress(ConnectionError):  # the reset may overtake the response
        async with asyncio.timeout(10):
            assert (await reader.readline()).startswith(b"HTTP/1.1 400")
    writer.close()


@pytest.mark.parametrize(("size", "count"), [(1, 20_000), (4_000_000, 5)])
async def test_body_is_read_whole_when_each_chunk_has_a_short_extension(port: int, size: int, count: int) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(CHUNKED + b"%x;signature=%s\r\n%s\r\n" % (size, b"s" * 64, b"x" * size) * count + b"0\r\n\r\n")
    assert (await reader.readuntil(b" bytes")).endswith(b"\n%d bytes" % (size * count))
    writer.close()
