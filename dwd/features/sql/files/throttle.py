"""Throttles the reads of SQL queries, so that they do not slow down storage clients.

While no client is active, queries read at full speed. Each client request turns throttling on for a short time. During
that time, only one query reads at once. It reads a small piece and then pauses.
Invariant: client requests are counted only while queries are reading. At other times, the throttle adds no cost to
client requests.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from dwd.base.clock import Clock
from dwd.base.units import KIB
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import OF_OBJECTS, Request
from dwd.objects.memory_budgets import READING_BYTES_MAX
from dwd.objects.ports import STEP_SECONDS
from dwd.runtime.budget import LEND_SECONDS, ByteBudget
from dwd.runtime.pacing import Pacer

ROOM_BYTES = READING_BYTES_MAX // 2
"""The most bytes that all queries of a node may be fetching at once.

It is half of the memory budget for reads. The other half is left to storage clients.
"""
SMALL_PIECE_BYTES = 256 * KIB
SECONDS_A_REQUEST = 0.02
"""How long each client request throttles queries. At 50 or more requests a second, queries are always throttled."""
AHEAD_SECONDS_MAX = 1.0
"""The most throttling time that client requests can accumulate.

It matches the interval at which the S3 gateway's worker processes report their requests to the daemon.
"""
PASSING_ON_SECONDS = 0.000_5
"""The assumed extra time that it takes to send one piece of a file to the query's worker process."""
WORK_SECONDS_MAX = 0.05
"""The upper limit on the read time from which the next pause is calculated.

A read that took longer was waiting for a disk or a remote tier, which is no reason for a longer pause.
"""
QUERY_ACTIONS = "sql:"
"""The prefix of action names in requests made by queries. Such requests do not throttle other queries."""


class ReadThrottle:
    """Paces the reads of all queries of a node."""

    def __init__(self, middleware: Middleware, clock: Clock) -> None:
        self._middleware, self._clock = middleware, clock
        self._room = ByteBudget(clock, ROOM_BYTES, name="bytes that queries read")
        self._pacer = Pacer()
        self._yields_until = self._read_at = -math.inf

    @asynccontextmanager
    async def take_turn(self, wanted: int, *, query: Hashable) -> AsyncIterator[int]:
        """Waits for the query's turn, and yields how many bytes it may read within the context. Raises Busy."""
        self._read_at = now = self._clock.monotonic()
        if self._count_client_request not in self._middleware.observers:
            self._middleware.observers = [*self._middleware.observers, self._count_client_request]
        throttled = now < self._yields_until
        share = ROOM_BYTES if throttled else wanted
        async with self._room.hold(share, deadline=now + STEP_SECONDS, line=query, lend_after=LEND_SECONDS):
            began = self._clock.monotonic()
            yield min(wanted, SMALL_PIECE_BYTES) if throttled else wanted
            if throttled:
                work = min(self._clock.monotonic() - began + PASSING_ON_SECONDS, WORK_SECONDS_MAX)
                await asyncio.sleep(self._pacer.compute_pause(work))

    def _count_client_request(self, request: Request) -> None:
        now = self._clock.monotonic()
        if now - self._read_at > AHEAD_SECONDS_MAX:  # a new list: the middleware is iterating the old one
            self._middleware.observers = [
                observer for observer in self._middleware.observers if observer != self._count_client_request
            ]
        elif request.effect in OF_OBJECTS and not request.action.startswith(QUERY_ACTIONS):
            seconds = SECONDS_A_REQUEST * request.count
            self._yields_until = min(max(self._yields_until, now) + seconds, now + AHEAD_SECONDS_MAX)
