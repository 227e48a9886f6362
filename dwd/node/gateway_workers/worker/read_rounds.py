"""Batches a worker's reads of shards, so that the daemon sees rounds and no single reads.

As in a group commit, a batch leaves once it holds half of the reads that were recently concurrent. The worker serves
the other half meanwhile. So one or two clients never wait. Waiting saves only CPU time, so a batch also leaves when
reads stop arriving and a core is free.

Invariants:
* a read gets only the answer to a request that was sent after the read had begun;
* each shard has at most one request under way, so an answer needs no number;
* clocks only decide when to ask and when to give up, never what a read may see.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TypeAlias

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import GroupId, LogIndex
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.messages import ROUND, ROUND_HEAD, ROUND_REQUEST
from dwd.node.processes.calls import GRACE_SECONDS
from dwd.runtime.processes import are_all_cores_busy
from dwd.runtime.tasks import Tasks

WAIT_SECONDS_PER_READ = 0.001
"""About what serving a read takes. A batch waits for others no longer than serving all of them would take."""
WAIT_SECONDS_MAX = 0.1
CHECK_SECONDS, BUSY_CHECK_SECONDS = 0.001, 0.01
"""How often a batch checks whether waiting still pays, with a free core and without."""
CONCURRENCY_DECAY = 0.9
"""Each batch keeps this share of the highest recent concurrency."""
SWEEP_SECONDS = 0.25

_Reads: TypeAlias = list[tuple[float, asyncio.Future[LogIndex]]]
"""Each with its deadline."""


class RoundClient:
    """Calls `on_round` with a shard and its live database before the reads go on. `over` ends with the connection."""

    def __init__(
        self, daemon: SocketCarrier, on_round: Callable[[GroupId, int], None], clock: Clock, tasks: Tasks
    ) -> None:
        self._daemon, self._on_round, self._clock = daemon, on_round, clock
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[GroupId, _Reads] = {}
        self._asked: dict[GroupId, _Reads] = {}
        self._batch_reads = self._sent_reads = 0
        """The reads that the next request would carry, and those that the last one did."""
        self._concurrency = 0.0
        self._due = asyncio.Event()
        self._batch_timer: asyncio.TimerHandle | None = None
        self._sweep_timer: asyncio.TimerHandle | None = None
        self._has_sent = False
        _ = tasks.spawn(self._send(), name="round requests")
        self.over = tasks.spawn(self._receive(), name="round answers")

    def join(self, group: GroupId, deadline: float) -> asyncio.Future[LogIndex]:
        """Returns the future index to read at. It fails as `Host.read_index` does."""
        future: asyncio.Future[LogIndex] = self._loop.create_future()
        self._waiting.setdefault(group, []).append((deadline, future))
        if group not in self._asked:
            self._grow_batch(1)
        if self._sweep_timer is None:
            self._sweep_timer = self._loop.call_later(SWEEP_SECONDS, self._sweep)
        return future

    def _grow_batch(self, reads: int) -> None:
        self._batch_reads += reads
        if self._batch_reads >= self._concurrency // 2:
            self._due.set()
        elif self._batch_timer is None:
            until = self._clock.monotonic() + min(self._concurrency * WAIT_SECONDS_PER_READ, WAIT_SECONDS_MAX)
            self._batch_timer = self._loop.call_later(CHECK_SECONDS, self._check_batch, self._batch_reads, until)

    def _check_batch(self, reads_before: int, until: float) -> None:
        seconds_left, is_busy = until - self._clock.monotonic(), are_all_cores_busy()
        if seconds_left >= CHECK_SECONDS and (is_busy or self._batch_reads > reads_before):
            seconds = min(seconds_left, BUSY_CHECK_SECONDS if is_busy else CHECK_SECONDS)
            self._batch_timer = self._loop.call_later(seconds, self._check_batch, self._batch_reads, until)
        else:
            self._concurrency = min(self._concurrency, 2 * (self._batch_reads + self._sent_reads) - 1)
            self._due.set()

    async def _send(self) -> None:
        while True:
            _ = await self._due.wait()
            self._due.clear()
            if self._batch_timer is not None:
                self._batch_timer.cancel()
            groups = self._waiting.keys() - self._asked.keys()
            self._asked.update({group: self._waiting.pop(group) for group in groups})
            self._sent_reads, self._batch_reads, self._batch_timer = self._batch_reads, 0, None
            self._concurrency, self._has_sent = self._concurrency * CONCURRENCY_DECAY, True
            await self._daemon.write(b"".join(map(ROUND_REQUEST.pack, groups)))

    async def _receive(self) -> None:
        while (answer := await self._daemon.read()) is not None:
            group, has_failed = ROUND_HEAD.unpack_from(answer)
            reads = self._asked.pop(group)
            try:
                if has_failed:
                    raise wire.decode(bytes(answer[ROUND_HEAD.size :]))
                index, live = ROUND.unpack_from(answer, ROUND_HEAD.size)
                self._on_round(group, live)
            except DwError as error:  # the later reads try another replica now, not after a second timeout
                _fail(reads + self._waiting.pop(group, []), error)
                continue
            for _, future in reads:
                if not future.done():
                    future.set_result(index)
            later_reads = len(self._waiting.get(group, ()))
            self._concurrency = max(self._concurrency, self._sent_reads + self._batch_reads + later_reads)
            if later_reads:
                self._grow_batch(later_reads)

    def _sweep(self) -> None:
        """Fails the reads that a stalled daemon has left waiting, and forgets clients that are gone."""
        now = self._clock.monotonic()
        error = Unavailable("gateway.no_answer", "the daemon did not confirm a read in time", hint="try another node")
        batches = (*self._waiting.values(), *self._asked.values())
        for reads in batches:
            _fail([(deadline, future) for deadline, future in reads if deadline + GRACE_SECONDS <= now], error)
            reads[:] = [(deadline, future) for deadline, future in reads if not future.done()]
        if self._has_sent or any(batches):
            self._has_sent, self._sweep_timer = False, self._loop.call_later(SWEEP_SECONDS, self._sweep)
        else:
            self._concurrency, self._sweep_timer = 0.0, None


def _fail(reads: _Reads, error: DwError) -> None:
    for _, future in reads:
        if not future.done():
            future.set_exception(error)
