"""Bounds the rows that doors hold for slow clients. Slots do not: a query ends once its door has its last batch."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass

from dwd.base.clock import Clock
from dwd.base.units import MIB
from dwd.features.sql.core.answers import Batch, Part
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import BATCH_BYTES_MAX
from dwd.features.sql.service.open_query import OpenQuery

USER_BYTES_MAX = 2 * BATCH_BYTES_MAX
BYTES_MAX = 4 * BATCH_BYTES_MAX
SMALL_BYTES = 2 * MIB
"""Such a batch passes when the node is full, so a few users cannot stop the ordinary queries of the others."""
STALLED_SECONDS = 10.0
"""A batch that has waited so long gives way to a user who has less, when the node is full."""
EVICTED = "the client did not fetch its rows, and their memory was needed for other queries"


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class _Held:
    user: str
    size: int
    since: float
    task: asyncio.Task[object] | None


class UnsentRows:
    """One for each node. A door holds a batch until it asks for the next part, or leaves the query.

    Hazard: only the door can let go of a batch. So the task that took a stalled one is cancelled, with the message
    EVICTED. That task must serve no other client.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._bytes = Counter[str]()
        self._held: list[_Held] = []
        """The oldest comes first."""

    async def parts_of(self, query: OpenQuery) -> AsyncGenerator[Part, None]:
        """Yields the parts of a query. It stops the query with Busy where there is no room for a batch."""
        user = query.entry.user
        async with aclosing(query.parts()) as parts:
            async for part in parts:
                if not isinstance(part, Batch):
                    yield part
                elif self._make_room(user, size := len(part.data)):
                    held = _Held(user=user, size=size, since=self._clock.monotonic(), task=asyncio.current_task())
                    self._held.append(held)
                    self._bytes[user] += size
                    try:
                        yield part
                    finally:
                        self._release(held)
                        del held  # a traceback in the task refers to this frame, and that cycle would keep the rows
                else:
                    message = "this node is buffering too many rows that clients have not fetched"
                    query.stop(
                        Failure.BUSY.error(message, hint="read or close your unfinished results, or retry later")
                    )

    def _make_room(self, user: str, size: int) -> bool:
        """Evicts nothing unless that makes the batch fit."""
        if self._bytes[user] + size > USER_BYTES_MAX:
            return False
        if size <= SMALL_BYTES:
            return True
        reserved = BYTES_MAX // 4 if self._bytes[user] > SMALL_BYTES else 0  # for a user who has no large batch yet
        left, evicted, now = self._bytes.copy(), list[_Held](), self._clock.monotonic()
        lacking = left.total() + size + reserved - BYTES_MAX
        for one in sorted(self._held, key=lambda one: (-left[one.user], -one.size)):
            if lacking > 0 and now - one.since >= STALLED_SECONDS and left[one.user] > left[user]:
                evicted.append(one)
                left[one.user] -= one.size
                lacking -= one.size
        if lacking > 0:
            return False
        for one in evicted:
            self._release(one)
            if one.task is not None and not one.task.cancelling():
                one.task.cancel(EVICTED)
        return True

    def _release(self, held: _Held) -> None:
        if held in self._held:
            self._held.remove(held)
            self._bytes -= Counter({held.user: held.size})
