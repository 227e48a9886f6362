"""Read rounds between gateway workers and their daemon, over real sockets in one process."""

import asyncio
import math
import socket
from collections.abc import AsyncIterator

import pytest

from dwd.base.errors import DwError, NotLeader, Unavailable
from dwd.base.ids import GroupId
from dwd.net.rpc.exchange.socket_carrier import SocketCarrier
from dwd.node.gateway_workers.daemon.read_rounds import RoundServer
from dwd.node.gateway_workers.messages import ROUND
from dwd.node.gateway_workers.worker import read_rounds
from dwd.node.gateway_workers.worker.read_rounds import RoundClient
from dwd.node.processes.calls import IpcCall, log_if_bug
from dwd.runtime.clock import SystemClock
from dwd.runtime.tasks import Tasks

SHARD, HEALTHY_SHARD, NEVER = GroupId(16), GroupId(17), math.inf


class Daemon:
    """The test answers the rounds of SHARD. Those of HEALTHY_SHARD end at once."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks, self._server = tasks, RoundServer(self._run_round, SystemClock(), tasks)
        self.rounds = asyncio.Queue[asyncio.Future[int]]()
        self.sockets: list[SocketCarrier] = []
        self.databases: dict[GroupId, int] = {}

    async def _run_round(self, call: IpcCall) -> bytes:
        if call.subject == HEALTHY_SHARD:
            return ROUND.pack(0, 1)
        self.rounds.put_nowait(index := asyncio.Future[int]())
        return ROUND.pack(await index, 7)

    async def start_worker(self) -> RoundClient:
        near, far = [await SocketCarrier.from_socket(end) for end in socket.socketpair()]
        self.sockets += [near, far]
        self._tasks.spawn(self._server.serve(far), name="reads")
        return RoundClient(near, self.databases.__setitem__, SystemClock(), self._tasks)

    async def answer(self, index: int) -> None:
        (await self.rounds.get()).set_result(index)


@pytest.fixture
async def daemon() -> AsyncIterator[Daemon]:
    async with Tasks("rounds", log_if_bug) as tasks:
        yield (daemon := Daemon(tasks))
    for carrier in daemon.sockets:
        carrier.cut()


async def wait_until_heard(*workers: RoundClient) -> None:
    await asyncio.gather(*(worker.request_index(HEALTHY_SHARD, NEVER) for worker in workers))


async def test_read_never_joins_a_round_that_has_left(daemon: Daemon) -> None:
    worker = await daemon.start_worker()
    early = [worker.request_index(SHARD, NEVER) for _ in range(2)]
    first_round = await daemon.rounds.get()
    late = worker.request_index(SHARD, NEVER)
    first_round.set_result(1)
    assert (await asyncio.gather(*early), late.done()) == ([1, 1], False)
    await daemon.answer(2)
    assert (await late, daemon.databases) == (2, {SHARD: 7})


async def test_late_workers_share_the_next_round_when_the_first_worker_has_died(daemon: Daemon) -> None:
    first, *others = [await daemon.start_worker() for _ in range(17)]
    first.request_index(SHARD, NEVER)
    first_round = await daemon.rounds.get()
    daemon.sockets[0].cut()
    cancelled, *reads = [worker.request_index(SHARD, NEVER) for worker in others for _ in range(10)]
    await wait_until_heard(*others)
    cancelled.cancel()
    first_round.set_result(1)
    await daemon.answer(2)
    assert (set(await asyncio.gather(*reads)), daemon.rounds.qsize()) == ({2}, 0)


@pytest.mark.parametrize("error", [NotLeader("raft.not_leader", "no leader", leader_node=3), KeyError()])
async def test_all_waiting_reads_fail_and_later_ones_work_when_a_round_fails(daemon: Daemon, error: Exception) -> None:
    workers = [await daemon.start_worker() for _ in range(2)]
    reads = [workers[0].request_index(SHARD, NEVER)]
    failing = await daemon.rounds.get()
    reads += [worker.request_index(SHARD, NEVER) for worker in workers]
    await wait_until_heard(*workers)
    failing.set_exception(error)
    failures = await asyncio.gather(*reads, return_exceptions=True)
    assert set(map(type, failures)) == {NotLeader if isinstance(error, NotLeader) else DwError}
    assert await asyncio.gather(workers[0].request_index(SHARD, NEVER), daemon.answer(5)) == [5, None]


async def test_late_answer_serves_nobody_when_its_reads_gave_up(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(read_rounds, "SWEEP_SECONDS", 0.001)
    worker = await daemon.start_worker()
    with pytest.raises(Unavailable):
        await worker.request_index(SHARD, -math.inf)
    stalled = await daemon.rounds.get()
    read = worker.request_index(SHARD, NEVER)
    stalled.set_result(1)
    await daemon.answer(2)
    assert await read == 2


async def test_crowd_shares_a_round_and_the_next_read_waits_for_no_timer(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    worker = await daemon.start_worker()
    crowd = [worker.request_index(SHARD, NEVER) for _ in range(200)]
    await daemon.answer(1)
    assert set(await asyncio.gather(*crowd)) == {1}
    delays: list[float] = []
    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "call_later", lambda seconds, *_: delays.append(seconds))
        read = worker.request_index(SHARD, NEVER)
    assert set(delays) <= {read_rounds.SWEEP_SECONDS}
    await daemon.answer(2)
    assert await read == 2


async def test_rounds_that_end_together_share_a_message_and_keep_their_own_results(daemon: Daemon) -> None:
    worker, messages = await daemon.start_worker(), []
    write = daemon.sockets[1].write
    daemon.sockets[1].write = lambda message: messages.append(message) or write(message)
    reads = {}
    for shard in range(20, 26):
        reads[shard] = worker.request_index(GroupId(shard), NEVER), await daemon.rounds.get()
    slow_read, slow_round = reads.pop(25)
    failed_read, failed_round = reads.pop(21)
    failed_round.set_exception(NotLeader("raft.not_leader", "no leader"))
    for shard, (_, index) in reads.items():
        index.set_result(shard)
    assert {shard: await read for shard, (read, _) in reads.items()} == {20: 20, 22: 22, 23: 23, 24: 24}
    assert (type(failed_read.exception()), slow_read.done(), len(messages)) == (NotLeader, False, 2)
    slow_round.set_result(25)
    assert await slow_read == 25
