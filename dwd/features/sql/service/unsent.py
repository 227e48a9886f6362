"""Limits the memory used by result rows that are waiting to be sent to slow clients.

The limit on concurrent queries does not bound this memory, because a query ends before its last batch is sent.
"""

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
"""The largest batch that is accepted even when the node's limit on unsent bytes is reached.

A few users with large results therefore cannot block ordinary queries.
"""
STALLED_SECONDS = 10.0
"""How long a batch must stay unsent before it counts as stalled.

When the node has no room for another batch, it may evict a stalled one. It does so only if that batch's owner holds
more bytes than the user who needs room.
"""
EVICTED = "the client did not fetch its rows, and their memory was needed for other queries"


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class _Held:
    user: str
    size: int
    since: float
    task: asyncio.Task[object] | None


class UnsentRows:
    """Tracks a node's unsent batches. An API handler holds a batch until it requests the next part or exits.

    Hazard: only the handler can free its batch. To evict a batch, this class therefore cancels the handler's task, with
    the message EVICTED. That task must serve no other client, or that client would be cut off too.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._bytes = Counter[str]()
        self._held: list[_Held] = []
        """The unsent batches, oldest first."""

    async def track_parts(self, query: OpenQuery) -> AsyncGenerator[Part]:
        """Yields the parts of a query. It stops the query with Busy if there is no room for a batch."""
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
        """Returns whether the batch fits, evicting stalled batches only if that makes it fit."""
        if self._bytes[user] + size > USER_BYTES_MAX:
            return False
        if size <= SMALL_BYTES:
            return True
        reserved = BYTES_MAX // 4 if self._bytes[user] > SMALL_BYTES else 0  # for a user who has no large batch yet
        left, evicted, now = self._bytes.copy(), list[_Held](), self._clock.monotonic()
        lacking = left.total() + size + reserved - BYTES_MAX
        for batch in sorted(self._held, key=lambda batch: (-left[batch.user], -batch.size)):
            if lacking > 0 and now - batch.since >= STALLED_SECONDS and left[batch.user] > left[user]:
                evicted.append(batch)
                left[batch.user] -= batch.size
                lacking -= batch.size
        if lacking > 0:
            return False
        for batch in evicted:
            self._release(batch)
            if batch.task is not None and not batch.task.cancelling():
                batch.task.cancel(EVICTED)
        return True

    def _release(self, held: _Held) -> None:
        if held in self._held:
            self._held.remove(held)
            self._bytes -= Counter({held.user: held.size})
