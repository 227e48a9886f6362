"""Runs coroutines with bounded concurrency."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any

from dwd.base.errors import DwError

FAN_OUT_MAX = 256
"""The default concurrency limit.

It is high because a call to an unresponsive node counts against the limit until it times out. With a low limit, the
calls to a lost zone would time out one after another.
"""

ITEMS_PER_PAUSE = 200


async def fan_out[A, R](
    targets: Iterable[A], ask: Callable[[A], Awaitable[R]], *, at_once: int = FAN_OUT_MAX
) -> dict[A, R]:
    """Calls `ask` for all targets concurrently, and returns the results by target, in order.

    Targets whose call raises DwError are omitted.
    """

    async def attempt(target: A) -> tuple[A, R] | None:
        try:
            return target, await ask(target)
        except DwError:
            return None

    return dict(filter(None, await map_concurrent(targets, attempt, at_once=at_once)))


async def map_concurrent[A, R](
    items: Iterable[A], act: Callable[[A], Awaitable[R]], *, at_once: int = FAN_OUT_MAX
) -> list[R]:
    """Works like `for_each_concurrent`, and returns the results in the order of the items."""
    listed, results = list(items), dict[int, R]()

    async def run(index: int) -> None:
        results[index] = await act(listed[index])

    await for_each_concurrent(range(len(listed)), run, at_once=min(at_once, len(listed)))
    return [results[index] for index in range(len(listed))]


async def for_each_concurrent[A](items: Iterable[A], act: Callable[[A], Awaitable[None]], *, at_once: int) -> None:
    """Awaits `act` for each item. The first failure cancels the others, and is raised unchanged."""
    remaining = iter(items)

    async def process_items() -> None:
        for item in remaining:
            await act(item)

    try:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(at_once):
                _ = tasks.create_task(process_items())
    except BaseExceptionGroup as group:
        raise first_error(group) from group


async def run_all[R](calls: Sequence[Coroutine[Any, Any, R]]) -> list[R]:
    """Runs calls that handle their own errors, and returns their results. A single call runs without a task."""
    if len(calls) == 1:
        return [await calls[0]]
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(call) for call in calls]
    return [task.result() for task in tasks]


async def iter_with_pauses[A](items: Iterable[A]) -> AsyncIterator[A]:
    """Yields the items, and lets the event loop run other tasks after every few."""
    for count, item in enumerate(items, start=1):
        yield item
        if not count % ITEMS_PER_PAUSE:
            await asyncio.sleep(0)


def first_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Returns the error to report for a group: the first DwError, or else the first exception."""
    expected = group.subgroup(DwError)
    error: BaseException = group if expected is None else expected
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error
