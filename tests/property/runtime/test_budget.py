"""The byte budget against a model of who holds what and who waits, in any order of asking, leaving and giving up."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from hypothesis import given
from hypothesis import strategies as st

from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.clock import SystemClock

LIMIT, SHARE = 100, 60
NAMES = ("a", "b", "c", None)
LINES = st.sampled_from(NAMES)
SIZES = st.integers(1, 120)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("ask"), LINES, SIZES),
        st.tuples(st.just("give"), st.integers(0, 50), st.just(0)),
        st.tuples(st.just("cancel"), st.integers(0, 50), st.just(0)),
        st.tuples(st.just("lend"), st.integers(0, 50), st.just(0)),
        st.tuples(st.just("cancel as it is granted"), st.integers(0, 50), st.integers(0, 50)),
        st.tuples(st.just("grant as it is cancelled"), st.integers(0, 50), st.integers(0, 50)),
    ),
    max_size=60,
)


@dataclass(eq=False)
class Asked:
    line: str | None
    size: int
    task: asyncio.Task[Lease]


@dataclass
class Model:
    budget: ByteBudget
    waiting: list[Asked] = field(default_factory=list)
    holding: list[Asked] = field(default_factory=list)
    lent: list[Asked] = field(default_factory=list)
    passed_over: dict[Asked, dict[str | None, int]] = field(default_factory=dict)
    """For each that waits: how many grants every other line had since it was the first of its own."""

    async def settle(self) -> None:
        """Take note of who was granted, and check what must hold of it."""
        for _ in range(4):
            await asyncio.sleep(0)
        granted = [asked for asked in self.waiting if asked.task.done()]
        for asked in granted:
            asked.task.result()
            mates = [other for other in self.waiting if other.line == asked.line]
            assert mates[0] is asked, "inside a line the first to come goes first"
            self.waiting.remove(asked)
            self.passed_over.pop(asked, None)
            self.holding.append(asked)
        self.check(granted)

    def check(self, granted: list[Asked]) -> None:
        used = sum(asked.size for asked in self.holding)
        assert self.budget.used == used
        assert self.budget.lent == sum(asked.size for asked in self.lent) <= LIMIT
        assert self.budget.waiter_count == len(self.waiting)
        assert used <= LIMIT or len(self.holding) == 1
        for line in NAMES:
            mine = [asked.size for asked in self.holding if asked.line == line]
            assert sum(mine) <= SHARE or len(mine) == 1
        self.nobody_waits_in_vain(used)
        self.nobody_is_passed_over(granted)

    def nobody_waits_in_vain(self, used: int) -> None:
        heads = {asked.line: asked for asked in reversed(self.waiting)}
        may = [asked for asked in heads.values() if self.may_have(asked)]
        assert not may or any(used and used + asked.size > LIMIT for asked in may)

    def nobody_is_passed_over(self, granted: list[Asked]) -> None:
        heads = {asked.line: asked for asked in reversed(self.waiting)}
        for head in heads.values():
            seen = self.passed_over.setdefault(head, {})
            if not self.may_have(head):
                seen.clear()
                continue
            for asked in granted:
                if asked.line != head.line:
                    seen[asked.line] = seen.get(asked.line, 0) + 1
                    assert seen[asked.line] <= 2, "another line had more than its turns"

    def may_have(self, asked: Asked) -> bool:
        held = sum(other.size for other in self.holding if other.line == asked.line)
        return not held or held + asked.size <= SHARE


@contextmanager
def loop_of_its_own() -> Iterator[asyncio.AbstractEventLoop]:
    loop = asyncio.new_event_loop()
    try:
        yield loop
    finally:
        loop.close()


@given(STEPS)
def test_budget_is_kept_and_every_line_has_its_turns_whatever_happens(steps: list[tuple[str, object, int]]) -> None:
    with loop_of_its_own() as loop:
        loop.run_until_complete(run(steps))


async def run(steps: list[tuple[str, object, int]]) -> None:
    budget = ByteBudget(SystemClock(), LIMIT, of_one_max=SHARE)
    model = Model(budget)
    async with asyncio.TaskGroup() as group:
        for what, first, second in steps:
            if what == "ask":
                taking = budget.take(second, deadline=budget.deadline_after(60.0), line=first)
                model.waiting.append(Asked(None if first is None else str(first), second, group.create_task(taking)))
            else:
                await step(model, what, int(str(first)), second)
            await model.settle()
        for asked in [*model.holding, *model.lent]:
            asked.task.result().release()
            asked.task.result().release()
        model.holding.clear()
        model.lent.clear()
        while model.waiting:
            await model.settle()
            for asked in model.holding:
                asked.task.result().release()
            model.holding.clear()
    assert (budget.used, budget.lent, budget.waiter_count) == (0, 0, 0)


async def step(model: Model, what: str, first: int, second: int) -> None:
    if what == "give" and model.holding:
        model.holding.pop(first % len(model.holding)).task.result().release()
    elif what == "lend" and model.holding:
        asked = model.holding[first % len(model.holding)]
        before = model.budget.lent
        asked.task.result().lend_to_others()
        if before + asked.size <= LIMIT:
            model.holding.remove(asked)
            model.lent.append(asked)
    elif what == "cancel" and model.waiting:
        await cancelled(model, first)
    elif what == "cancel as it is granted" and model.waiting and model.holding:
        model.holding.pop(second % len(model.holding)).task.result().release()
        await cancelled(model, first)

    elif what == "grant as it is cancelled" and model.waiting and model.holding:
        model.waiting[first % len(model.waiting)].task.cancel()
        model.holding.pop(second % len(model.holding)).task.result().release()
        await cancelled(model, first)


async def cancelled(model: Model, number: int) -> None:
    asked = model.waiting.pop(number % len(model.waiting))
    model.passed_over.pop(asked, None)
    asked.task.cancel()
    await asyncio.wait([asked.task])
    assert asked.task.cancelled()
