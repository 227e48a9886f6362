"""A throttled function runs at once, and once more for all calls during its pause."""

import asyncio

from dwd.runtime.throttle import Throttle
from tests.unit.cluster.survival.site import virtual


@virtual
async def test_calls_during_the_pause_become_one_call_at_its_end():
    loop, times = asyncio.get_running_loop(), []
    began, throttle = loop.time(), Throttle(lambda: times.append(round(loop.time() - began, 1)), 1.0)
    for _ in range(5):
        throttle.call()
        await asyncio.sleep(0.1)
    await asyncio.sleep(4.5)
    throttle.call()
    throttle.call()
    throttle.cancel()
    await asyncio.sleep(5)
    assert times == [0.0, 1.0, 5.0]
