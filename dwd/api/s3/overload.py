"""Queues requests while the node is so busy that consensus falls behind.

Fewer requests at once keep the turns of the event loop short. Nobody is refused, because a client that asks again
costs more than one that waits.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.runtime.budget import ByteBudget, Lease

REQUESTS_MAX = 16
"""So many requests never queue, and those beyond them share as many turns."""
OF_ONE_METHOD_MAX = 12
"""Large uploads leave turns for reads and probes."""
WAIT_SECONDS = 20.0
"""After this a request goes ahead anyway, since long requests may hold all turns."""
LASTS_SECONDS = 30.0
"""How long requests queue after the last sign of overload."""


class OverloadQueue:
    """Its length is bounded by the server's limit of requests. The node sets `is_overloaded`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._turns = ByteBudget(clock, REQUESTS_MAX, name="queued requests", of_one_max=OF_ONE_METHOD_MAX)
        self._until = float("-inf")
        self.is_overloaded: Callable[[], bool] = bool

    def applies(self, requests: int) -> bool:
        """Returns whether the newest of so many requests in progress has to take its `turn`."""
        if requests <= REQUESTS_MAX:
            return False
        now = self._clock.monotonic()
        if self.is_overloaded():
            self._until = now + LASTS_SECONDS
        return now < self._until

    @asynccontextmanager
    async def turn(self, method: str) -> AsyncIterator[Lease | None]:
        """Waits for a turn, and holds it for the time of the block, unless the caller gives it back sooner."""
        lease = None
        with suppress(Busy):
            lease = await self._turns.take(1, deadline=self._turns.soon(WAIT_SECONDS), line=method)
        try:
            yield lease
        finally:
            if lease is not None:
                lease.give()
