"""Runs Raft ReadIndex rounds for gateway workers. One round of a shard answers all workers that wait for it.

Invariants:
* A worker gets only the index of a round that began after its request arrived. An earlier round could miss a write that
  was acknowledged before the read.
* A request may name several shards. Each shard gets one reply, and never waits for another shard's round. Replies that
  are ready together share a message, unless they are errors.
* A round continues if the worker that started it exits, because other workers may be waiting for it.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import GroupId
from dwd.meta.router import LOCAL_SECONDS
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.messages import ROUND_HEAD, ROUND_REQUEST
from dwd.node.processes.calls import IpcCall, log_if_bug
from dwd.runtime.tasks import Tasks


class RoundServer:
    """Serves the ReadIndex requests of all workers of a node. The callback `run_round` runs one round for a shard."""

    def __init__(self, run_round: Callable[[IpcCall], Awaitable[bytes]], clock: Clock, tasks: Tasks) -> None:
        self._run_round, self._clock, self._tasks = run_round, clock, tasks
        self._waiting: dict[GroupId, list[SocketCarrier]] = {}
        """For each shard with a round in progress, the workers that wait for the next round."""
        self._unsent: dict[SocketCarrier, list[bytes]] = {}

    async def serve(self, worker: SocketCarrier) -> None:
        """Serves one worker's ReadIndex requests until the worker exits."""
        try:
            while (request := await worker.read()) is not None:
                for (group,) in ROUND_REQUEST.iter_unpack(request):
                    if group not in self._waiting:
                        _ = self._tasks.spawn(self._run_rounds(group), name="read rounds")
                    self._waiting.setdefault(group, []).append(worker)
        finally:
            worker.cut()

    async def _run_rounds(self, group: GroupId) -> None:
        while workers := self._pop_waiting(group):
            try:
                result = await self._run_round(IpcCall(group, b"", self._clock.monotonic() + LOCAL_SECONDS))
            except Exception as error:  # noqa: BLE001 - without an answer, the workers would never ask again
                log_if_bug("read round", error)
                refusal = error if isinstance(error, DwError) else DwError("gateway.failed", "internal error")
                workers += self._pop_waiting(group)  # they try another replica now, not after a second timeout
                for worker in workers:
                    await _send(worker, ROUND_HEAD.pack(group, True) + wire.encode(refusal))
            else:
                await self._answer(workers, ROUND_HEAD.pack(group, False) + result)
        del self._waiting[group]

    async def _answer(self, workers: list[SocketCarrier], answer: bytes) -> None:
        for worker in workers:
            self._unsent.setdefault(worker, []).append(answer)
        if len(self._waiting) > 1:
            await asyncio.sleep(0)  # one frame of Raft messages often ends the rounds of many shards
        while self._unsent:
            worker, answers = self._unsent.popitem()
            await _send(worker, b"".join(answers))

    def _pop_waiting(self, group: GroupId) -> list[SocketCarrier]:
        workers, self._waiting[group] = self._waiting[group], []
        return workers


async def _send(worker: SocketCarrier, message: bytes) -> None:
    with suppress(Unavailable):  # the worker has exited
        await worker.write(message)
