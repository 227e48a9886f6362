"""Queues S3 requests while the node is so busy that its Raft groups fall behind.

Requests and Raft share one event loop. With fewer concurrent requests, each loop iteration is shorter, so Raft runs
more often. No request is rejected, because a client that retries costs more than one that waits.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.runtime.budget import ByteBudget, Lease

REQUESTS_MAX = 16
"""The number of concurrent requests that run without queueing during overload.

Each further request must wait for a slot, which is a permit to run. There are REQUESTS_MAX slots too.
"""
OF_ONE_METHOD_MAX = 12
"""The most slots that one HTTP method may hold, so that uploads leave room for reads and health probes."""
WAIT_SECONDS = 20.0
"""The longest wait for a slot. A request then proceeds anyway, since long requests may hold all slots."""
LASTS_SECONDS = 30.0
"""How long queueing stays enabled after the node last reported overload."""


class OverloadQueue:
    """Limits concurrency during overload, which the node signals through `is_overloaded`.

    The server's request limit bounds the queue's length.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._turns = ByteBudget(clock, REQUESTS_MAX, name="queued requests", of_one_max=OF_ONE_METHOD_MAX)
        self._until = float("-inf")
        self.is_overloaded: Callable[[], bool] = bool

    def applies(self, requests: int) -> bool:
        """Returns whether a new request must queue in `hold_slot`, given the number of requests in progress."""
        if requests <= REQUESTS_MAX:
            return False
        now = self._clock.monotonic()
        if self.is_overloaded():
            self._until = now + LASTS_SECONDS
        return now < self._until

    @asynccontextmanager
    async def hold_slot(self, method: str) -> AsyncIterator[Lease | None]:
        """Waits for a slot and holds it until the context exits, unless the caller releases it sooner."""
        lease = None
        with suppress(Busy):
            lease = await self._turns.take(1, deadline=self._turns.deadline_after(WAIT_SECONDS), line=method)
        try:
            yield lease
        finally:
            if lease is not None:
                lease.release()
