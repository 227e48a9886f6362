"""Fragments over real gRPC under mutual TLS between two nodes of one process."""

import asyncio
import os
import select
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Corrupt, DeadlineExceeded, DwError, NoSpace, NotFound, StorageFailed, Unavailable
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.fragments import FragmentRouter, Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.blocks.rpc.wire import decode_response, encode_get_request, encode_put_request
from dwd.blocks.store import ErasureBlockStore
from dwd.net.rpc.bulk import dialer, listener
from dwd.net.rpc.exchange.core.batches import BatchCodec
from dwd.net.rpc.exchange.core.server import ServerLimits
from dwd.runtime.clock import SystemClock
from dwd.runtime.observability.otlp.spans import decode_spans
from dwd.runtime.observability.sampling import Kept
from dwd.runtime.observability.tracing import Recording
from tests.support.blocks.network import OWNER, fragment, one_device, wired
from tests.support.fakes.carriers import MemoryWire
from tests.support.fakes.memory_blocks import MemoryCluster
from tests.support.fakes.waiting import until

BIG = os.urandom(2_000_001)


def store_over(cluster: MemoryCluster, remote: RemoteFragments) -> ErasureBlockStore:
    topology = cluster.stores[NodeId(1)].reader.topology
    return ErasureBlockStore(
        topology=topology,
        fragments=FragmentRouter(topology, cluster.wire.services[NodeId(1)], remote),
        clock=cluster.clock,
        rng=cluster.rng,
    )


async def test_blocks_of_every_size_travel_when_nodes_speak_grpc(tmp_path: Path) -> None:
    async with wired(tmp_path) as (cluster, remote, _, _renew):
        store = store_over(cluster, remote)
        store.latencies.write_slow_seconds = lambda _: 60.0  # type: ignore[method-assign]  # a busy machine is no fault
        sizes = [1, 100, 65_537, 131_071, 131_072, 600_001, 2_000_001]

        async def one(size: int) -> None:
            block = await store.write(BIG[:size], policy=Policy(profile="rs-2-1"), owner=OWNER, deadline=cluster.soon)
            assert not block.needs_repair
            views = await store.read(block, owner=OWNER, offset=0, length=size, deadline=cluster.soon)
            assert b"".join(views) == BIG[:size]

        await asyncio.gather(*(one(size) for size in sizes * 10))
        await store.close()


@pytest.mark.slow
async def test_no_fragment_is_lost_when_the_certificate_is_renewed_under_way(tmp_path: Path) -> None:
    async with wired(tmp_path) as (cluster, remote, _, renew):
        store = store_over(cluster, remote)
        store.latencies.write_slow_seconds = lambda _: 60.0  # type: ignore[method-assign]  # a busy machine is no fault
        seen = set()

        async def one(number: int) -> None:
            size = 1 + number * 40_000
            block = await store.write(BIG[:size], policy=Policy(profile="rs-2-1"), owner=OWNER, deadline=cluster.soon)
            assert not block.needs_repair
            views = await store.read(block, owner=OWNER, offset=0, length=size, deadline=cluster.soon)
            assert b"".join(views) == BIG[:size]
            if number % 5 == 0:
                renew()
            seen.update(stream for _, stream in remote._pool.list_streams())

        await asyncio.gather(*(one(number) for number in range(50)))
        await asyncio.gather(*(one(number) for number in range(1, 5)))  # these begin after the last renewal
        present = {stream for _, stream in remote._pool.list_streams()}
        assert len(seen) > len(present), "new streams took the place of old ones"
        async with asyncio.timeout(60):
            while not all(stream.ended for stream in seen - present):  # noqa: ASYNC110 - nothing announces it
                await asyncio.sleep(0.01)
        await store.close()


async def test_answers_and_errors_arrive_as_they_were_given_when_asked_over_the_wire(tmp_path: Path) -> None:
    async with wired(tmp_path) as (cluster, remote, servers, _):
        store = store_over(cluster, remote)
        block = await store.write(BIG, policy=Policy(profile="replica-3"), owner=OWNER, deadline=cluster.soon)
        (device,) = cluster.devices_of(NodeId(2))
        key = FragmentKey(block.block, block_index(cluster, block.block, device))
        held = await remote.held(NodeId(2), device, (block.block,), verify=True, deadline=cluster.soon)
        assert [(h.key, h.sound) for h in held] == [(key, True)]
        await remote.delete(NodeId(2), device, (key,), deadline=cluster.soon)
        with pytest.raises(NotFound) as missing:
            await remote.get(NodeId(2), device, key, offset=0, length=10, deadline=cluster.soon)
        assert missing.value.code == "blocks.no_such_fragment"
        with pytest.raises(NotFound):
            await remote.get(NodeId(2), device, key, offset=0, length=1 << 20, deadline=cluster.soon)
        with pytest.raises(DeadlineExceeded):
            await remote.get(NodeId(2), device, key, offset=0, length=10, deadline=cluster.clock.monotonic() - 1)
        await cluster.device(device).close()
        with pytest.raises(StorageFailed):
            await remote.get(NodeId(2), device, key, offset=0, length=10, deadline=cluster.soon)
        await servers[0].stop(0)
        with pytest.raises(Unavailable):
            await remote.get(NodeId(2), device, key, offset=0, length=10, deadline=cluster.soon)
        await store.close()


