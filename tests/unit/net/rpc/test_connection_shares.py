"""Bulk data leaves connections and calls to Raft and operators, on a real server with small limits."""

import asyncio
import gc
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any

import grpc
import pytest

from dwd.base.connection_shares import NO_ROOM, count_bulk_connections, count_needed_connections
from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import NodeId
from dwd.net.rpc import channels as channels_module
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.pool import StreamPool
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import ScatteringCodec
from dwd.runtime.clock import SystemClock
from tests.unit.net.rpc.conftest import SECONDS, Handlers, World

CLOCK = SystemClock()
SERVER, RELAY, LANE = NodeId(1), "/test.Service/Relay", "/test.Service/Lane"


async def echo(requests: Any, context: Any) -> None:
    async for message in requests:
        await context.write(message)


class Peers:
    """The processes of other nodes, each with its own connection to the server."""

    def __init__(self, world: World, handlers: Handlers) -> None:
        self.world, self.handlers, self.count = world, handlers, 2
        self.credential = world.node(2)
        self.processes: list[StreamPool[Any]] = []

    async def serve(self, **changes: Any) -> None:
        limits = Limits(connections_max=16, bulk_streams=frozenset({RELAY, LANE}), count_peers=lambda: self.count)
        methods = self.handlers.methods() | dict.fromkeys(
            ("Relay", "Lane"), grpc.stream_stream_rpc_method_handler(echo)
        )
        await self.world.serve(SERVER, methods, limits=replace(limits, **changes))

    def start(self, mode: BulkMode = BulkMode.OFF, *, only_data: bool = True) -> StreamPool[Any]:
        self.world.opened.append(channels := Channels(self.credential, self.world.members, only_data=only_data))
        self.processes.append(
            StreamPool(
                channels,
                BulkDialer(channels, mode),
                lambda connect, _: RpcClient(connect, ScatteringCodec(), CLOCK, unanswered=lambda _, why: why),
                lane=LANE,
                otherwise=RELAY,
            )
        )
        return self.processes[-1]

    async def ask(self, process: StreamPool[Any], number: int = 0) -> str:
        """Returns "" if the stream with this number works, or else the code of the refusal."""
        async with asyncio.timeout(SECONDS):
            while True:
                try:
                    stream = process.to(SERVER, 0, number)
                    await stream.ask((b"?",), size=1, deadline=CLOCK.monotonic() + SECONDS, tag=None)
                except DwError as error:
                    if error.code.startswith("rpc.too_many"):
                        return error.code
                    await asyncio.sleep(0.01)  # a write that overtakes the refusal hides it
                else:
                    return ""

    async def fill(self, processes: int, mode: BulkMode = BulkMode.OFF) -> list[str]:
        return [await self.ask(self.start(mode)) for _ in range(processes)]

    async def call_on_new_connection(self) -> bytes:
        call = self.world.channels(self.credential).to(SERVER).unary_unary("/test.Service/Echo")
        return await call(b"up", timeout=SECONDS, wait_for_ready=True)


@pytest.fixture
async def peers(world: World, handlers: Handlers, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Peers]:
    monkeypatch.setattr(channels_module, "REFUSED_SECONDS", 60)
    # Each refused process makes one full collection. Here they share an event loop, so freeze the heap as they do.
    gc.collect()
    gc.freeze()
    gc.disable()  # a refused connection must not wait for the collector
    yield (made := Peers(world, handlers))
    gc.enable()
    for process in made.processes:
        await process.close()


@pytest.mark.parametrize("mode", [BulkMode.OFF, BulkMode.CLEAR])
async def test_raft_and_operators_connect_when_more_processes_want_bulk_data_than_fit(
    peers: Peers, mode: BulkMode
) -> None:
    await peers.serve()
    admitted, refused = await peers.fill(8), await peers.fill(12, mode)
    assert [await peers.call_on_new_connection() for _ in range(8)] == [b"up"] * 8
    assert (admitted, refused) == ([""] * 8, [NO_ROOM] * 12)
    assert await peers.ask(peers.processes[0], 1) == "", "an admitted connection takes further streams"
    with pytest.raises(Unavailable, match="no room"):
        peers.world.opened[8].to(SERVER, ChannelKind.BULK)


async def test_reserve_follows_the_cluster_while_the_server_runs(peers: Peers, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channels_module, "REFUSED_SECONDS", 0.01)
    await peers.serve()
    assert await peers.fill(6) == [""] * 6
    peers.count = 3
    assert await peers.fill(1) == [NO_ROOM]
    await peers.processes[0].close()
    async with asyncio.timeout(SECONDS):
        while await peers.ask(peers.processes[-1]):  # noqa: ASYNC110 - nothing announces it
            await asyncio.sleep(0.01)
    assert await peers.fill(1) == [NO_ROOM]


async def test_daemon_keeps_its_connection_for_snapshots_when_its_bulk_stream_is_refused(peers: Peers) -> None:
    await peers.serve()
    await peers.fill(8)
    daemon = peers.start(only_data=False)
    snapshot = peers.world.opened[-1].to(SERVER, ChannelKind.BULK).unary_unary("/test.Service/Wait")(b"snapshot")
    assert [await peers.ask(daemon) for _ in range(2)] == [NO_ROOM] * 2
    peers.handlers.hold.set()
    assert await snapshot == b"snapshot"


@pytest.mark.parametrize(("calls_grow", "admitted"), [(False, 6), (True, 16)])
async def test_bulk_streams_leave_calls_for_others(peers: Peers, calls_grow: bool, admitted: int) -> None:
    peers.count = 0
    await peers.serve(calls_max=8, calls_grow=calls_grow)
    processes = [peers.start() for _ in range(8)]
    codes = [await peers.ask(process, number) for process in processes for number in range(2)]
    assert codes == [""] * admitted + ["rpc.too_many_calls"] * (16 - admitted)
    assert await peers.call_on_new_connection() == b"up"


def test_needed_limit_is_the_lowest_that_admits_every_process() -> None:
    needed = count_needed_connections(69, 69 * 28)
    assert count_bulk_connections(needed, 69) == 69 * 29
    assert count_bulk_connections(16, 69) == 4, "some data still flows under a limit that is far too low"
