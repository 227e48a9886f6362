"""Limits the bytes in flight with a fair-queuing semaphore. Callers wait for capacity until their deadline.

Failing at once would make a busy device look broken, which would divert writes and degrade reads.

Each request or device waits in its own FIFO queue, called a `line`. The queues are served round robin. So the head of a
queue waits for at most one grant to each other queue.

Invariants:
* At most `limit` bytes are reserved. A single larger reservation is granted only when it is alone.
* No queue holds more than `of_one_max` bytes, except with a single larger reservation.
* A waiter that times out or is canceled leaves nothing behind.
* A stalled holder may let others use its reserved bytes (lend them), so that a hung device does not block others. Lent
  bytes are counted separately, up to another `limit`.

Source: round robin between queues, as in Nagle, "On Packet Switches with Infinite Storage" (RFC 970).
"""

import asyncio
import math
from collections import deque
from collections.abc import Hashable
from contextlib import AbstractAsyncContextManager

from dwd.base.clock import Clock
from dwd.base.errors import Busy

WAITING_MAX = 4_096
LEND_SECONDS = 2.0
"""How long a holder may stall before others may use the bytes that it reserved."""
LATE_SECONDS = 0.02
"""The event loop counts as overloaded if a waiter takes this long to resume after its bytes are granted."""


class Lease:
    """A reservation of bytes. `release` returns them to the budget, and is idempotent."""

    __slots__ = ("_budget", "_lent", "_line", "size")

    def __init__(self, budget: ByteBudget, size: int, line: Hashable) -> None:
        self._budget: ByteBudget | None = budget
        self._line = line
        self._lent = False
        self.size = size

    def lend_to_others(self) -> None:
        """Lets others use the reserved bytes while this holder is stalled."""
        if self._budget is not None and not self._lent:
            self._lent = self._budget.lend(self.size, self._line)

    def lend_after(self, seconds: float) -> None:
        """Schedules `lend_to_others`, unless `cancel_lending` or `release` is called first."""
        if self._budget is not None:
            self._budget.lender.watch(self, seconds)

    def cancel_lending(self) -> None:
        """Cancels a pending `lend_after`."""
        if self._budget is not None:
            self._budget.lender.due.pop(self, None)

    def shrink(self, size: int) -> None:
        """Keeps `size` bytes, but at least one, and returns the rest to the budget."""
        if self._budget is not None and (excess := self.size - max(1, size)) > 0:
            self.size -= excess
            self._budget.release(excess, self._line, lent=self._lent)

    def release(self) -> None:
        budget, self._budget = self._budget, None
        if budget is not None:
            budget.lender.due.pop(self, None)
            budget.release(self.size, self._line, lent=self._lent)