def block_index(cluster: MemoryCluster, block: bytes, device: int) -> int:
    return cluster.topology.layouts[-1].assigned_devices(block, 3).index(device)  # type: ignore[arg-type]


async def test_one_stale_fragment_fails_alone_when_it_came_with_others(tmp_path: Path) -> None:
    async with one_device(tmp_path) as (cluster, remote, device):
        fragments = [fragment(n, device, epoch=1 if n == 3 else 2) for n in range(8)]
        puts = (remote.put(NodeId(2), f, deadline=cluster.soon) for f in fragments)
        results = await asyncio.gather(*puts, return_exceptions=True)
        assert [getattr(r, "code", None) for r in results] == [None] * 3 + ["blocks.layout_fenced"] + [None] * 4
        held = await remote.held(
            NodeId(2), device.id, [f.key.block for f in fragments], verify=True, deadline=cluster.soon
        )
        assert [h.key.block for h in held] == [f.key.block for f in fragments if f.layout_epoch == 2]


async def test_repair_keeps_its_pace_and_reserve_when_it_comes_beside_clients(tmp_path: Path) -> None:
    async with one_device(tmp_path) as (cluster, remote, device):
        paced: list[int] = []
        pacer = cluster.wire.services[NodeId(2)].pacing.get_pacer(device.id)

        async def admit(size: int, *, urgent: bool) -> None:
            assert not urgent
            paced.append(size)

        pacer.admit = admit  # type: ignore[method-assign]
        device._looked_at = float("inf")
        device.space.record_measurement(available=30_000_000, total=1_000_000_000, now=0.0)
        assert device._options.sizes(1_000_000_000).repair < 30_000_000 < device.space.reserve
        mine, repairs = fragment(1, device), fragment(2, device, purpose=Purpose.REPAIR)
        refused, stored = await asyncio.gather(
            *(remote.put(NodeId(2), f, deadline=cluster.soon) for f in (mine, repairs)), return_exceptions=True
        )
        assert isinstance(refused, NoSpace), "what is left is the reserve of repair"
        assert stored is None
        assert paced == [len(repairs.content)]


@asynccontextmanager
async def stream_to(server: FragmentServer, room: int = 4) -> AsyncIterator[Any]:
    """A stream to the server, whose messages the test writes and reads itself."""
    node = MemoryWire(server.serve, room=room)
    try:
        yield node.open()
    finally:
        await node.close()


async def exchanged(server: FragmentServer, fragments: Sequence[PutFragment]) -> list[DwError | None]:
    """What a node answers to a message that carries all of them."""
    answers: dict[int, DwError | None] = {}
    async with stream_to(server) as stream:
        await stream.write(BatchCodec().join([(n, encode_put_request(f, 20_000)) for n, f in enumerate(fragments)]))
        await stream.finish()
        while (bundle := await stream.read()) is not None:
            for number, answer, _ in BatchCodec().split(bundle):
                answers[number] = None
                try:
                    decode_response(answer)
                except DwError as error:
                    answers[number] = error
    return [answers[n] for n in range(len(fragments))]


async def test_stream_ends_when_a_message_is_cut_short_inside_its_puts(tmp_path: Path) -> None:
    async with one_device(tmp_path) as (cluster, _, device), asyncio.timeout(20):
        server = FragmentServer(cluster.wire.services[NodeId(2)], cluster.clock)
        whole = BatchCodec().join([(1, encode_put_request(fragment(1, device), 20_000))])
        async with stream_to(server) as stream:
            await stream.write(whole + whole[:-1])
            with pytest.raises(Corrupt):
                await stream.read()
        assert await device.held([BlockId((1).to_bytes(BLOCK_ID_BYTES))], verify=False) == ()


