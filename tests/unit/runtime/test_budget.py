"""Who waits for bytes, and what becomes of those who stop waiting."""

import asyncio

import pytest

from dwd.base.errors import Busy
from dwd.base.units import MIB
from dwd.objects.memory_budgets import MemoryBudgets
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.waiting import until


class Holder:
    def __init__(
        self, budget: ByteBudget, size: int, seconds: float = 20.0, line: str = "", lend_after: float | None = None
    ) -> None:
        self.inside, self.leave = asyncio.Event(), asyncio.Event()
        self.task = asyncio.ensure_future(self._hold(budget, size, seconds, line, lend_after))  # noqa: TID251

    async def _hold(self, budget: ByteBudget, size: int, seconds: float, line: str, lend_after: float | None) -> None:
        async with budget.hold(size, deadline=budget.deadline_after(seconds), line=line, lend_after=lend_after):
            self.inside.set()
            await self.leave.wait()


async def settle() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


async def test_turns_come_in_order_when_bytes_are_given_back() -> None:
    budget = ByteBudget(SystemClock(), 10)
    first, second, third = Holder(budget, 8), Holder(budget, 5), Holder(budget, 1)
    await settle()
    assert (first.inside.is_set(), second.inside.is_set(), third.inside.is_set()) == (True, False, False)
    first.leave.set()
    await settle()
    assert second.inside.is_set()
    assert third.inside.is_set()
    for holder in (second, third):
        holder.leave.set()
        await holder.task
    assert budget.used == 0


async def test_the_next_has_its_turn_when_one_gives_up_waiting() -> None:
    budget = ByteBudget(SystemClock(), 10)
    first, tired, gone, last = Holder(budget, 8), Holder(budget, 9, 0.0), Holder(budget, 9), Holder(budget, 2)
    await settle()
    gone.task.cancel()
    with pytest.raises(Busy):
        await tired.task
    await asyncio.wait_for(last.inside.wait(), 5)
    first.leave.set()
    last.leave.set()
    await asyncio.gather(first.task, last.task)
    assert budget.used == 0


async def test_nothing_is_kept_when_a_turn_comes_to_one_that_was_just_cancelled() -> None:
    budget = ByteBudget(SystemClock(), 10)
    first, second = Holder(budget, 8), Holder(budget, 8)
    await settle()
    first.leave.set()
    await first.task
    second.task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await second.task
    assert budget.used == 0


async def test_what_exceeds_the_budget_goes_alone_and_a_full_queue_refuses() -> None:
    budget = ByteBudget(SystemClock(), 10, waiting_max=1)
    large, waiting = Holder(budget, 100), Holder(budget, 1)
    await settle()
    with pytest.raises(Busy):
        await Holder(budget, 1).task
    large.leave.set()
    await waiting.inside.wait()
    waiting.leave.set()
    await asyncio.gather(large.task, waiting.task)
    assert budget.used == 0


async def test_each_line_has_its_turn_when_one_of_them_asks_for_much() -> None:
    budget = ByteBudget(SystemClock(), 10)
    first = Holder(budget, 10, line="greedy")
    await settle()
    greedy = [Holder(budget, 10, line="greedy") for _ in range(5)]
    await settle()
    modest = Holder(budget, 10, line="modest")
    await settle()
    first.leave.set()
    await asyncio.wait_for(greedy[0].inside.wait(), 5)
    greedy[0].leave.set()
    await asyncio.wait_for(modest.inside.wait(), 5)
    assert not greedy[1].inside.is_set()
    modest.leave.set()
    for holder in greedy:
        holder.leave.set()
        await holder.task
    assert budget.used == 0


async def test_a_line_that_has_its_share_keeps_nobody_else_waiting() -> None:
    budget = ByteBudget(SystemClock(), 10, of_one_max=5)
    hung = [Holder(budget, 5, line="hung") for _ in range(3)]
    await settle()
    other = Holder(budget, 4, line="well")
    await asyncio.wait_for(other.inside.wait(), 5)
    assert [holder.inside.is_set() for holder in hung] == [True, False, False]
    for holder in (other, *hung):
        holder.leave.set()
        await holder.task
    assert budget.used == 0


async def test_others_go_on_when_a_holder_waits_for_what_does_not_come() -> None:
    budget = ByteBudget(SystemClock(), 10)
    hung, other = Holder(budget, 10, lend_after=0.0), Holder(budget, 10)
    await asyncio.wait_for(other.inside.wait(), 5)
    assert (budget.used, budget.lent) == (10, 10)
    third = Holder(budget, 10, lend_after=0.0)
    other.leave.set()
    await asyncio.wait_for(third.inside.wait(), 5)
    await settle()
    assert (budget.used, budget.lent) == (10, 10), "no more is lent than there is room for"
    for holder in (hung, other, third):
        holder.leave.set()
        await holder.task
    assert (budget.used, budget.lent) == (0, 0)


async def test_only_overdue_leases_are_lent_when_they_share_a_timer() -> None:
    budget = ByteBudget(SystemClock(), 100)
    leases = [await budget.take(size, deadline=budget.deadline_after(1)) for size in (1, 2, 4, 8, 16)]
    for lease, seconds in zip(leases, (3_600, 0.001, 0.001, 0.001, 0.02), strict=True):
        lease.lend_after(seconds)
    leases[1].cancel_lending()
    leases[2].release()
    await until(lambda: budget.lent >= 16)
    assert (budget.used, budget.lent) == (1 + 2, 8 + 16)


@pytest.mark.parametrize("blocks", ["reading", "writing"])
async def test_limit_falls_while_waiters_run_late_and_rises_when_they_do_not(blocks: str) -> None:
    clock = ManualClock()
    budget = getattr(MemoryBudgets(clock), blocks)

    async def wait_once(late_seconds: float) -> int:
        lease = await budget.take(32 * MIB, deadline=budget.deadline_after(600))
        waiter = Holder(budget, 1, 600)
        await settle()
        lease.release()
        clock.advance(late_seconds)
        waiter.leave.set()
        await waiter.task
        return budget.free // MIB

    assert [await wait_once(late) for late in (0, 0.1, 0.1, 0.1, 0, 0)] == [32, 16, 8, 8, 9, 10]
