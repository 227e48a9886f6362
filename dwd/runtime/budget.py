"""Bytes that may be under way at once: who comes too early waits, each line of waiters in its turn, until its deadline.

Refusing instead would make a busy device look like a broken one: writes would go elsewhere, reads would be degraded.
A *line* is whoever shares a fate: one request, one device. Lines take turns, one grant each, and inside a line the
first to come goes first: nobody waits for more than one grant of every other line before the next of its own.

Invariants: never more than `limit` is held, but for a single holder that is larger by itself; no line holds more than
`of_one_max`; who gives up waiting, or is cancelled, leaves nothing behind. What its holder lent (because the bytes do
not come) is counted apart, at most `limit` of it, so that others go on while a device hangs.
Source: round robin between queues, as in Nagle, "On Packet Switches with Infinite Storage" (RFC 970).
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Hashable
from contextlib import AbstractAsyncContextManager

from dwd.base.clock import Clock
from dwd.base.errors import Busy

WAITING_MAX = 4_096
LEND_SECONDS = 2.0
"""After so long without an answer a holder's bytes no longer keep others waiting."""
LATE_SECONDS = 0.02
"""A waiter that runs so long after its grant shows that the event loop has too much to do."""


class Lease:
    """Bytes that somebody holds. Give them back once; giving them back again changes nothing."""

    __slots__ = ("_budget", "_lent", "_line", "size")

    def __init__(self, budget: ByteBudget, size: int, line: Hashable) -> None:
        self._budget: ByteBudget | None = budget
        self._line = line
        self._lent = False
        self.size = size

    def lend(self) -> None:
        """Let others have the room while this holder waits for something that does not come."""
        if self._budget is not None and not self._lent:
            self._lent = self._budget.lend(self.size, self._line)

    def lend_after(self, seconds: float) -> None:
        """Lends the room in so many seconds, unless it is kept or given back before."""
        if self._budget is not None:
            self._budget.lender.watch(self, seconds)

    def keep(self) -> None:
        """Takes back `lend_after`: what was waited for has come."""
        if self._budget is not None:
            self._budget.lender.due.pop(self, None)

    def give(self) -> None:
        budget, self._budget = self._budget, None
        if budget is not None:
            budget.lender.due.pop(self, None)
            budget.give(self.size, self._line, lent=self._lent)


