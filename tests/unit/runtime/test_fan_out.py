"""Asking many targets with bounded concurrency."""

import asyncio

import pytest

from dwd.base.errors import Unavailable
from dwd.runtime.concurrency import fan_out


async def test_answers_keep_their_order_and_failed_targets_are_left_out() -> None:
    last_began, running, counts = asyncio.Event(), set(), []

    async def ask(target: int) -> int:
        running.add(target)
        counts.append(len(running))
        if target == 4:
            last_began.set()
        await (asyncio.sleep(0) if target else last_began.wait())
        running.remove(target)
        if target == 2:
            raise Unavailable("test.down", "down")
        return -target

    assert list((await fan_out(range(5), ask, at_once=2)).items()) == [(0, 0), (1, -1), (3, -3), (4, -4)]
    assert max(counts) == 2
    assert await fan_out((), ask) == {}


async def test_bug_is_raised() -> None:
    async def ask(target: int) -> float:
        return 1 / target

    with pytest.raises(ZeroDivisionError):
        await fan_out((1, 0), ask)