class _Lender:
    """Makes the bytes of stalled leases available to others.

    One timer serves all leases, because nearly all are released in time.
    """

    def __init__(self) -> None:
        self.due: dict[Lease, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._fires_at = math.inf

    def watch(self, lease: Lease, seconds: float) -> None:
        self.due[lease] = due = asyncio.get_running_loop().time() + seconds
        if due < self._fires_at:
            self._schedule(due)

    def _schedule(self, when: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._fires_at = asyncio.get_running_loop().call_at(when, self._lend_due_leases), when

    def _lend_due_leases(self) -> None:
        now = max(self._fires_at, asyncio.get_running_loop().time())
        self._timer, self._fires_at = None, math.inf
        for lease in [lease for lease, due in self.due.items() if due <= now]:
            del self.due[lease]
            lease.lend_to_others()
        if self.due:
            self._schedule(min(self.due.values()))


class _Holding:
    """The context manager of `ByteBudget.hold`. A generator-based one would double the CPU cost of a lease."""

    __slots__ = ("_arguments", "_lease")

    def __init__(self, terms: tuple[ByteBudget, int, float, Hashable, float | None]) -> None:
        self._arguments = terms

    async def __aenter__(self) -> None:
        budget, size, deadline, line, lend_after = self._arguments
        self._lease = await budget.take(size, deadline=deadline, line=line)
        if lend_after is not None:
            self._lease.lend_after(lend_after)

    async def __aexit__(self, *_raised: object) -> None:
        self._lease.release()


class _Waiter:
    __slots__ = ("size", "turn")

    def __init__(self, size: int, turn: asyncio.Future[float]) -> None:
        self.size, self.turn = size, turn


class ByteBudget:
    """A byte semaphore for one event loop. A request above `limit` is admitted alone. `name` appears in errors.

    With `limit_min`, the limit shrinks toward that value while the event loop is overloaded. Admitting more work would
    only lengthen each loop iteration, until Raft, which shares the loop, times out.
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
        """The waiters of each queue, with the queues in round-robin order."""
        self.lender = _Lender()

    @property
    def used(self) -> int:
        """The reserved bytes, excluding those that stalled holders have lent to others."""
        return self._used

    @property
    def lent(self) -> int:
        return self._lent

    @property
    def peak(self) -> int:
        """The highest total of held and lent bytes so far."""
        return self._peak

    @property
    def waiter_count(self) -> int:
        return self._waiting

    @property
    def limit(self) -> int:
        return self._limit

    @property
    def free(self) -> int:
        """The bytes available without waiting, or 0 if there are waiters."""
        return 0 if self._waiting else max(0, self._window - self._used)

    def set_limit(self, limit: int) -> None:
        """Sets the total, minimum and per-queue limits to `limit` bytes. Call it before the budget is used."""
        self._limit = self._window = self._window_min = self._of_one_max = limit

    def deadline_after(self, seconds: float) -> float:
        """Returns the deadline that is `seconds` from now."""
        return self._clock.monotonic() + seconds

    def try_take(self, size: int, *, line: Hashable = None) -> Lease | None:
        """Reserves `size` bytes without waiting, or returns None."""
        if self._waiting or not self._fits(size, line):
            return None
        self._grant(size, line)
        return Lease(self, size, line)

    async def take(self, size: int, *, deadline: float, line: Hashable = None) -> Lease:
        """Waits for and reserves `size` bytes. Raises Busy at the deadline, or if the queue is full."""
        if self._waiting or not self._fits(size, line):
            await self._wait(size, deadline, line)
        else:
            self._grant(size, line)
        return Lease(self, size, line)

    def hold(
        self, size: int, *, deadline: float, line: Hashable = None, lend_after: float | None = None
    ) -> AbstractAsyncContextManager[None, None]:
        """Reserves bytes for the duration of the context. After `lend_after` seconds, others may use them too."""
        return _Holding((self, size, deadline, line, lend_after))

    def lend(self, size: int, line: Hashable) -> bool:
        """Marks a lease's bytes as lent, so that others can use them. Returns False if too much is already lent."""
        if self._lent + size > self._limit:
            return False
        self._lent += size
        self._release(size, line)
        return True

    def release(self, size: int, line: Hashable, *, lent: bool) -> None:
        """Returns a lease's bytes to the budget."""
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
        self._admit_waiters()
        if turn.done():
            return
        try:
            async with asyncio.timeout(max(0.0, deadline - self._clock.monotonic())):
                granted_at = await turn
        except BaseException as error:
            if turn.done() and not turn.cancelled():
                self._release(size, line)  # the grant raced with the timeout or cancellation
            else:
                self._cancel_waiter(waiter, line)
            if isinstance(error, TimeoutError):
                raise Busy("budget.no_turn", f"{self._name}: timed out in the queue", hint="retry later") from error
            raise
        self._adapt_limit(self._clock.monotonic() - granted_at)

    def _adapt_limit(self, late_seconds: float) -> None:
        if late_seconds >= LATE_SECONDS:
            self._window = max(self._window_min, self._window // 2)
        elif self._window < self._limit:
            self._window = min(self._limit, self._window + max(1, self._limit // 32))
            self._admit_waiters()

    def _cancel_waiter(self, waiter: _Waiter, line: Hashable) -> None:
        if waiter in self._lines.get(line, ()):
            self._remove_waiter(waiter, line)
        self._admit_waiters()

    def _remove_waiter(self, waiter: _Waiter, line: Hashable) -> None:
        queue = self._lines[line]
        queue.remove(waiter)
        if not queue:
            del self._lines[line]
        self._waiting -= 1

    def _fits(self, size: int, line: Hashable) -> bool:
        return (not self._used or self._used + size <= self._window) and self._is_within_share(size, line)

    def _is_within_share(self, size: int, line: Hashable) -> bool:
        """Returns whether the queue `line` may reserve `size` more bytes under the per-queue limit."""
        held = self._held.get(line, 0)
        return not held or held + size <= self._of_one_max

    def _grant(self, size: int, line: Hashable) -> None:
        self._used += size
        self._held[line] = self._held.get(line, 0) + size
        self._peak = max(self._peak, self._used + self._lent)

    def _release(self, size: int, line: Hashable) -> None:
        self._used -= size
        remaining = self._held[line] - size
        if remaining > 0:
            self._held[line] = remaining
        else:
            del self._held[line]
        if self._waiting:
            self._admit_waiters()

    def _admit_waiters(self) -> None:
        """Grants requests round robin until one does not fit. Queues at the per-queue limit are skipped."""
        while (entry := self._find_next_queue()) is not None:
            line, queue = entry
            if queue[0].turn.cancelled():
                self._remove_waiter(queue[0], line)  # the waiter was canceled but has not run since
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

    def _find_next_queue(self) -> tuple[Hashable, deque[_Waiter]] | None:
        return next((item for item in self._lines.items() if self._is_within_share(item[1][0].size, item[0])), None)
