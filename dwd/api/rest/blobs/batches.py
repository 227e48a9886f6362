"""What the batches share: the keys that a request names, and work on a few of them at a time."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from typing import Annotated, Any, TypeVar

from pydantic import Field

from dwd.api.rest.core.models import Document, Problem, RequestBody
from dwd.api.rest.core.problems import problem_of
from dwd.api.rest.exchange import Exchange
from dwd.base.errors import DwError
from dwd.base.units import MIB

KEYS_MAX = 1_000
BODY_BYTES_MAX = 2 * MIB
"""A thousand of the longest keys take half of it: clients that escape what is not ASCII write more bytes."""

Result = TypeVar("Result")


class Keys(RequestBody):
    """The blobs that a batch is about."""

    keys: Annotated[list[str], Field(min_length=1, max_length=KEYS_MAX, examples=[["2026/cat.jpg", "2026/dog.jpg"]])]


class Failure(Document):
    """What could not be done, and why."""

    key: str
    problem: Problem


async def windows(
    keys: Sequence[str], size: int, work: Callable[[str], Coroutine[Any, Any, Result]]
) -> AsyncGenerator[list[Result], None]:
    """The results of `work` on the keys in their order, of `size` keys at a time."""
    for start in range(0, len(keys), size):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work(key)) for key in keys[start : start + size]]
        yield [task.result() for task in tasks]


def failure(exchange: Exchange, key: str, error: DwError) -> Failure:
    problem = problem_of(error, exchange.request_id, for_operator=exchange.bearer.is_operator)
    return Failure(key=key, problem=Problem(**problem))