async def test_no_more_answers_are_made_than_a_peer_takes(tmp_path: Path) -> None:
    async with one_device(tmp_path) as (cluster, remote, device), asyncio.timeout(20):
        await remote.put(NodeId(2), fragment(7, device), deadline=cluster.soon)
        server = FragmentServer(
            cluster.wire.services[NodeId(2)], cluster.clock, limits=ServerLimits(window_bytes=1_000)
        )
        get = encode_get_request(device.id, fragment(7, device).key, 0, 100, 20_000)
        async with stream_to(server, room=1) as stream, asyncio.TaskGroup() as tasks:

            async def ask() -> None:
                for number in range(500):
                    await stream.write(BatchCodec().join([(number, get)]))
                await stream.finish()

            _ = tasks.create_task(ask())
            answered = []
            while (bundle := await stream.read()) is not None:
                for _ in range(100):  # a peer that takes its time
                    await asyncio.sleep(0)
                at_once = [number for number, _, _ in BatchCodec().split(bundle)]
                assert len(at_once) <= 10, "more answers were made than there is room for"
                answered.extend(at_once)
        assert sorted(answered) == list(range(500))


async def test_fragments_take_a_lane_again_when_one_handshake_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def lanes() -> float:
        return dialer._OPENED.values().get((("way", "clear"),), 0)

    monkeypatch.setattr(dialer, "RETRY_SECONDS_MIN", 0.01)
    async with wired(tmp_path) as (cluster, remote, _, _renew), asyncio.timeout(60):
        node, before = NodeId(2), lanes()
        device = next(device for device, view in cluster.topology.views.items() if view.node == node)
        with monkeypatch.context() as flood:
            flood.setattr(listener, "HANDSHAKES_MAX", 0)
            assert await remote.held(node, device, [], verify=False, deadline=cluster.soon) == ()
        assert lanes() == before
        while lanes() == before:
            assert await remote.held(node, device, [], verify=False, deadline=cluster.soon) == ()


@pytest.mark.parametrize("node", [NodeId(2), NodeId(3)])
async def test_a_request_is_answered_when_the_certificate_is_renewed_as_its_stream_opens(
    tmp_path: Path, node: NodeId
) -> None:
    async with wired(tmp_path) as (cluster, remote, _, renew):
        device = next(device for device, view in cluster.topology.views.items() if view.node == node)
        key = FragmentKey(BlockId(bytes(BLOCK_ID_BYTES)), 0)
        for turns in range(6):
            answer = remote.get(node, device, key, offset=0, length=1, deadline=cluster.soon)
            for _turn in range(turns):
                await asyncio.sleep(0)
            renew()
            with pytest.raises(NotFound):
                await answer


async def test_trace_has_the_time_of_the_other_nodes_device_or_its_error(tmp_path: Path) -> None:
    async with wired(tmp_path) as (cluster, remote, _, _):
        node, clock = NodeId(2), SystemClock()
        (device,) = cluster.wire.services[node].devices()
        put, unknown, deadline = fragment(1, device), fragment(2, device), clock.monotonic() + 60
        await remote.put(node, put, deadline=deadline)  # a stream of this process must not begin within the trace
        with Recording(clock, "request") as root:
            await remote.put(node, put, deadline=deadline)
            got = await remote.get(node, device.id, put.key, offset=0, length=100, deadline=deadline)
            with pytest.raises(NotFound):
                await remote.get(node, device.id, unknown.key, offset=0, length=100, deadline=deadline)
    assert bytes(got.content) == put.content
    spans = decode_spans(Kept(trace_id="1", began_unix_ns=1, encoded=root.encode()), "n1", {node: "n2"})
    assert [(one.name, one.resource.attributes["service.instance.id"], one.status.description) for one in spans] == [
        ("request", "n1", None),
        ("blocks.fragment", "n1", None),
        ("device.write", "n2", None),
        ("blocks.fragment", "n1", None),
        ("device.read", "n2", None),
        ("blocks.fragment", "n1", "blocks.no_such_fragment"),
    ]


@pytest.mark.parametrize("size", [100, 600_001])
async def test_write_succeeds_when_all_routes_change_under_it(tmp_path: Path, size: int) -> None:
    async with wired(tmp_path) as (cluster, remote, _, _renew):
        store, channels = store_over(cluster, remote), remote._pool._channels
        store.latencies.write_slow_seconds = lambda _: 60.0
        known = channels._directory.known
        sound = dict(known)
        with socket.create_server(("127.0.0.1", 0)) as silent:
            known.update(dict.fromkeys(known, f"127.0.0.1:{silent.getsockname()[1]}"))

            async def reroute() -> None:
                await until(lambda: select.select([silent], [], [], 0)[0], "a fragment is on its way")
                known.update(sound)
                for node in known:
                    channels.forget(node, leave_seconds=0)

            writing = store.write(BIG[:size], policy=Policy(profile="rs-2-1"), owner=OWNER, deadline=cluster.soon)
            block, _ = await asyncio.gather(writing, reroute())
        assert not block.needs_repair
        await store.close()