class _Lender:
    """Lends the leases whose time is over. One timer serves them all, since nearly all are given back before."""

    def __init__(self) -> None:
        self.due: dict[Lease, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._looks_at = math.inf

    def watch(self, lease: Lease, seconds: float) -> None:
        self.due[lease] = due = asyncio.get_running_loop().time() + seconds
        if due < self._looks_at:
            self._look_at(due)

    def _look_at(self, when: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._looks_at = asyncio.get_running_loop().call_at(when, self._look), when

    def _look(self) -> None:
        now = max(self._looks_at, asyncio.get_running_loop().time())
        self._timer, self._looks_at = None, math.inf
        for lease in [lease for lease, due in self.due.items() if due <= now]:
            del self.due[lease]
            lease.lend()
        if self.due:
            self._look_at(min(self.due.values()))


class _Holding:
    """What `ByteBudget.holding` returns. A context manager made of a generator costs as much as the lease."""

    __slots__ = ("_lease", "_terms")

    def __init__(self, terms: tuple[ByteBudget, int, float, Hashable, float | None]) -> None:
        self._terms = terms

    async def __aenter__(self) -> None:
        budget, size, deadline, line, lend_after = self._terms
        self._lease = await budget.take(size, deadline=deadline, line=line)
        if lend_after is not None:
            self._lease.lend_after(lend_after)

    async def __aexit__(self, *_raised: object) -> None:
        self._lease.give()


class _Waiter:
    __slots__ = ("size", "turn")

    def __init__(self, size: int, turn: asyncio.Future[float]) -> None:
        self.size, self.turn = size, turn


class ByteBudget:
    """Owned by one event loop. A request larger than `limit` is let through alone. Errors call it `name`.

    With `limit_min`, the limit falls towards that while the loop is late. More work at once would then finish no
    sooner, and only make each turn of the loop longer, until consensus times out.
    """

    def __init__(
        self,
        clock: Clock,
        limit: int,
        *,
        name: str = "bytes under way",
        of_one_max: int | None = None,
        waiting_max: int = WAITING_MAX,
        limit_min: int | None = None,
    ) -> None:
        self._clock, self._limit, self._waiting_max, self._name = clock, limit, waiting_max, name
        self._window, self._window_min = limit, limit if limit_min is None else limit_min
        self._of_one_max = limit if of_one_max is None else of_one_max
        self._used = self._lent = self._peak = self._waiting = 0
        self._held: dict[Hashable, int] = {}
        self._lines: dict[Hashable, deque[_Waiter]] = {}
        """Who waits, by line; the line whose turn is next comes first."""
        self.lender = _Lender()

    @property
    def used(self) -> int:
        """Bytes held, without those that were lent."""
        return self._used

    @property
    def lent(self) -> int:
        return self._lent

    @property
    def peak(self) -> int:
        """The most that was held and lent at a time."""
        return self._peak

    @property
    def waiting(self) -> int:
        """How many wait."""
        return self._waiting

    @property
    def limit(self) -> int:
        return self._limit

    @property
    def free(self) -> int:
        """Bytes that the next one may have without waiting; 0 while others wait."""
        return 0 if self._waiting else max(0, self._window - self._used)

    def set_limit(self, limit: int) -> None:
        """Replaces all limits with this one. Call it before the budget is used."""
        self._limit = self._window = self._window_min = self._of_one_max = limit

    def soon(self, seconds: float) -> float:
        """A deadline that many seconds from now."""
        return self._clock.monotonic() + seconds

    def take_now(self, size: int, *, line: Hashable = None) -> Lease | None:
        """Room for `size` bytes if nobody has to be waited for."""
        if self._waiting or not self._fits(size, line):
            return None
        self._grant(size, line)
        return Lease(self, size, line)

    async def take(self, size: int, *, deadline: float, line: Hashable = None) -> Lease:
        """Room for `size` bytes, when the line's turn has come. Raises Busy: not by then, or too many wait already."""
        if self._waiting or not self._fits(size, line):
            await self._wait(size, deadline, line)
        else:
            self._grant(size, line)
        return Lease(self, size, line)

    def holding(
        self, size: int, *, deadline: float, line: Hashable = None, lend_after: float | None = None
    ) -> AbstractAsyncContextManager[None, None]:
        """Takes bytes as `take` does and gives them back at the end; they are lent after so many seconds inside."""
        return _Holding((self, size, deadline, line, lend_after))

    def lend(self, size: int, line: Hashable) -> bool:
        """Counts the bytes of a Lease as lent from now on, and returns whether it did."""
        if self._lent + size > self._limit:
            return False
        self._lent += size
        self._release(size, line)
        return True

    def give(self, size: int, line: Hashable, *, lent: bool) -> None:
        """Takes back the bytes of a Lease."""
        if lent:
            self._lent -= size
        else:
            self._release(size, line)

    async def _wait(self, size: int, deadline: float, line: Hashable) -> None:
        if self._waiting >= self._waiting_max:
            raise Busy("budget.queue_full", f"{self._name}: the queue is full, {self._waiting} requests are waiting")
        turn: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        waiter = _Waiter(size, turn)
        self._lines.setdefault(line, deque()).append(waiter)
        self._waiting += 1
        self._admit()
        if turn.done():
            return
        try:
            async with asyncio.timeout(max(0.0, deadline - self._clock.monotonic())):
                granted_at = await turn
        except BaseException as error:
            if turn.done() and not turn.cancelled():
                self._release(size, line)  # its turn came as it gave up
            else:
                self._forget(waiter, line)
            if isinstance(error, TimeoutError):
                raise Busy("budget.no_turn", f"{self._name}: timed out in the queue", hint="retry later") from error
            raise
        self._adapt(self._clock.monotonic() - granted_at)

    def _adapt(self, late_seconds: float) -> None:
        if late_seconds >= LATE_SECONDS:
            self._window = max(self._window_min, self._window // 2)
        elif self._window < self._limit:
            self._window = min(self._limit, self._window + max(1, self._limit // 32))
            self._admit()

    def _forget(self, waiter: _Waiter, line: Hashable) -> None:
        if waiter in self._lines.get(line, ()):
            self._drop(waiter, line)
        self._admit()

    def _drop(self, waiter: _Waiter, line: Hashable) -> None:
        queue = self._lines[line]
        queue.remove(waiter)
        if not queue:
            del self._lines[line]
        self._waiting -= 1

    def _fits(self, size: int, line: Hashable) -> bool:
        return (not self._used or self._used + size <= self._window) and self._may_have(size, line)

    def _may_have(self, size: int, line: Hashable) -> bool:
        """Whether the line does not have its share yet."""
        held = self._held.get(line, 0)
        return not held or held + size <= self._of_one_max

    def _grant(self, size: int, line: Hashable) -> None:
        self._used += size
        self._held[line] = self._held.get(line, 0) + size
        self._peak = max(self._peak, self._used + self._lent)

    def _release(self, size: int, line: Hashable) -> None:
        self._used -= size
        left = self._held[line] - size
        if left > 0:
            self._held[line] = left
        else:
            del self._held[line]
        if self._waiting:
            self._admit()

    def _admit(self) -> None:
        """Grant what fits, line after line. A line that has its share is passed over; any other is waited for."""
        while (following := self._next_line()) is not None:
            line, queue = following
            if queue[0].turn.cancelled():
                self._drop(queue[0], line)  # it gave up and has not run since
                continue
            if not self._fits(queue[0].size, line):
                return
            waiter = queue.popleft()
            self._waiting -= 1
            del self._lines[line]
            if queue:
                self._lines[line] = queue
            self._grant(waiter.size, line)
            waiter.turn.set_result(self._clock.monotonic())

    def _next_line(self) -> tuple[Hashable, deque[_Waiter]] | None:
        return next((each for each in self._lines.items() if self._may_have(each[1][0].size, each[0])), None)
