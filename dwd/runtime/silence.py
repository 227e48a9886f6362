"""Implements timeouts that expire only when progress stops, so that a transfer over a slow link can finish.

Code that transfers bytes calls `record_progress`. That updates every enclosing `watch_progress` or `limit_inactivity`
block. It also works from tasks and `asyncio.to_thread` calls that were started inside the block.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar


class ProgressWatch:
    """Records when a transfer last made progress, using the clock `now`."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.now, self.moved_at = now, -math.inf

    @property
    def seconds_since_progress(self) -> float:
        return self.now() - self.moved_at


_WATCHES: ContextVar[tuple[ProgressWatch, ...]] = ContextVar("progress watches", default=())


def record_progress() -> None:
    for watch in _WATCHES.get():
        watch.moved_at = watch.now()


@contextmanager
def watch_progress(now: Callable[[], float]) -> Iterator[ProgressWatch]:
    watch = ProgressWatch(now)
    token = _WATCHES.set((*_WATCHES.get(), watch))
    try:
        yield watch
    finally:
        _WATCHES.reset(token)


@asynccontextmanager
async def limit_inactivity(seconds: float, *, first_seconds: float | None = None) -> AsyncIterator[None]:
    """Raises TimeoutError after `seconds` without progress. `first_seconds` applies until the first progress."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def check(seen: float) -> None:
        nonlocal timer
        if (moved_at := watch.moved_at) > seen:
            timer = loop.call_at(moved_at + seconds, check, moved_at)
        else:
            timeout.reschedule(loop.time())

    with watch_progress(loop.time) as watch:
        async with asyncio.timeout(None) as timeout:
            timer = loop.call_later(seconds if first_seconds is None else first_seconds, check, watch.moved_at)
            try:
                yield
            finally:
                timer.cancel()
