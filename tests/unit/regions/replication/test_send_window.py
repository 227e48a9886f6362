"""The window and the pipeline of blocks, over a modelled link in virtual time."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.base.limits import BLOCK_BYTES
from dwd.regions.replication.block_pipeline import send_blocks
from dwd.regions.replication.messages import TAKEN
from dwd.regions.replication.send_window import BYTES_MAX, BYTES_MIN, GAIN, REQUESTS_MAX, SendWindow
from dwd.regions.replication.throttle import Throttle
from tests.support.fakes.virtual_time import VirtualClock, run_virtually

CLOCK = VirtualClock()
MEGABIT = 125_000


class Link:
    """Carries one block after the other at its rate, and answers each a round trip later."""

    def __init__(self, rate: float, trip: float) -> None:
        self.rate, self.trip, self.peak_bytes = rate, trip, 0
        self.window, self._wire = SendWindow(), asyncio.Lock()
        self.window.record_round_trip(0)  # from an earlier route
        self.window.record_round_trip(trip)

    async def transfer(self, count: int, size: int = BLOCK_BYTES) -> float:
        async def list_blocks():
            for _ in range(count):
                yield SimpleNamespace(content=SimpleNamespace(length=size))

        async def send(*_):
            self.peak_bytes = max(self.peak_bytes, self.window.used)
            async with self._wire:
                await asyncio.sleep(size / self.rate)
            await asyncio.sleep(self.trip)
            return TAKEN

        began = CLOCK.monotonic()
        assert await send_blocks(list_blocks(), send, self.window, "large") == TAKEN
        return count * size / (CLOCK.monotonic() - began)


@pytest.mark.parametrize(("rate", "trip"), [(MEGABIT, 0.15), (100e6, 0.001), (100e6, 0.15), (50e6, 0.6)])
def test_link_is_filled_with_a_small_multiple_of_bandwidth_times_delay(rate: float, trip: float) -> None:
    async def run() -> None:
        link = Link(rate, trip)
        assert await link.transfer(300) > 0.9 * rate
        assert link.peak_bytes <= BYTES_MIN + 1.05 * GAIN * rate * (trip + 0.1)

    run_virtually(run())


@pytest.mark.parametrize("fast_blocks", [0, 30])
@pytest.mark.parametrize("block_seconds", [1, 2])
def test_link_is_filled_when_tcp_needs_many_round_trips_for_a_block(block_seconds: float, fast_blocks: int) -> None:
    async def run() -> None:
        link = Link(30e6, 0.15)
        if fast_blocks:
            await link.transfer(fast_blocks)
        link.trip = block_seconds
        assert await link.transfer(200) > 0.75 * link.rate

    run_virtually(run())


@pytest.mark.parametrize("rate", [1e6, 5e6, 20e6])
def test_window_stays_small_when_blocks_are_slow_because_the_line_is_full(rate: float) -> None:
    async def run() -> None:
        link = Link(rate, 0.15)
        assert await link.transfer(100) > 0.9 * rate
        assert link.peak_bytes <= 3.5 * BYTES_MIN

    run_virtually(run())


@pytest.mark.parametrize(("size", "peak_bytes"), [(BLOCK_BYTES, BYTES_MAX), (1, REQUESTS_MAX)])
def test_window_is_bounded_when_the_link_is_not(size: int, peak_bytes: int) -> None:
    async def run() -> None:
        link = Link(1e12, 0.15)
        await link.transfer(200, size)
        assert link.peak_bytes == peak_bytes

    run_virtually(run())


def test_small_objects_neither_wait_nor_widen_the_window_when_a_line_has_become_slow() -> None:
    async def run() -> None:
        link = Link(100e6, 0.15)
        await link.transfer(50)
        link.rate = MEGABIT
        transfer = asyncio.get_running_loop().create_task(link.transfer(50))
        await asyncio.sleep(40)
        for _ in range(100):
            async with asyncio.timeout(0.001):
                reservation = await link.window.reserve(20_000, "small")
            await asyncio.sleep(0.5)
            link.window.record_delivery(reservation)
            link.window.release(reservation)
            assert link.window.limit < BYTES_MIN + MEGABIT
        transfer.cancel()
        await asyncio.wait([transfer])
        assert link.window.used == 0

    run_virtually(run())


def test_small_change_overtakes_the_blocks_that_wait_for_a_bandwidth_limit() -> None:
    async def run() -> None:
        throttle, admitted = Throttle(meta=Mock(), lag=Mock(by_shard=dict), clock=CLOCK), []
        throttle.limit = lambda _region: BLOCK_BYTES

        async def admit(size: int) -> None:
            await throttle.admit(2, size)
            admitted.append(size)

        began = CLOCK.monotonic()
        await asyncio.gather(*map(admit, [BLOCK_BYTES] * 8 + [100]))
        assert admitted.index(100) <= 2
        assert CLOCK.monotonic() - began >= 7

    run_virtually(run())


def test_window_stays_small_when_round_trips_include_its_own_queue() -> None:
    async def run() -> None:
        link = Link(MEGABIT, 0.15)
        transfer = asyncio.get_running_loop().create_task(link.transfer(50))
        while not transfer.done():
            await asyncio.sleep(30)
            link.window.record_round_trip(link.window.used / MEGABIT)
        assert link.peak_bytes <= BYTES_MIN + BLOCK_BYTES

    run_virtually(run())
