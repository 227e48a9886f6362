"""Workers sleep on a quiet node, and still react as soon as they would by polling. All times are virtual."""

import asyncio
import math
from collections.abc import Callable, Mapping
from itertools import pairwise

import pytest

from dwd.base.errors import Unavailable
from dwd.runtime import changes
from dwd.runtime.quiet import CHECK_SECONDS
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress
from dwd.runtime.workers import WorkerRunner
from tests.support.fakes.virtual_time import SeededRng, VirtualClock, run_virtually


class Sleeper:
    name = "sleeper"

    def __init__(self, *, idle_seconds: float = 5, quiet_seconds: float = math.inf, work_seconds: float = 0) -> None:
        self.idle_seconds, self.quiet_seconds, self.work_seconds = idle_seconds, quiet_seconds, work_seconds
        self.starts: list[int] = []
        self.is_healthy = True

    async def work(self) -> Progress:
        self.starts.append(round(asyncio.get_running_loop().time()))
        await asyncio.sleep(self.work_seconds)
        return Progress.IDLE


class Failing:
    name, idle_seconds = "failing", 5

    async def work(self) -> Progress:
        raise Unavailable("meta.no_leader", "no leader")


def play(worker: Sleeper, seconds: float, events: Mapping[float, Callable[[], None]], *others: Failing) -> list[int]:
    async def main() -> None:
        async with Tasks("node", lambda _name, error: pytest.fail(str(error))) as tasks:
            runner = WorkerRunner(tasks, VirtualClock(), SeededRng())
            runner.quiet.add_condition(lambda: worker.is_healthy)
            tasks.spawn(runner.quiet.run(), name="quiet")
            for added in (worker, *others):
                runner.add(added)
            for at, event in events.items():
                asyncio.get_running_loop().call_at(at, event)
            await asyncio.sleep(seconds)

    run_virtually(main())
    return worker.starts


@pytest.mark.parametrize(("quiet_seconds", "rest"), [(math.inf, UNTIL_CHANGE), (42, 42), (0, 5), (-1, 5)])
def test_sleeps_until_its_due_time_or_the_fallback(quiet_seconds: float, rest: float) -> None:
    assert play(Sleeper(quiet_seconds=quiet_seconds), 21 + rest, {}) == [0, 5, 10, 15, 20, 20 + rest]


def test_a_change_ends_the_sleep_at_once_and_it_begins_again() -> None:
    assert play(Sleeper(), 200, {101: changes.notify})[5:] == [101, 106, 111, 116, 121]


def test_a_change_during_a_run_is_not_lost_even_if_the_node_is_quiet_again_by_its_end() -> None:
    assert play(Sleeper(work_seconds=40), 200, {46: changes.notify}) == [0, 45, 90]


def test_a_change_during_a_long_rest_is_not_lost() -> None:
    assert play(Sleeper(idle_seconds=60), 200, {61: changes.notify}) == [0, 60, 120]


def test_many_changes_run_a_worker_no_more_often_than_polling() -> None:
    starts = play(Sleeper(), 80, {21 + tenths / 10: changes.notify for tenths in range(600)})
    assert {later - earlier for earlier, later in pairwise(starts)} == {5}
    assert starts[-1] >= 75


def test_polls_for_as_long_as_a_check_fails() -> None:
    worker = Sleeper()
    starts = play(worker, 200, {100.5: lambda: setattr(worker, "is_healthy", False)})
    assert starts[5:] == list(range(100 + int(CHECK_SECONDS), 200, 5))


def test_nobody_sleeps_while_a_worker_fails() -> None:
    assert play(Sleeper(), 99, {}, Failing()) == list(range(0, 99, 5))
