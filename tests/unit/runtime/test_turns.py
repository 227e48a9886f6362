"""Long computations on the loop take turns."""

import asyncio
from collections.abc import Generator
from contextlib import suppress

import pytest

from dwd.base.work import run_to_completion
from dwd.runtime.turns import TURNS_FOR_OTHERS, run_in_steps


def counting(pieces: int, done: list[str], name: str = "a") -> Generator[None, None, str]:
    try:
        for _ in range(pieces):
            done.append(name)
            yield
        return name * 2
    finally:
        done.append(f"{name} closed")


async def test_result_comes_back_when_the_work_is_done() -> None:
    done: list[str] = []
    assert await run_in_steps(counting(3, done)) == "aa" == run_to_completion(counting(3, []))
    assert done == ["a", "a", "a", "a closed"]


async def test_one_further_piece_runs_in_some_turns_however_many_works_there_are() -> None:
    done = list[str]()
    async with asyncio.TaskGroup() as group:
        for name in "abc":
            group.create_task(run_in_steps(counting(40, done, name)))
        await asyncio.sleep(0)
        before = len(done)
        for turn in range(80):
            await asyncio.sleep(0)
            assert len(done) - before <= turn // TURNS_FOR_OTHERS + 1
    assert sorted(set(done[:9])) == ["a", "b", "c"]


async def test_others_are_served_between_two_pieces() -> None:
    served = 0

    async def serve() -> None:
        nonlocal served
        while True:
            await asyncio.sleep(0)
            served += 1

    serving = asyncio.get_running_loop().create_task(serve())
    await run_in_steps(counting(50, []))
    serving.cancel()
    assert served >= 49 * TURNS_FOR_OTHERS


async def test_work_is_closed_and_its_turn_free_when_it_fails_or_is_cancelled() -> None:
    done = list[str]()

    def failing() -> Generator[None]:
        yield
        raise ValueError("bad")

    with pytest.raises(ValueError, match="bad"):
        await run_in_steps(failing())
    task = asyncio.get_running_loop().create_task(run_in_steps(counting(10**9, done)))
    for _ in range(5 * TURNS_FOR_OTHERS):
        await asyncio.sleep(0)
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task
    assert done[-1] == "a closed"
    assert await run_in_steps(counting(3, [])) == "aa"
