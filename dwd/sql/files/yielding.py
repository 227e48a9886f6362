"""Makes the reads of queries yield to the requests of storage clients.

While no client is about, queries read at full speed. Each request of a client buys a short time in which all queries
together read one small piece after another, and rest after each.

Invariant: requests are watched only while queries read, so they cost nothing more at other times.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from dwd.base.clock import Clock
from dwd.base.units import KIB
from dwd.doors.request import OF_OBJECTS, Request
from dwd.doors.seam import Seam
from dwd.objects.ports import STEP_SECONDS
from dwd.objects.rooms import READING_BYTES_MAX
from dwd.runtime.budget import LEND_SECONDS, ByteBudget
from dwd.runtime.pacing import Pacer

ROOM_BYTES = READING_BYTES_MAX // 2
"""All queries of a node together fetch so much at a time. The other half of the node's room is left to clients."""
SMALL_PIECE_BYTES = 256 * KIB
SECONDS_A_REQUEST = 0.02
"""Each request makes queries yield for this long. From 50 requests a second on, they always yield."""
AHEAD_SECONDS_MAX = 1.0
"""Gateway workers tell of their requests once a second."""
PASSING_ON_SECONDS = 0.000_5
"""A piece is taken to cost so much more on its way to the worker."""
WORK_SECONDS_MAX = 0.05
"""A piece that takes longer has waited for a disk or a depot, which is no reason to rest longer."""
QUERY_ACTIONS = "sql:"
"""The actions of queries begin with this. Queries do not yield to each other."""


class Yielding:
    """Paces the reads of all queries of a node."""

    def __init__(self, seam: Seam, clock: Clock) -> None:
        self._seam, self._clock = seam, clock
        self._room = ByteBudget(clock, ROOM_BYTES, name="bytes that queries read")
        self._pacer = Pacer()
        self._yields_until = self._read_at = -math.inf

    @asynccontextmanager
    async def turn(self, wanted: int, *, query: Hashable) -> AsyncIterator[int]:
        """Yields how many of the wanted bytes may be read inside. Queries take turns. Raises Busy."""
        self._read_at = now = self._clock.monotonic()
        if self._observe not in self._seam.observers:
            self._seam.observers = [*self._seam.observers, self._observe]
        yields = now < self._yields_until
        share = ROOM_BYTES if yields else wanted
        async with self._room.holding(share, deadline=now + STEP_SECONDS, line=query, lend_after=LEND_SECONDS):
            began = self._clock.monotonic()
            yield min(wanted, SMALL_PIECE_BYTES) if yields else wanted
            if yields:
                work = min(self._clock.monotonic() - began + PASSING_ON_SECONDS, WORK_SECONDS_MAX)
                await asyncio.sleep(self._pacer.pause_after(work))

    def _observe(self, request: Request) -> None:
        now = self._clock.monotonic()
        if now - self._read_at > AHEAD_SECONDS_MAX:  # a new list, because the seam is walking the old one
            self._seam.observers = [one for one in self._seam.observers if one != self._observe]
        elif request.effect in OF_OBJECTS and not request.action.startswith(QUERY_ACTIONS):
            self._yields_until = min(max(self._yields_until, now) + SECONDS_A_REQUEST, now + AHEAD_SECONDS_MAX)
