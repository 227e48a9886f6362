"""What reads leave behind, and how they treat sources that are busy or unknown."""

import asyncio
import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from dwd.base.blocks import Owner
from dwd.base.errors import Busy, Corrupt, DwError
from dwd.base.ids import LayoutEpoch, NodeId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.policy import Policy
from dwd.blocks.core.breaker import FAILURES_MAX
from dwd.blocks.devices.fragments import Fetched, FragmentRouter
from dwd.blocks.devices.volumes.fragment import PAGE_BYTES, FragmentKey, encode_head, page_checksums
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.latency import Latencies
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.runtime import portable
from tests.support.fakes.memory_blocks import MemoryCluster

OWNER = Owner(bucket="b", key="k")
BIG = os.urandom(600_001)


async def test_no_request_counts_as_under_way_when_its_reader_left_at_any_moment(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await store.write(BIG, policy=Policy(profile="rs-4-2"), owner=OWNER, deadline=cluster.soon)
        for steps in range(40):
            reading = asyncio.ensure_future(  # noqa: TID251
                store.read(block, owner=OWNER, offset=0, length=len(BIG), deadline=cluster.soon)
            )
            for _ in range(steps):
                await asyncio.sleep(0.0002)
            reading.cancel()
            await asyncio.wait({reading})
            assert not any(store.latencies.standing(device).inflight for device in cluster.topology.views)


async def test_a_busy_device_is_not_taken_for_a_broken_one_when_it_refuses_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await store.write(BIG, policy=Policy(profile="rs-4-2"), owner=OWNER, deadline=cluster.soon)

        async def busy(*_: object, **__: object) -> None:
            raise Busy("blocks.busy", "too many")

        with monkeypatch.context() as patch:
            patch.setattr(cluster.wire, "get", busy)
            for _ in range(FAILURES_MAX + 1):
                with pytest.raises(DwError):
                    await store.read(block, owner=OWNER, offset=0, length=len(BIG), deadline=cluster.soon)
        assert all(store.latencies.is_usable(device) for device in cluster.topology.views)


async def test_a_read_waits_when_the_layout_of_its_block_is_not_known_yet(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await store.write(BIG, policy=Policy(profile="rs-4-2"), owner=OWNER, deadline=cluster.soon)
        layout = cluster.topology.layouts.pop()
        early = asyncio.ensure_future(  # noqa: TID251
            store.read(block, owner=OWNER, offset=0, length=len(BIG), deadline=cluster.soon)
        )
        await asyncio.sleep(0.01)
        assert not early.done()
        cluster.topology.layouts.append(layout)
        assert b"".join(await asyncio.wait_for(early, 10)) == BIG
        unknown = replace(block, layout_epoch=LayoutEpoch(99))
        with pytest.raises(DwError):
            await store.read(unknown, owner=OWNER, offset=0, length=9, deadline=cluster.clock.monotonic() + 0.1)


async def test_a_fragment_cut_short_on_its_way_is_not_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await store.write(BIG, policy=Policy(profile="rs-4-2"), owner=OWNER, deadline=cluster.soon)
        whole = cluster.wire.get

        async def short(node: NodeId, *args: Any, **more: Any) -> Fetched:
            got = await whole(node, *args, **more)
            return got if node != NodeId(3) else replace(got, content=got.content[:-1])

        monkeypatch.setattr(cluster.wire, "get", short)
        for offset in range(0, len(BIG), 75_000):
            views = await store.read(block, owner=OWNER, offset=offset, length=50_000, deadline=cluster.soon)
            assert b"".join(views) == BIG[offset : offset + 50_000]


@pytest.mark.parametrize("profile", ["rs-4-2", "replica-3"])
async def test_a_silent_device_is_passed_over_when_it_turned_slow_between_two_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, profile: str
) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await store.write(BIG, policy=Policy(profile=profile), owner=OWNER, deadline=cluster.soon)
        get, silence = FragmentRouter.get, [asyncio.Future[Fetched]()]
        monkeypatch.setattr(FragmentRouter, "get", lambda *a, **k: silence.pop() if silence else get(*a, **k))
        monkeypatch.setattr(Latencies, "read_hedge_seconds", lambda *_: 0.0)
        views = await store.read(block, owner=OWNER, offset=0, length=len(BIG), deadline=cluster.soon)
        assert b"".join(views) == BIG


@pytest.mark.parametrize("fault", ["none", "flipped", "stale row"])
async def test_local_copy_is_read_without_a_request_unless_it_is_wrong(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    monkeypatch.setattr("dwd.blocks.latency.SLUGGISH_SECONDS_MIN", 3600)  # a busy machine is no slow disk
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        store, content = cluster.stores[NodeId(1)], BIG[:65_536]
        block = await store.write(content, policy=Policy(profile="replica-2"), owner=OWNER, deadline=cluster.soon)

        async def read(offset, length):
            return b"".join(await store.read(block, owner=OWNER, offset=offset, length=length, deadline=cluster.soon))

        assert await read(0, len(content)) == content
        if fault == "stale row":
            block = replace(block, crc32c=block.crc32c ^ 1)
            with pytest.raises(Corrupt):
                await read(10, 20)
            return
        if fault == "none":
            monkeypatch.delattr(FragmentRouter, "get")
        else:
            flip_byte(cluster.device(*cluster.devices_of(NodeId(1))), content)
        assert [await read(0, 1 << 20), await read(10, 20), await read(65_000, 9_999)] == [
            content,
            content[10:30],
            content[65_000:],
        ]


@pytest.mark.parametrize("size", [1_000, 2 * PAGE_BYTES, len(BIG)])
async def test_cached_copy_is_not_returned_when_its_pages_agree_only_with_its_own_header(
    tmp_path: Path, size: int
) -> None:
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        store, (device,) = cluster.stores[NodeId(1)], cluster.devices_of(NodeId(1))
        block = await store.write(BIG[:size], policy=Policy(profile="none"), owner=OWNER, deadline=cluster.soon)
        read = partial(store.read, block, owner=OWNER, offset=0, length=size, deadline=cluster.soon)
        assert b"".join(await read()) == BIG[:size]
        key, wrong = FragmentKey(block.block, 0), bytes([BIG[0] ^ 1]) + BIG[1:size]
        head = encode_head(
            key=key,
            profile=parse_scheme(block.profile),
            block_length=size,
            block_crc32c=block.crc32c,
            length=size,
            partition=0,
            layout_epoch=block.layout_epoch,
            owner=OWNER,
            pages=page_checksums(wrong),
        )
        await cluster.device(device).volumes.put([(key, head, wrong)])
        with pytest.raises(DwError):
            await read()


async def test_whole_block_is_read_without_a_request_when_cached_and_refused_when_damaged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(portable, "is_cached", lambda *_: True)  # not every kernel can tell
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        store, content = cluster.stores[NodeId(1)], os.urandom(BLOCK_BYTES)
        block = await store.write(content, policy=Policy(profile="none"), owner=OWNER, deadline=cluster.soon)
        read = partial(store.read, block, owner=OWNER, offset=0, length=BLOCK_BYTES, deadline=cluster.soon)
        await read()
        with monkeypatch.context() as patch:
            patch.delattr(FragmentRouter, "get")
            patch.setattr(type(store.latencies), "is_slow", lambda *_: False)  # the first read may have been slow
            assert b"".join(await read()) == content
        flip_byte(cluster.device(*cluster.devices_of(NodeId(1))), content[700_000:])
        with pytest.raises(Corrupt):
            await read()


@pytest.mark.parametrize("bad", [0, 1])
async def test_damage_to_either_of_two_local_copies_is_reported(tmp_path: Path, bad: int) -> None:
    async with MemoryCluster(tmp_path, nodes=1, devices=2) as cluster:
        store, content = cluster.stores[NodeId(1)], BIG[:65_536]
        block = await store.write(content, policy=Policy(profile="replica-2"), owner=OWNER, deadline=cluster.soon)
        read = partial(store.read, block, owner=OWNER, offset=0, length=len(content), deadline=cluster.soon)
        await read()
        flip_byte(cluster.device(locate_fragments(store.reader.topology, block)[bad]), content)
        store.reader.reports = reports = Mock()
        store.reader.rank_sources = lambda _: [bad, 1 - bad]  # otherwise the balancer decides when its turn comes
        for _ in range(20):  # a hedged request can win before the damaged copy has answered
            assert b"".join(await read()) == content
        reports.add.assert_called_with(block, OWNER, bad, "corrupt")


async def test_reads_of_a_cached_copy_close_an_open_circuit_breaker(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=1) as cluster:
        store, (device,) = cluster.stores[NodeId(1)], cluster.devices_of(NodeId(1))
        block = await store.write(BIG[:65_536], policy=Policy(profile="none"), owner=OWNER, deadline=cluster.soon)
        read = partial(store.read, block, owner=OWNER, offset=0, length=block.length, deadline=cluster.soon)
        await read()
        for _ in range(FAILURES_MAX):
            store.latencies.record_start(device)
            store.latencies.record_failure(device)
        store.latencies._records[device].breaker.due = 0
        await read()
        assert store.latencies.is_healthy(device)


def flip_byte(device, content):
    (volume,) = device.path.rglob("volume-*")
    with volume.open("r+b") as file:
        file.seek(file.read(1 << 20).index(content[:64]) + 15)
        file.write(bytes([content[15] ^ 1]))
