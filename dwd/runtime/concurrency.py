"""Runs coroutines with bounded concurrency."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from dwd.base.errors import DwError

A = TypeVar("A")


async def for_each_concurrent(items: Iterable[A], act: Callable[[A], Awaitable[None]], *, at_once: int) -> None:
    """Awaits `act` for each item. The first failure cancels the others, and is raised unchanged."""
    left = iter(items)

    async def worker() -> None:
        for item in left:
            await act(item)

    try:
        async with asyncio.TaskGroup() as tasks:
            for _ in range(at_once):
                _ = tasks.create_task(worker())
    except BaseExceptionGroup as group:
        raise first_error(group) from group


def first_error(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Returns the error to report for a group: the first DwError, or else the first exception."""
    meant = group.subgroup(DwError)
    found: BaseException = group if meant is None else meant
    while isinstance(found, BaseExceptionGroup):
        found = found.exceptions[0]
    return found
