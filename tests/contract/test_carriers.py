"""What every carrier keeps, and an exchange on each of them."""

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

from dwd.base.errors import Conflict, DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.core.batches import Scattered, ScatteringCodec
from tests.contract.wires import WIRES, Wire, bounded
from tests.support.fakes.windows import fix_windows

BIG = os.urandom(3_000_000)


async def echo(carrier: Carrier[Any]) -> None:
    while (message := await carrier.read()) is not None:
        await carrier.write(message)


async def forever(step: Callable[[], Awaitable[None]]) -> None:
    while True:
        await step()


@pytest.fixture(params=list(WIRES))
async def make(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Callable[..., Awaitable[Wire]]]:
    fix_windows(monkeypatch)
    async with contextlib.AsyncExitStack() as stack:

        async def made(serve: Callable[[Carrier[Any]], Awaitable[None]] = echo) -> Wire:
            return await stack.enter_async_context(WIRES[request.param](serve))

        yield made


@bounded
async def test_messages_arrive_whole_and_in_order_when_they_go_both_ways(make: Any) -> None:
    carrier = (await make()).open()
    said = [b"", b"x", BIG, b"y" * 70_000, b"last"]

    async def say() -> None:
        for message in said:
            await carrier.write(message)
        await carrier.finish()

    heard = []
    async with asyncio.TaskGroup() as group:
        _ = group.create_task(say())
        while (message := await carrier.read()) is not None:
            heard.append(message)
    assert heard == said
    assert await carrier.read() is None


@bounded
async def test_a_large_batch_arrives_as_one_message_when_it_is_written_in_pieces(make: Any) -> None:
    carrier, codec = (await make()).open(), ScatteringCodec()
    batch = codec.join([(1, [b"head", memoryview(BIG)[5:]]), (2, [b"", bytearray(b"small")])])
    assert isinstance(batch, Scattered)
    await carrier.write(batch)
    heard = [(number, bytes(entry)) for number, entry, _ in codec.split(await carrier.read())]
    assert heard == [(1, b"head" + BIG[5:]), (2, b"small")]
    carrier.cut()


@bounded
async def test_a_writer_is_held_up_when_the_peer_does_not_read(make: Any) -> None:
    reading, read = asyncio.Event(), 0

    async def slow(carrier: Carrier[Any]) -> None:
        nonlocal read
        await reading.wait()
        while await carrier.read() is not None:
            read += 1

    carrier = (await make(slow)).open()
    written = 0

    async def say() -> None:
        nonlocal written
        for _ in range(100):
            await carrier.write(BIG[:1_000_000])
            written += 1
        await carrier.finish()

    saying = asyncio.ensure_future(say())  # noqa: TID251 - ends below
    before = -1
    while written != before:  # until a while passes in which nothing more is taken
        before = written
        await asyncio.wait({saying}, timeout=0.3)
    assert not saying.done()
    assert written < 50
    reading.set()
    await saying
    assert await carrier.read() is None
    assert read == 100
    carrier.cut()


@bounded
async def test_what_was_written_is_read_when_the_writer_has_finished(make: Any) -> None:
    got: list[bytes | None] = []
    done = asyncio.Event()

    async def hear(carrier: Carrier[Any]) -> None:
        got.extend([await carrier.read() for _ in range(3)])
        done.set()
        await carrier.write(b"answer after the end")

    carrier = (await make(hear)).open()
    await carrier.write(b"a")
    await carrier.write(b"b")
    await carrier.finish()
    await done.wait()
    assert got == [b"a", b"b", None]
    assert await carrier.read() == b"answer after the end"
    assert await carrier.read() is None
    with pytest.raises(DwError):
        await carrier.write(b"c")
    carrier.cut()


@bounded
async def test_both_ends_are_told_when_the_stream_is_cut(make: Any) -> None:
    ended: asyncio.Future[BaseException | None] = asyncio.get_running_loop().create_future()

    async def wait(carrier: Carrier[Any]) -> None:
        try:
            _ = await carrier.read()
            await carrier.write(b"here")
            ended.set_result(None if await carrier.read() is None else AssertionError("nothing more was said"))
        except (asyncio.CancelledError, DwError) as error:
            ended.set_result(error)
            raise

    carrier = (await make(wait)).open()
    await carrier.write(b"there")
    assert await carrier.read() == b"here"
    reading = asyncio.ensure_future(carrier.read())  # noqa: TID251 - ends below
    await asyncio.sleep(0)
    carrier.cut()
    carrier.cut()
    with pytest.raises(Unavailable):
        await reading
    with pytest.raises(Unavailable):
        await carrier.write(b"more")
    error = await ended
    assert error is None or isinstance(error, (asyncio.CancelledError, Unavailable))


@bounded
async def test_the_opener_reads_the_error_when_the_peer_ends_the_stream_with_one(make: Any) -> None:
    async def refuse(carrier: Carrier[Any]) -> None:
        _ = await carrier.read()
        raise Conflict("test.refused", "not like this")

    carrier = (await make(refuse)).open()
    await carrier.write(b"hello")
    with pytest.raises(Conflict) as refused:
        await carrier.read()
    assert refused.value.code == "test.refused"
    with pytest.raises(DwError):
        await forever(lambda: carrier.write(b"more"))
    carrier.cut()


@bounded
async def test_a_cancelled_reader_is_cancelled_and_not_told_of_a_broken_stream(make: Any) -> None:
    carrier = (await make()).open()
    await carrier.write(b"x")
    assert await carrier.read() == b"x"
    reading = asyncio.ensure_future(carrier.read())  # noqa: TID251 - ends below
    await asyncio.sleep(0)
    reading.cancel()
    with pytest.raises(asyncio.CancelledError):
        await reading
    carrier.cut()
