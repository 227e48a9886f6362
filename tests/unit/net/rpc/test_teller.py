"""Telling a peer: in order, at most once, anew after the stream broke, elsewhere when the peer moved."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from dwd.base.errors import DwError, Unavailable
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.sender import OneWaySender, SenderLimits
from dwd.runtime.tasks import Tasks
from tests.support.fakes.carriers import MemoryWire
from tests.support.fakes.waiting import until

SECONDS = 20.0


class Listener:
    def __init__(self) -> None:
        self.heard: list[str] = []
        self.streams = 0
        self.refuse = False
        self.reading = asyncio.Event()
        self.reading.set()
        self.ended = 0
        self.wire = MemoryWire(self.serve)

    async def serve(self, carrier: Carrier[list[str]]) -> None:
        self.streams += 1
        if self.refuse:
            raise Unavailable("test.refused", "not now")
        try:
            await self.reading.wait()
            while (message := await carrier.read()) is not None:
                self.heard.extend(message)
        finally:
            self.ended += 1


class Side:
    def __init__(self, listener: Listener, limits: SenderLimits | None) -> None:
        self.listener = listener
        self.moved = False
        self.broken: list[tuple[DwError, int]] = []
        self.teller: OneWaySender[str, Any] = OneWaySender(
            self.connect,
            list,
            moved=lambda: self.moved,
            broken=lambda error, dropped: self.broken.append((error, dropped)),
            limits=limits,
        )

    async def connect(self) -> Any:
        self.moved = False
        return self.listener.wire.open()


@asynccontextmanager
async def telling(limits: SenderLimits | None = None) -> AsyncIterator[tuple[Side, Listener]]:
    listener = Listener()
    side = Side(listener, limits)
    async with asyncio.timeout(SECONDS):
        async with Tasks("test", _failed) as tasks:
            _ = tasks.spawn(side.teller.run(tasks), name="run")
            yield side, listener
        await listener.wire.close()


async def test_parcels_arrive_in_order_and_together_when_they_are_told_in_one_turn() -> None:
    async with telling() as (side, listener):
        told = [f"p{n}" for n in range(100)]
        assert all(side.teller.tell(parcel, 10) for parcel in told)
        await until(lambda: len(listener.heard) == 100)
        assert listener.heard == told
        assert not side.broken


async def test_what_is_queued_is_dropped_and_the_next_arrives_when_the_stream_broke() -> None:
    async with telling() as (side, listener):
        listener.refuse = True
        _ = side.teller.tell("lost", 1)
        await until(lambda: len(side.broken) == 1)
        assert side.broken[0][0].code in {"test.refused", "twin.over"}
        listener.refuse = False
        _ = side.teller.tell("new", 1)
        await until(lambda: listener.heard == ["new"])


async def test_a_parcel_is_dropped_when_too_much_waits() -> None:
    async with telling(SenderLimits(queued_max=10, queued_bytes_max=50)) as (side, _):
        taken = [side.teller.tell("x" * 20, 20) for _ in range(3)]
        assert taken == [True, True, False]
        assert side.teller.queued == 2


async def test_the_peer_is_left_when_it_takes_nothing() -> None:
    async with telling(SenderLimits(bundle_bytes=1, stall_seconds=0.1)) as (side, listener):
        listener.reading.clear()
        for number in range(20):
            _ = side.teller.tell(f"{number}", 1)
        await until(lambda: len(side.broken) == 1)
        assert side.broken[0][0].code == "exchange.peer_stalled"
        assert side.broken[0][1] > 0, "what was queued is dropped with the stream"


async def test_what_was_told_arrives_when_the_peer_moved_meanwhile() -> None:
    async with telling() as (side, listener):
        _ = side.teller.tell("before", 1)
        await until(lambda: listener.heard == ["before"])
        side.moved = True
        _ = side.teller.tell("after", 1)
        await until(lambda: listener.heard == ["before", "after"])
        assert listener.streams == 2
        await until(lambda: listener.ended == 1)
        assert not side.broken


async def test_the_next_way_is_not_broken_when_the_peer_did_not_finish_reading_the_old_one() -> None:
    async with telling(SenderLimits(finish_seconds=0.01)) as (side, listener):
        listener.reading.clear()
        _ = side.teller.tell("before", 1)
        await until(lambda: listener.streams == 1 and not side.teller.queued)
        side.moved = True
        _ = side.teller.tell("after", 1)
        await until(lambda: listener.streams == 2)
        listener.reading.set()
        await until(lambda: "after" in listener.heard)
        assert not side.broken


async def test_nothing_is_broken_when_the_old_way_ends_after_the_peer_moved() -> None:
    async with telling() as (side, listener):
        _ = side.teller.tell("before", 1)
        await until(lambda: listener.heard == ["before"])
        side.moved = True
        listener.wire.ends[0].cut()
        await until(lambda: listener.ended == 1)
        _ = side.teller.tell("after", 1)
        await until(lambda: listener.heard == ["before", "after"])
        assert not side.broken


async def test_a_break_is_noticed_when_nothing_is_told() -> None:
    async with telling() as (side, listener):
        side.teller.force_send()
        await until(lambda: listener.streams == 1)
        listener.wire.ends[0].cut()
        await until(lambda: len(side.broken) == 1)


def _failed(task: str, error: BaseException) -> None:
    raise AssertionError(f"{task}: {error!r}") from error
