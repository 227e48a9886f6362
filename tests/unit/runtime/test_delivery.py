"""Rounds of delivery to several destinations."""

import asyncio

import pytest

from dwd.runtime.delivery import Destination, start_rounds
from dwd.runtime.tasks import Tasks


async def test_no_round_starts_when_one_is_under_way_or_the_pause_lasts() -> None:
    destinations, rounds = {"slow": Destination(), "failing": Destination()}, []

    async def deliver(name: str, destination: Destination) -> None:
        rounds.append((name, now))
        if name == "slow":
            await asyncio.Event().wait()
        destination.back_off(now, 1, 4)

    async with Tasks("test", lambda _, error: pytest.fail(repr(error))) as tasks:
        for now in range(12):
            start_rounds(destinations.items(), deliver, tasks, name="round", due_by=now)
            assert destinations["failing"].task is not None
            await destinations["failing"].task
    assert rounds == [("slow", 0), *(("failing", second) for second in (0, 1, 3, 7, 11))]
