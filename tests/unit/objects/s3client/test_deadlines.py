"""Each phase of a call ends in time, and an answer may come in any pieces. The server's faults are made up."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import asynccontextmanager, suppress
from unittest.mock import Mock

import pytest

from dwd.base.errors import NotFound, Unavailable
from dwd.objects.s3client import executor
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core import retry_policy
from dwd.objects.s3client.core.address import ServerAddress
from dwd.objects.s3client.core.requests import Keys
from dwd.objects.s3client.credentials import FixedCredentials
from dwd.objects.s3client.request_timer import PROGRESS_BYTES, RequestTimer
from dwd.objects.s3client.server import PIECE_BYTES, Server
from dwd.runtime.clock import SystemClock
from dwd.runtime.silence import limit_inactivity, watch_progress
from tests.contract.remote_bucket_contract import Given, code_of, content, listed, md5
from tests.support.fakes.scripted_server import MODIFIED, NoChance, error, scripted
from tests.support.fakes.virtual_time import run_virtually
from tests.support.s3.responses import an_object

LONG = 1 << 30
HEAD = f"HTTP/1.1 %d X\r\nContent-Length: %d\r\nETag: {md5(b'')}\r\nLast-Modified: {MODIFIED}\r\n\r\n".encode()


@asynccontextmanager
async def trickling(at_once: bytes, slowly: bytes = b" " * 20_000, seconds: float = 0.05) -> AsyncIterator[HttpBucket]:
    """Yields a client with `seconds` for each phase. Its server reads no body, and sends `slowly` byte by byte."""
    over, handlers = asyncio.Event(), []

    async def serve(incoming: asyncio.StreamReader, outgoing: asyncio.StreamWriter) -> None:
        handlers.append(asyncio.current_task())
        with suppress(OSError, asyncio.IncompleteReadError):
            await incoming.readuntil(b"\r\n\r\n")
            for piece in (at_once, *(bytes([byte]) for byte in slowly)):
                outgoing.write(piece)
                await outgoing.drain()
                with suppress(TimeoutError):
                    await asyncio.wait_for(over.wait(), 0.001)
                    break
            await over.wait()
        outgoing.transport.abort()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        place = ServerAddress(endpoint=f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}")
        try:
            async with Server(clock=SystemClock(), rng=NoChance()) as server, asyncio.timeout(10):
                server.phase_seconds = seconds
                yield HttpBucket(server, FixedCredentials(Keys(access_key="a", secret_key="b")), place, "bkt")
        finally:
            over.set()
            await asyncio.gather(*filter(None, handlers))


@pytest.fixture(autouse=True)
def _one_try(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(retry_policy, "TRIES_MAX", 1)


@pytest.mark.parametrize(
    "start", [b"HTTP/1.1 200 OK\r\nX: x", HEAD % (200, LONG), HEAD % (404, LONG)], ids=("head", "document", "error")
)
async def test_call_ends_when_its_answer_trickles(start: bytes) -> None:
    async with trickling(start) as bucket:
        assert await code_of(listed(bucket), Unavailable) == "remote.timeout"


async def test_download_ends_when_it_trickles() -> None:
    async def download() -> None:
        await content(await bucket.open("k"))

    async with trickling(HEAD % (200, LONG)) as bucket:
        assert await code_of(download(), Unavailable) == "remote.timeout"


async def test_upload_ends_when_the_server_stops_reading() -> None:
    class Long(Given):
        async def md5(self) -> bytes:
            return bytes(16)

        async def chunks(self) -> AsyncGenerator[bytes]:
            while True:
                yield self.data

    async with trickling(b"", b"") as bucket:
        assert await code_of(bucket.put("k", Long(bytes(1 << 20), says=LONG)), Unavailable) == "remote.timeout"


async def test_error_is_understood_when_it_comes_byte_by_byte() -> None:
    body = error("NoSuchBucket").body
    async with trickling(HEAD % (404, len(body)), body, seconds=60) as bucket:
        assert await code_of(bucket.open("k"), NotFound) == "remote.no_such_bucket"


async def skip(monkeypatch: pytest.MonkeyPatch, seconds: float) -> None:
    """Advances the event loop's clock, and lets the timers run that are due."""
    loop = asyncio.get_running_loop()
    before, due = loop.time, asyncio.Event()
    loop.call_later(seconds, due.set)
    monkeypatch.setattr(loop, "time", lambda: before() + seconds)
    await due.wait()


async def test_long_document_is_read_when_the_link_is_slow(monkeypatch: pytest.MonkeyPatch) -> None:
    pieces = [b"", *[bytes(PROGRESS_BYTES)] * 3]

    async def readany() -> bytes:
        await skip(monkeypatch, 30)
        return pieces.pop()

    content = Mock(readany=readany, at_eof=lambda: False)
    assert len(await executor._read_body(Mock(content=content), LONG, 60)) == 3 * PROGRESS_BYTES


async def test_call_waits_when_a_long_transfer_holds_the_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    class Slow(Given):
        async def md5(self) -> bytes:
            return bytes.fromhex(md5(self.data))

        async def chunks(self) -> AsyncGenerator[bytes]:
            await skip(monkeypatch, 100)
            yield self.data

    monkeypatch.setattr("dwd.objects.s3client.server.CONNECTIONS_MAX", 1)
    data = bytes(PIECE_BYTES + 1)  # a smaller body is read before it takes a connection
    async with scripted([an_object(b"", etag=md5(data))]) as (bucket, _):
        assert await asyncio.gather(*(bucket.put(key, Slow(data)) for key in "ab")) == [md5(data)] * 2


def test_upload_lasts_while_the_server_acknowledges_buffered_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def await_answer() -> float:
        now, timer = asyncio.get_running_loop().time, RequestTimer(60)
        began, name = now(), "dwd.objects.s3client.request_timer.acknowledged_bytes"
        monkeypatch.setattr(name, lambda _: 500 * min(now() - began, 1_000))
        with suppress(TimeoutError):
            async with limit_inactivity(600), timer.run():
                timer.watch(Mock())
                await asyncio.Event().wait()
        return now() - began

    assert 1_000 < run_virtually(await_answer()) < 1_100


async def test_download_reports_its_progress() -> None:
    async with scripted([an_object(bytes(PROGRESS_BYTES))]) as (bucket, _):
        with watch_progress(lambda: 7.0) as watch:
            await content(await bucket.open("k"))
    assert watch.moved_at == 7.0
