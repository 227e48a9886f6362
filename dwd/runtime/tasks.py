"""Supervises background tasks. Each has a name and an owner, which is told of failures and stops the task.

For work that ends with a `with` block, use `asyncio.TaskGroup`. `Tasks` is for work that outlives the call that starts
it, such as a stream to a peer or a repair. The owner keeps a `Tasks` object and closes it at shutdown.

Invariants:
* If a task raises an exception other than cancellation, the owner is told exactly once, even if nobody awaits the task.
* When `close` returns, every task has either ended or been reported to the owner as stuck.
"""

import asyncio
from collections.abc import Callable, Coroutine
from types import TracebackType
from typing import Any, Self

from dwd.base.errors import Busy, Unavailable

TASKS_MAX = 10_000
"""The maximum number of tasks per owner. Reaching it indicates a leak or an unbounded caller."""
CLOSE_SECONDS = 10.0
"""How long `close` waits for canceled tasks. Longer cleanup must happen elsewhere."""


class Tasks:
    """The background tasks of one owner.

    When a task fails, `on_failure(task_name, error)` is called on the event loop. It must not block.
    """

    def __init__(
        self,
        name: str,
        on_failure: Callable[[str, BaseException], None],
        *,
        limit: int = TASKS_MAX,
        close_seconds: float = CLOSE_SECONDS,
    ) -> None:
        self._name = name
        self._on_failure = on_failure
        self._limit = limit
        self._close_seconds = close_seconds
        self._tasks: set[asyncio.Task[Any]] = set()
        self._closed = False

    def __len__(self) -> int:
        return len(self._tasks)

    def spawn[T](self, coro: Coroutine[Any, Any, T], *, name: str) -> asyncio.Task[T]:
        """Starts `coro` as a task. Raises Unavailable once closed, and Busy at the task limit, without running it."""
        if self._closed:
            coro.close()
            raise Unavailable("runtime.tasks_closed", f"{self._name} is shutting down; {name} was not started")
        if len(self._tasks) >= self._limit:
            coro.close()
            raise Busy("runtime.tasks_full", f"{self._name} has {self._limit} tasks; {name} was not started")
        task = asyncio.create_task(coro, name=f"{self._name}/{name}")  # noqa: TID251 - this is where the ban points to
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)
        return task

    def spawn_wrapper[T](self, coro: Coroutine[Any, Any, T], inner: Coroutine[Any, Any, object], *, name: str) -> None:
        """Starts `coro`, a wrapper that awaits `inner`.

        Closes `inner` if `coro` is rejected, or is canceled before it begins to run.
        """
        try:
            self.spawn(coro, name=name).add_done_callback(lambda _: inner.close())
        except Unavailable, Busy:
            inner.close()
            raise

    async def close(self) -> None:
        """Rejects new tasks, cancels the running ones and waits up to `close_seconds`.

        It is safe to call repeatedly, and from one of the tasks.
        """
        self._closed = True
        waiting = self._tasks - {asyncio.current_task()}
        for task in waiting:
            task.cancel()
        if not waiting:
            return
        _, stuck = await asyncio.wait(waiting, timeout=self._close_seconds)
        for task in stuck:
            self._on_failure(
                task.get_name(), TimeoutError(f"did not stop within {self._close_seconds:g} s of being cancelled")
            )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    def _on_task_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if task.cancelled():
            return
        error = task.exception()
        if error is not None:
            self._on_failure(task.get_name(), error)
