"""A target that hangs, crawls or fails does not hold up the steps of the others."""

import asyncio
import weakref
from collections import Counter
from types import SimpleNamespace

import pytest

from dwd.base.errors import StorageFailed
from dwd.runtime.isolated_steps import WAIT_SECONDS, IsolatedSteps
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import Progress
from dwd.runtime.workers import WorkerRunner
from tests.support.fakes.virtual_time import VirtualClock, run_virtually

STEP_SECONDS = 0.1


@pytest.mark.parametrize(("fault", "calls_max"), [("hangs", 1), ("crawls", 4), ("fails", 3), ("idles", 6)])
def test_healthy_target_keeps_its_speed_when_another_is_sick(fault: str, calls_max: int) -> None:
    calls = Counter[str]()

    async def step(target: str) -> bool:
        calls[target] += 1
        if target == "fails":
            raise StorageFailed("test.disk", "EIO")
        await asyncio.sleep({"hangs": 1e9, "crawls": 3.0}.get(target, STEP_SECONDS))
        return target != "idles"

    async def main() -> None:
        steps, began, errors = IsolatedSteps[str](), VirtualClock().monotonic(), 0
        for _ in range(100):
            try:
                assert await steps.run([fault, "healthy"], step) is Progress.BUSY
            except StorageFailed:
                errors += 1
        assert VirtualClock().monotonic() - began <= 100 * STEP_SECONDS + WAIT_SECONDS
        assert (calls["healthy"], errors) == (100, calls["fails"])
        assert 1 <= calls[fault] <= calls_max

    run_virtually(main())


def test_worker_is_not_idle_until_a_late_step_has_ended() -> None:
    async def main() -> None:
        steps, answer = IsolatedSteps[int](), asyncio.Future[bool]()
        assert [await steps.run([1], lambda _: answer) for _ in range(2)] == [Progress.THROTTLED] * 2
        answer.set_exception(StorageFailed("test.disk", "EIO"))
        for _ in range(2):  # the only target does not back off, so the runner counts its failures in a row
            with pytest.raises(StorageFailed):
                await steps.run([1], lambda _: answer)

    run_virtually(main())


@pytest.mark.parametrize(("pace", "counts"), [(0, range(30, 42)), (9, range(4, 7))])
def test_slow_steps_follow_the_pace_of_their_worker(pace: float, counts: range) -> None:
    calls = Counter[str]()

    async def step(target: str) -> bool:
        calls[target] += 1
        return target == "slow" and await asyncio.sleep(5, True)

    async def main() -> None:
        async with Tasks("test", pytest.fail) as tasks:
            steps = IsolatedSteps[str](tasks)
            worker = SimpleNamespace(name="test", idle_seconds=1e6, work=lambda: steps.run(["slow", "idle"], step))
            WorkerRunner(tasks, VirtualClock(), SimpleNamespace(uniform=lambda *_: 1.0)).add(worker, pace=pace)
            await asyncio.sleep(200)

    run_virtually(main())
    assert calls["slow"] in counts


def test_slow_target_is_released_when_it_is_gone() -> None:
    async def main() -> None:
        steps, disks = IsolatedSteps[object](), [asyncio.Event()]
        await steps.run(disks, lambda _: asyncio.sleep(5))
        closed = weakref.ref(disks.pop())
        await asyncio.sleep(100)
        await steps.run(disks, lambda _: asyncio.sleep(5))
        assert closed() is None

    run_virtually(main())
