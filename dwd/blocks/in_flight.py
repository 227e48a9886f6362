"""Tracks the concurrent fragment requests of one block, so that the caller can wait for any or all of them."""

import asyncio
from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.runtime.tasks import Tasks


class InFlight[Q, A]:
    """A set of concurrent requests. Each stays in `requests` until `pop_finished` returns it or it is dropped."""

    __slots__ = ("_clock", "_ended", "_failed", "_for_all", "_tasks", "_waiter", "requests")

    def __init__(self, tasks: Tasks, clock: Clock) -> None:
        self._tasks, self._clock = tasks, clock
        self.requests: dict[asyncio.Future[A], Q] = {}
        self._ended: dict[asyncio.Future[A], float] = {}
        self._waiter: asyncio.Future[None] | None = None
        self._for_all = self._failed = False

    def begin(self, request: Q, ask: Callable[[], Awaitable[A]]) -> None:
        """Starts a request by calling `ask`. A task is created only if `ask` returns a coroutine.

        If `ask` raises a DwError, the request counts as finished with that error.
        """
        answer: asyncio.Future[A]
        try:
            call = ask()
        except DwError as error:
            call = answer = asyncio.get_running_loop().create_future()
            answer.set_exception(error.with_traceback(None))  # this frame would close a cycle around the fragment
        if not isinstance(call, asyncio.Future):
            call = self._tasks.spawn(call, name="fragment")  # type: ignore[arg-type]  # it is a coroutine
        answer = call
        self.requests[answer] = request
        if answer.done():
            self._on_request_done(answer)
        else:
            answer.add_done_callback(self._on_request_done)

    async def wait(self, seconds: float, *, for_all: bool) -> None:
        """Waits at most `seconds` for a request to end. With `for_all`, waits until all end or one fails."""
        self._for_all = for_all
        if not self._should_wake():
            loop = asyncio.get_running_loop()
            self._waiter = loop.create_future()
            timer = loop.call_later(seconds, self._wake)
            try:
                await self._waiter
            finally:
                timer.cancel()
        self._failed = False

    def pop_finished(self) -> tuple[Q, asyncio.Future[A], float] | None:
        """Removes and returns the earliest finished request, with its future and monotonic completion time."""
        answer = next(iter(self._ended), None)
        return None if answer is None else (self.requests.pop(answer), answer, self._ended.pop(answer))

    def drop(self, answer: asyncio.Future[A]) -> None:
        """Cancels a request and forgets it."""
        answer.cancel()
        del self.requests[answer]
        self._ended.pop(answer, None)

    def _on_request_done(self, answer: asyncio.Future[A]) -> None:
        failed = answer.cancelled() or answer.exception() is not None
        if answer in self.requests:
            self._ended[answer] = self._clock.monotonic()
            self._failed |= failed
            if self._should_wake():
                self._wake()

    def _should_wake(self) -> bool:
        return self._failed or len(self._ended) >= (len(self.requests) if self._for_all else 1)

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
