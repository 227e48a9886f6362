"""Batches a worker's shard reads, so that the daemon handles one ReadIndex request per batch.

Reads that arrive while a shard's request is in flight share the next request. No read waits for a timer.

Invariants:
* A read uses only the answer to a request that was sent after the read began. This keeps reads linearizable.
* Each shard has at most one request in flight, so replies need no request id.
* Clocks only decide when a read times out. They never affect which data a read may see.
"""

import asyncio
from collections.abc import Callable

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import GroupId, LogIndex
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.messages import ROUND, ROUND_HEAD, ROUND_REQUEST
from dwd.node.processes.calls import GRACE_SECONDS
from dwd.runtime.tasks import Tasks

SWEEP_SECONDS = 0.25

type _Reads = list[tuple[float, asyncio.Future[LogIndex]]]
"""Waiting reads, each with its deadline."""


class RoundClient:
    """Requests ReadIndex rounds from the daemon. `over` completes when the connection ends.

    After a round, and before its reads resume, it calls `on_round`. The arguments are the shard and the generation
    number of the shard's current database.
    """

    def __init__(
        self, daemon: SocketCarrier, on_round: Callable[[GroupId, int], None], clock: Clock, tasks: Tasks
    ) -> None:
        self._daemon, self._on_round, self._clock = daemon, on_round, clock
        self._loop = asyncio.get_running_loop()
        self._waiting: dict[GroupId, _Reads] = {}
        self._in_flight: dict[GroupId, _Reads] = {}
        self._due = asyncio.Event()
        self._sweep_timer: asyncio.TimerHandle | None = None
        _ = tasks.spawn(self._send(), name="round requests")
        self.over = tasks.spawn(self._receive(), name="round answers")

    def request_index(self, group: GroupId, deadline: float) -> asyncio.Future[LogIndex]:
        """Queues a read for the shard's next ReadIndex round, and returns a future for the log index to read at.

        The future fails with the errors of `Host.read_index`.
        """
        future: asyncio.Future[LogIndex] = self._loop.create_future()
        self._waiting.setdefault(group, []).append((deadline, future))
        if group not in self._in_flight:
            self._due.set()
        if self._sweep_timer is None:
            self._sweep_timer = self._loop.call_later(SWEEP_SECONDS, self._expire_reads)
        return future

    async def _send(self) -> None:
        while True:
            _ = await self._due.wait()
            self._due.clear()
            groups = self._waiting.keys() - self._in_flight.keys()
            self._in_flight.update({group: self._waiting.pop(group) for group in groups})
            await self._daemon.write(b"".join(map(ROUND_REQUEST.pack, groups)))

    async def _receive(self) -> None:
        while (message := await self._daemon.read()) is not None:
            group, has_failed = ROUND_HEAD.unpack_from(message)
            if has_failed:
                self._fail_round(group, wire.decode(bytes(message[ROUND_HEAD.size :])))
                continue
            for start in range(0, len(message), ROUND_HEAD.size + ROUND.size):
                group, _ = ROUND_HEAD.unpack_from(message, start)
                self._finish_round(group, *ROUND.unpack_from(message, start + ROUND_HEAD.size))

    def _finish_round(self, group: GroupId, index: LogIndex, live: int) -> None:
        try:
            self._on_round(group, live)
        except DwError as error:
            self._fail_round(group, error)
            return
        for _, future in self._in_flight.pop(group):
            if not future.done():
                future.set_result(index)
        if group in self._waiting:
            self._due.set()

    def _fail_round(self, group: GroupId, error: DwError) -> None:
        """Also fails the later reads, so that they try another replica now, and not after a second timeout."""
        _fail(self._in_flight.pop(group) + self._waiting.pop(group, []), error)

    def _expire_reads(self) -> None:
        """Fails the reads that a stalled daemon has left waiting past their deadline, and drops canceled reads."""
        now = self._clock.monotonic()
        error = Unavailable("gateway.no_answer", "the daemon did not confirm a read in time", hint="try another node")
        batches = (*self._waiting.values(), *self._in_flight.values())
        for reads in batches:
            _fail([(deadline, future) for deadline, future in reads if deadline + GRACE_SECONDS <= now], error)
            reads[:] = [(deadline, future) for deadline, future in reads if not future.done()]
        self._sweep_timer = self._loop.call_later(SWEEP_SECONDS, self._expire_reads) if any(batches) else None


def _fail(reads: _Reads, error: DwError) -> None:
    for _, future in reads:
        if not future.done():
            future.set_exception(error)
