"""Adapts the number of concurrent requests (the window) that one transfer sends to a distant server.

Each quick response allows one more request, so the window doubles with every round trip. A slow response or an error
halves it. Network distance alone never makes a response count as slow. A slow response indicates a saturated link, on
which more requests would only time out together.

The window limits only the number of requests. Callers must limit their size.

Source: TCP's slow start (RFC 5681, section 3.1), with delay as the sign of congestion.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager

from dwd.runtime.concurrency import first_error

QUICK_SECONDS = 3.0
"""The longest response time that grows the window. It allows for an intercontinental block transfer and a handshake."""


class RequestWindow:
    """An adaptive concurrency limit. `size` starts at `least` and stays between that and `most`."""

    def __init__(self, *, least: int = 1, most: int) -> None:
        self.size, self._least, self._most = least, least, max(least, most)

    def record(self, seconds: float) -> None:
        """Grows or shrinks the window according to a response's latency."""
        if seconds <= QUICK_SECONDS:
            self.size = min(self._most, self.size + 1)
        else:
            self._shrink()

    def reset(self) -> None:
        self.size = self._least

    @contextmanager
    def measure(self) -> Iterator[None]:
        """Times the request made in the `with` block, and adjusts the window. A canceled request is ignored."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            yield
        except Exception:
            self._shrink()
            raise
        self.record(loop.time() - began)

    async def run[A](self, items: Iterable[A], act: Callable[[A], Awaitable[object]]) -> None:
        """Runs `act` on the items concurrently, at most `size` at a time, and starts the calls in order.

        The first failure cancels the other calls, and is raised unchanged.
        """
        running, has_ended = 0, asyncio.Event()

        async def request(item: A) -> None:
            nonlocal running
            with self.measure():
                _ = await act(item)
            running -= 1
            has_ended.set()

        try:
            async with asyncio.TaskGroup() as tasks:
                for item in items:
                    while running >= self.size:
                        has_ended.clear()
                        _ = await has_ended.wait()
                    running += 1
                    _ = tasks.create_task(request(item))
        except BaseExceptionGroup as group:
            raise first_error(group) from group

    def _shrink(self) -> None:
        self.size = max(self._least, self.size // 2)
