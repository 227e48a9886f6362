"""A request moves on from a silent endpoint, but not from a slow one. The tests run in virtual time."""

import asyncio
import math
import selectors
from collections.abc import Awaitable, Callable
from unittest.mock import Mock

import pytest

from dwd.regions.membership.endpoints import EndpointSelector
from dwd.runtime.tasks import Tasks


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop that skips each wait."""

    def __init__(self) -> None:
        self._now = 0.0
        selector = selectors.SelectSelector()
        selector.select = self._skip
        super().__init__(selector)

    def _skip(self, timeout: float | None = None) -> list:
        assert timeout is not None, "every task waits forever"
        self._now += timeout
        return []

    def time(self) -> float:
        return self._now


class Region:
    """Endpoints whose round trips take the given seconds. A silent one takes forever."""

    def __init__(self, tasks: Tasks, round_trips: dict[str, float]) -> None:
        self.round_trips, self.asked, self.pinged, self.reconnected = round_trips, [], [], []
        self.now = asyncio.get_running_loop().time
        self.selector = EndpointSelector(clock=Mock(monotonic=self.now), tasks=tasks, reconnect=self.reconnected.append)

    async def ask(self, seconds: float = 0.0) -> tuple[str | None, float]:
        """Returns the endpoint that answered, and how long that took."""

        async def attempt(address: str) -> str:
            self.asked.append(address)
            await asyncio.sleep(min(self.round_trips[address] + seconds, 100_000))
            return address

        began = self.now()
        return await self.selector.try_in_turn(list(self.round_trips), attempt, self._ping), self.now() - began

    async def _ping(self, address: str, seconds: float) -> bool:
        self.pinged.append(address)
        round_trip = self.round_trips[address]
        await asyncio.sleep(min(round_trip, seconds))
        return round_trip <= seconds


def simulate(scenario: Callable[[Region], Awaitable[None]], **round_trips: float) -> None:
    async def run() -> None:
        failures = []
        async with Tasks("pings", lambda _, error: failures.append(error)) as tasks:
            await scenario(Region(tasks, round_trips))
        assert not failures

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())


@pytest.mark.parametrize("round_trip", [0.001, 0.3, 1.0])
def test_silent_endpoint_delays_one_request_and_is_used_again_when_it_returns(round_trip: float) -> None:
    async def scenario(region: Region) -> None:
        answers = [await region.ask() for _ in range(2)]
        assert all(address == "a" and seconds < 6 for address, seconds in answers)
        for _ in range(30):
            assert await region.ask() == ("a", pytest.approx(round_trip))
            await asyncio.sleep(1)
        assert (region.asked.count("b"), set(region.reconnected)) == (1, {"b"})
        region.round_trips["b"] = round_trip
        await asyncio.sleep(20)
        await region.ask(seconds=2)
        assert {(await region.ask())[0] for _ in range(2)} == {"a", "b"}

    simulate(scenario, a=round_trip, b=math.inf)


def test_transfer_moves_past_two_silent_endpoints() -> None:
    async def scenario(region: Region) -> None:
        address, seconds = await region.ask()
        assert (address, seconds < 3) == ("a", True)

    simulate(scenario, a=0.01, b=math.inf, c=math.inf)


@pytest.mark.parametrize("round_trip", [0.01, 5.0, 60.0])
def test_long_transfer_on_a_slow_link_is_sent_once(round_trip: float) -> None:
    async def scenario(region: Region) -> None:
        assert (await region.ask(seconds=600))[0] == "b"
        assert (region.asked, region.reconnected) == (["b"], [])

    simulate(scenario, a=round_trip, b=round_trip * 1.5)


def test_transfer_keeps_its_progress_when_its_endpoint_is_mistaken_for_silent() -> None:
    async def scenario(region: Region) -> None:
        region.round_trips["a"] = 100
        asyncio.get_running_loop().call_later(500, region.round_trips.update, {"a": 0.01})
        assert await region.ask(seconds=600) == ("b", pytest.approx(608))
        assert region.asked == ["b", "a"]

    simulate(scenario, a=0.01, b=8)


def test_prompt_answers_cause_no_pings() -> None:
    async def scenario(region: Region) -> None:
        assert {(await region.ask())[0] for _ in range(10)} == {"a", "b"}
        assert not region.pinged

    simulate(scenario, a=0.1, b=0.1)
