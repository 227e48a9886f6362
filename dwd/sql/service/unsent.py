"""Bounds the rows that doors hold for slow clients. Slots do not: a query ends once its door has its last batch."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import aclosing

from dwd.base.units import MIB
from dwd.sql.core.answers import Batch, Part
from dwd.sql.core.errors import Failure
from dwd.sql.core.frames import BATCH_BYTES_MAX
from dwd.sql.service.open_query import OpenQuery

USER_BYTES_MAX = 2 * BATCH_BYTES_MAX
BYTES_MAX = 4 * BATCH_BYTES_MAX
SMALL_BYTES = 2 * MIB
"""Such a batch passes when the node is full, so a few users cannot stop the ordinary queries of the others."""


class UnsentRows:
    """One for each node. A door holds a batch until it asks for the next part, or leaves the query."""

    def __init__(self) -> None:
        self._bytes = Counter[str]()

    async def parts_of(self, query: OpenQuery) -> AsyncGenerator[Part, None]:
        """Yields the parts of a query. It stops the query with Busy where there is no room for a batch."""
        user = query.entry.user
        async with aclosing(query.parts()) as parts:
            async for part in parts:
                if not isinstance(part, Batch):
                    yield part
                elif self._has_room(user, size := len(part.data)):
                    self._bytes[user] += size
                    try:
                        yield part
                    finally:
                        self._bytes -= Counter({user: size})
                else:
                    message = "this node holds too many rows that their clients have not taken"
                    query.stop(Failure.BUSY.error(message, hint="read or close your unfinished results, or try later"))

    def _has_room(self, user: str, size: int) -> bool:
        reserved = BYTES_MAX // 4 if self._bytes[user] > SMALL_BYTES else 0  # for a user who has no large batch yet
        fits_node = size <= SMALL_BYTES or self._bytes.total() + size <= BYTES_MAX - reserved
        return fits_node and self._bytes[user] + size <= USER_BYTES_MAX
