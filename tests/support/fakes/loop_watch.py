"""How long a single turn of an event loop computes: what a client feeds must not keep others waiting.

Tests count the calls of each turn, which no machine changes. That misses a single long call into C, so `make perf` runs
them again with TIMED_TURNS=1, by the CPU time of the loop's thread. A virtual machine also bills a thread for time that
its host took away: so a timed test fails only when all of a few tries had a long turn.
"""

import asyncio
import gc
import os
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from types import FrameType

import pytest

TURN_CALLS_MAX = 60_000
"""Calls of Python and C functions in one callback. Parsing the largest document at once takes ten times as many."""
TRIES = 4
TURN_SECONDS_MAX = 0.06
"""What a test allows one callback: three times the aim of 20 ms, for slow machines. What it guards against took 0.3 s
and more.
"""


@dataclass(slots=True)
class Watch:
    """The longest callback so far, in seconds of CPU, and what it was."""

    longest_seconds: float = 0.0
    what: str = ""


async def in_short_turns[A](work: Callable[[], Awaitable[A]]) -> A:
    """The result of `work`, which may be done more than once, and during which no turn of the loop was long."""
    return await (_timed if os.environ.get("TIMED_TURNS") else _counted)(work)


async def _counted[A](work: Callable[[], Awaitable[A]]) -> A:
    calls = most = 0
    run = asyncio.Handle._run.__code__

    def note(frame: FrameType, event: str, _: object) -> None:
        nonlocal calls, most
        if frame.f_code is run:
            calls, most = 0, max(most, calls)
        elif event in {"call", "c_call"}:
            calls += 1

    gc.collect()  # or finalizers of what earlier tests left would count
    sys.setprofile(note)
    try:
        result = await work()
    finally:
        sys.setprofile(None)
    assert max(most, calls) < TURN_CALLS_MAX, f"one turn of the loop made {max(most, calls):,} calls"
    return result


async def _timed[A](work: Callable[[], Awaitable[A]]) -> A:
    long_turns = []
    for _ in range(TRIES):
        with _watched() as watch:
            await asyncio.sleep(0)  # the callback that runs now began unwatched
            result = await work()
            await asyncio.sleep(0)  # and the last one is counted when it ends
        if watch.longest_seconds < TURN_SECONDS_MAX:
            return result
        long_turns.append(watch)
    raise AssertionError(f"each try held the loop: {long_turns}")


@contextmanager
def _watched() -> Iterator[Watch]:
    """Watch every callback that this thread's event loop runs."""
    watch = Watch()
    run = asyncio.Handle._run  # the loop runs every callback through it

    def timed(handle: asyncio.Handle) -> None:
        begun = time.thread_time()
        run(handle)
        took = time.thread_time() - begun
        if took > watch.longest_seconds:
            watch.longest_seconds, watch.what = took, repr(handle)

    # As in a daemon: what the process began with is no matter of later collections.
    # It stays frozen, because `gc.unfreeze` would also thaw all that tests/conftest.py froze.
    gc.collect()
    gc.freeze()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(asyncio.Handle, "_run", timed)
        yield watch
