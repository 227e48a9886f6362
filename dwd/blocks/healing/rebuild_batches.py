"""Merges the rebuild requests that wait at one node or device into batches, in the order of their block IDs.

The blocks of all shards lie interleaved in the same volumes. Serving the lowest IDs first makes the shards' leaders
advance together, so that one batch reads neighbors whichever shards they belong to.

Invariants:
* The blocks of a request begin in its own order, so those that have begun are always its first ones.
* A request whose time to begin has passed goes first for one batch, so no leader starves.
"""

import asyncio
import heapq
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unavailable
from dwd.base.ids import DeviceId
from dwd.blocks.healing.rebuild_messages import BlockOrder, RebuiltBlock
from dwd.blocks.placement.core.layout import Layout
from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.tasks import Tasks

SLOW_SECONDS = 8.0
"""The duration of a batch above which batches are halved, so that a slow pace does not time out their requests."""


@dataclass(slots=True, kw_only=True, eq=False)
class Request:
    """A rebuild request that is being served. Reads and writes end by `write_by`, and reading back by `deadline`."""

    layout: Layout
    waiting: deque[BlockOrder]
    write_by: float
    deadline: float
    reports: list[RebuiltBlock] = field(default_factory=list)
    """The results of the blocks that have begun."""
    full: dict[DeviceId, bytes] = field(default_factory=dict)
    """The encoded NoSpace error of each full device. A block whose targets are all full is not read."""
    running: int = 0
    is_late: bool = False
    error: BaseException | None = None
    settled: asyncio.Event = field(default_factory=asyncio.Event)

    def settle_if_done(self) -> None:
        if not (self.waiting or self.running):
            self.settled.set()


@dataclass(slots=True, eq=False)
class Job:
    """One block of a batch."""

    request: Request
    block: BlockOrder
    report: RebuiltBlock


class Batcher:
    """Starts batches as `window` allows. A batch waits until half of it is free, because large batches save seeks.

    `charge` returns the bytes that a block takes from the window. `run` rebuilds a batch, and calls its second argument
    once the batch no longer needs the window.
    """

    def __init__(
        self,
        *,
        window: ByteBudget,
        charge: Callable[[BlockOrder], int],
        run: Callable[[Sequence[Job], Callable[[], None]], Awaitable[None]],
        tasks: Tasks,
        clock: Clock,
    ) -> None:
        self.window, self._charge, self._run, self._tasks, self._clock = window, charge, run, tasks, clock
        self._requests: list[Request] = []
        self._halvings = 0

    async def serve(self, request: Request, begin_seconds: float) -> None:
        """Returns when the blocks that began within `begin_seconds` are done. If none did, it waits for one batch."""
        self._requests.append(request)
        try:
            self._start_batches()
            request.settle_if_done()
            await _wait(request.settled, begin_seconds)
            request.is_late = True
            if not request.reports:
                await _wait(request.settled, request.write_by - self._clock.monotonic())
        finally:
            self._requests.remove(request)
            request.waiting.clear()
        request.settle_if_done()
        _ = await request.settled.wait()
        if request.error is not None:
            raise request.error

    def _start_batches(self) -> None:
        window = self.window
        while heads := [_rank(request, number) for number, request in enumerate(self._requests) if request.waiting]:
            heapq.heapify(heads)
            limit, first = window.limit >> self._halvings, self._charge(self._requests[heads[0][2]].waiting[0])
            if window.used and (2 * window.used > limit or window.used + first > limit):
                return
            jobs, size = self._take_jobs(heads, max(first, limit - window.used))
            lease = _take(window, size)
            try:
                task = self._tasks.spawn(self._run_batch(jobs, lease), name="rebuild")
            except DwError as error:
                _finish(jobs, error)
                lease.release()
            else:
                task.add_done_callback(partial(self._on_batch_done, jobs, lease))

    def _take_jobs(self, heads: list[tuple[bool, bytes, int]], size_max: int) -> tuple[list[Job], int]:
        jobs, size = list[Job](), 0
        while heads and size + self._charge((request := self._requests[heads[0][2]]).waiting[0]) <= size_max:
            number, block = heapq.heappop(heads)[2], request.waiting.popleft()
            request.reports.append(RebuiltBlock(unread=block.unread))
            request.running += 1
            jobs.append(Job(request, block, request.reports[-1]))
            size += self._charge(block)
            if request.waiting:
                heapq.heappush(heads, _rank(request, number))
        for request in self._requests:
            if request.is_late and request.reports:
                request.waiting.clear()
        return jobs, size

    async def _run_batch(self, jobs: Sequence[Job], lease: Lease) -> BaseException | None:
        began = self._clock.monotonic()

        def release() -> None:
            seconds = self._clock.monotonic() - began
            if seconds > SLOW_SECONDS and len(jobs) > 1:
                self._halvings += 1
            elif seconds < SLOW_SECONDS / 4:
                self._halvings = max(0, self._halvings - 1)
            lease.release()
            self._start_batches()

        try:
            await self._run(jobs, release)
        except Exception as error:  # noqa: BLE001 - the requests get it
            return error
        return None

    def _on_batch_done(self, jobs: Sequence[Job], lease: Lease, task: asyncio.Task[BaseException | None]) -> None:
        lease.release()
        _finish(
            jobs, Unavailable("runtime.tasks_closed", "the rebuild was stopped") if task.cancelled() else task.result()
        )
        self._start_batches()


def _rank(request: Request, number: int) -> tuple[bool, bytes, int]:
    return not request.is_late, request.waiting[0].owned.stored.block, number


def _take(window: ByteBudget, size: int) -> Lease:
    lease = window.try_take(size)
    if lease is None:
        raise InvariantViolation("a batch does not fit the window that was free")
    return lease


def _finish(jobs: Sequence[Job], error: BaseException | None) -> None:
    for job in jobs:
        job.request.running -= 1
        if error is not None:
            job.request.error = error
            job.request.waiting.clear()
        job.request.settle_if_done()


async def _wait(event: asyncio.Event, seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(max(0.0, seconds)):
            _ = await event.wait()
