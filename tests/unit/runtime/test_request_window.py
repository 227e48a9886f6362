"""The window grows on a long line, and not on a slow one. Time is virtual."""

import asyncio

import pytest

from dwd.base.errors import Unavailable
from dwd.runtime.request_window import RequestWindow
from tests.support.fakes.virtual_time import run_virtually


@pytest.mark.parametrize(
    ("answers", "peak", "last"), [([0.15] * 39, 8, 8), ([34.0] * 40, 1, 1), ([0.15] * 20 + [34.0] * 20, 8, 1)]
)
def test_requests_in_flight_follow_the_line(answers: list[float], peak: int, last: int) -> None:
    running, counts = [], []

    async def request(seconds: float) -> None:
        running.append(seconds)
        counts.append(len(running))
        await asyncio.sleep(seconds)
        running.pop()

    run_virtually(RequestWindow(most=8).run(answers, request))
    assert (len(counts), max(counts), counts[-1]) == (len(answers), peak, last)


async def test_nothing_more_begins_when_a_request_fails() -> None:
    begun, window = [], RequestWindow(most=8)
    window.size = 4

    async def request(number: int) -> None:
        begun.append(number)
        if number == 3:
            raise Unavailable("remote.unreachable", "cut")
        await asyncio.Event().wait()

    with pytest.raises(Unavailable):
        await window.run(range(9), request)
    assert (begun, window.size) == ([0, 1, 2, 3], 2)
