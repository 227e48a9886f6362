"""Runs long computations on the event loop in short steps, so that they do not block other tasks.

Invariants:
* The loop runs TURNS_FOR_OTHERS iterations between two steps, however many computations are active.
* Computations take turns in the order of their arrival.
* A computation's first step runs immediately, so a short computation never waits.
"""

import asyncio
import threading
from collections.abc import Generator

TURNS_FOR_OTHERS = 4
"""The number of event loop iterations between two steps of a computation.

A small request needs a dozen iterations. Running a step in each iteration would delay the request by a dozen steps.
"""


async def run_in_steps[Result](work: Generator[None, None, Result]) -> Result:
    """Runs `work` step by step and returns its result or raises its error. Cancellation closes the generator."""
    try:
        while True:
            try:
                next(work)
            except StopIteration as done:
                result: Result = done.value
                return result
            async with _loop_local.get_lock():
                for _ in range(TURNS_FOR_OTHERS):
                    await asyncio.sleep(0)
    finally:
        work.close()


class _LoopLocal(threading.local):
    """Holds the lock that orders computations on this thread's event loop. A thread runs one loop at a time."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._turn = asyncio.Lock()

    def get_lock(self) -> asyncio.Lock:
        loop = asyncio.get_running_loop()
        if self._loop is not loop:
            self._loop, self._turn = loop, asyncio.Lock()
        return self._turn


_loop_local = _LoopLocal()
