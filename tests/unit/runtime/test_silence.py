"""Only silence ends a transfer. Time is virtual."""

import asyncio

import pytest

from dwd.runtime.silence import limit_inactivity, record_progress
from tests.support.fakes.virtual_time import run_virtually


async def move(steps: int) -> None:
    for _ in range(steps):
        await asyncio.sleep(10)
        record_progress()
    await asyncio.Event().wait()


@pytest.mark.parametrize(("steps", "seconds"), [(0, 20), (1, 70), (100, 1_060)])
def test_timeout_follows_the_last_progress_of_its_own_tasks(steps: int, seconds: int) -> None:
    async def measure() -> float:
        began = (now := asyncio.get_running_loop().time)()
        async with asyncio.TaskGroup() as tasks:
            unrelated = tasks.create_task(move(500))
            with pytest.raises(TimeoutError):
                async with limit_inactivity(60, first_seconds=20), limit_inactivity(90):
                    await tasks.create_task(move(steps))
            unrelated.cancel()
        return now() - began

    assert run_virtually(measure()) == pytest.approx(seconds, abs=1)
