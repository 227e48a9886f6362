"""Limits the number of concurrent SQL queries on a node, and queues the others fairly.

Invariants:
* The waiting user with the fewest running queries goes next.
* If several users tie, the user who has waited longest since their last turn goes next.
* One user's queries start in the order in which they arrived.
"""

import asyncio
from collections import Counter, deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from dwd.base.units import counted
from dwd.features.sql.core.errors import Failure

USER_WAITING_MAX = 64
CROWDED = 256
"""The queue length at which a user who already has a waiting query may add no more.

This keeps a few users from filling the queue.
"""
WAITING_MAX = 512


class QueryQueue:
    """The queue of one node. `sizes` returns the current concurrency limits for the node and for one user."""

    def __init__(self, sizes: Callable[[], tuple[int, int]]) -> None:
        self._sizes = sizes
        self._held = Counter[str]()
        self._queues: dict[str, deque[asyncio.Event]] = {}
        """Each user's waiting queries. The most recently served user comes last."""

    @property
    def running(self) -> int:
        return self._held.total()

    @property
    def waiting(self) -> int:
        return sum(map(len, self._queues.values()))

    @asynccontextmanager
    async def hold_slot(self, user: str, *, wait_seconds: float) -> AsyncIterator[None]:
        """Waits for the query's turn. Raises Busy sql.busy if the queue is full or the wait times out."""
        own = len(self._queues.get(user, ()))
        if own >= USER_WAITING_MAX or self.waiting >= (CROWDED if own else WAITING_MAX):
            raise Failure.BUSY.error(
                f"{self.waiting} queries are queued on this node, and {_format_own_query_count(own)}"
            )
        turn = asyncio.Event()
        self._queues.setdefault(user, deque()).append(turn)
        try:
            self._grant_free_slots()
            await self._wait(turn, user, wait_seconds)
            yield
        finally:
            if turn.is_set():
                self._held -= Counter([user])
            else:
                self._dequeue(user, turn)
            self._grant_free_slots()

    async def _wait(self, turn: asyncio.Event, user: str, seconds: float) -> None:
        try:
            async with asyncio.timeout(seconds):
                await turn.wait()
        except TimeoutError:
            if not turn.is_set():
                queries = counted(self.running, "query", "queries")
                running = f"this node is running {queries}, and {_format_own_query_count(self._held[user])}"
                raise Failure.BUSY.error(f"no query slot became free within {seconds:g} s: {running}") from None

    def _grant_free_slots(self) -> None:
        slots, user_slots = self._sizes()
        while self._queues and self.running < slots:
            user = min(self._queues, key=self._held.__getitem__)
            if self._held[user] >= user_slots:
                return
            line = self._queues.pop(user)
            line.popleft().set()
            self._held[user] += 1
            if line:
                self._queues[user] = line

    def _dequeue(self, user: str, turn: asyncio.Event) -> None:
        self._queues[user].remove(turn)
        if not self._queues[user]:
            del self._queues[user]


def _format_own_query_count(number: int) -> str:
    return counted(number, "of them is yours", "of them are yours")
