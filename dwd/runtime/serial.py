"""Runs blocking work off the event loop in serial queues, called lanes. Different lanes run concurrently.

A node runs hundreds of Raft groups, and a thread for each would need more memory than the groups do. Lanes therefore
share a few threads. The simulator instead runs the work on the loop, at times that it chooses.

Invariants: a lane's tasks never overlap and run in the order of `submit`, on any thread. A submitted task runs even if
nobody waits for it. Results reach the event loop in the same order.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Lock
from typing import Any, Protocol

import structlog

from dwd.base.errors import Unavailable
from dwd.runtime.threads import Workers

PIECES_A_TURN = 8
"""The number of tasks that a lane runs before yielding its thread."""

_log = structlog.get_logger("dwd.runtime")


class Lane(Protocol):
    """A serial queue of blocking work. Call its methods on the event loop."""

    def submit[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        """Queues `work` to run after all earlier work. Raises Unavailable if the lane is closed.

        Canceling the future does not stop the work.
        """
        ...

    def close(self, last: Callable[[], object]) -> None:
        """Rejects further work and queues `last` as the final task, without waiting. A second call does nothing."""
        ...

    async def closed(self) -> None:
        """Waits until the task passed to `close` has run."""
        ...


class Lanes(Protocol):
    """Creates lanes that share threads. Call its methods on the event loop."""

    def lane(self, name: str) -> Lane:
        """Creates a serial queue, whose work runs in order and one task at a time."""
        ...

    async def run[T](self, work: Callable[[], T]) -> T:
        """Runs work outside any lane."""
        ...

    async def close(self) -> None:
        """Waits until all submitted work has run."""
        ...


class ThreadLanes:
    """Implements `Lanes` with a bounded thread pool. Create it on the event loop that it serves."""

    def __init__(self, *, threads: int, name: str) -> None:
        self._pool = Workers(threads, name)
        self._loop = asyncio.get_running_loop()

    def lane(self, name: str) -> ThreadLane:
        """Creates a serial queue that runs its work on the shared thread pool."""
        return ThreadLane(self._pool, self._loop, name)

    async def run[T](self, work: Callable[[], T]) -> T:
        future: asyncio.Future[T] = self._loop.create_future()
        self._pool.submit(lambda: None if future.cancelled() else _run_task(self._loop, work, future))
        return await future

    async def close(self) -> None:
        await asyncio.to_thread(self._pool.shutdown)


class ThreadLane:
    def __init__(self, pool: Workers | ThreadPoolExecutor, loop: asyncio.AbstractEventLoop, name: str) -> None:
        self._pool = pool
        self._loop = loop
        self._name = name
        self._lock = Lock()
        self._queue: deque[tuple[Callable[[], Any], asyncio.Future[Any]]] = deque()
        self._running = False
        self._last: asyncio.Future[Any] | None = None

    def submit[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        if self._last is not None:
            raise Unavailable("runtime.lane_closed", f"{self._name} is closed and accepts no more work")
        return self._enqueue(work)

    def close(self, last: Callable[[], object]) -> None:
        if self._last is None:
            self._last = self._enqueue(last)
            self._last.add_done_callback(self._log_close_failure)

    async def closed(self) -> None:
        """Waits until the task passed to `close` has run. Returns at once if `close` was not called."""
        if self._last is not None:
            await asyncio.wait([self._last])

    def _enqueue[T](self, work: Callable[[], T]) -> asyncio.Future[T]:
        future: asyncio.Future[T] = self._loop.create_future()
        with self._lock:
            self._queue.append((work, future))
            idle, self._running = not self._running, True
        if idle:
            self._pool.submit(self._run_task_batch)
        return future

    def _run_task_batch(self) -> None:
        """Runs a few of the lane's tasks on a worker thread, and then requeues the lane.

        If the pool has shut down, it runs all remaining tasks instead.
        """
        while True:
            for _ in range(PIECES_A_TURN):
                with self._lock:
                    if not self._queue:
                        self._running = False
                        return
                    work, future = self._queue.popleft()
                _run_task(self._loop, work, future)
            with suppress(RuntimeError):
                self._pool.submit(self._run_task_batch)
                return

    def _log_close_failure(self, last: asyncio.Future[Any]) -> None:
        error = None if last.cancelled() else last.exception()
        if error is not None:
            _log.warning(
                "the final task of a work queue failed",
                lane=self._name,
                error=repr(error),
                hint="report it if it repeats",
            )


def _run_task(loop: asyncio.AbstractEventLoop, work: Callable[[], Any], future: asyncio.Future[Any]) -> None:
    result, failure = None, None
    try:
        result = work()
    except BaseException as error:  # noqa: BLE001 - it belongs to whoever holds the future
        failure = error
    with suppress(RuntimeError):  # the loop is closed: nobody waits
        loop.call_soon_threadsafe(_resolve_future, future, result, failure)


def _resolve_future(future: asyncio.Future[Any], result: Any, failure: BaseException | None) -> None:
    if future.done():
        return
    if failure is None:
        future.set_result(result)
    else:
        future.set_exception(failure)
