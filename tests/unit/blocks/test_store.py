"""Six nodes in one process: what is written is read back whatever two of them do."""

import asyncio
import os
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Busy, Corrupt, DwError, NoSpace, Unavailable
from dwd.base.ids import LayoutEpoch, NodeId
from dwd.base.policy import Policy
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth
from dwd.blocks.reader import KNOWN_LOST, LONG_LOST, RETURN_MS
from tests.support.blocks.fragments import OWNER, put
from tests.support.fakes.memory_blocks import MemoryCluster

BIG = os.urandom(600_001)


async def get(cluster: MemoryCluster, block, offset: int = 0, length: int = 1 << 23, node: int = 1) -> bytes:
    views = await cluster.stores[NodeId(node)].read(
        block, owner=OWNER, offset=offset, length=length, deadline=cluster.soon
    )
    return b"".join(views)


def holder(cluster: MemoryCluster, block, index: int) -> Device:
    where = locate_fragments(cluster.stores[NodeId(1)].reader.topology, block)
    return cluster.device(where[index])


def flip(device: Device, block, index: int, at: int) -> None:
    """Flip a byte of a fragment on disk."""
    place = device.volumes.find_place(FragmentKey(block.block, index))
    assert place is not None
    path = device.volumes.policy.path(place.segment)
    with path.open("r+b") as file:
        file.seek(place.offset + place.head + at)
        byte = file.read(1)
        file.seek(place.offset + place.head + at)
        file.write(bytes((byte[0] ^ 0x40,)))


@pytest.mark.parametrize(
    "profile", ["none", "replica-2", "replica-3", "rs-2-1", "rs-4-2", "raid6-2", "raidz3-2", "standard", "auto", ""]
)
async def test_blocks_come_back_when_written_under_any_profile(tmp_path: Path, profile: str) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        for size in (1, 3, 4, 5, 65_535, 65_537, 131_071, 131_072, 600_001):
            block = await put(cluster, BIG[:size], profile)
            assert not block.needs_repair
            assert await get(cluster, block) == BIG[:size]
            assert await get(cluster, block, size // 3, size // 2) == BIG[size // 3 :][: size // 2]


async def test_small_blocks_become_copies_when_the_profile_is_reed_solomon(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        assert (await put(cluster, BIG[:131_071])).profile == "replica-3"
        assert (await put(cluster, BIG[:131_072])).profile == "rs-4-2"


async def test_every_pair_of_nodes_may_die_when_blocks_are_read(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        blocks = [await put(cluster, BIG), await put(cluster, BIG[:5_000])]
        for first in range(1, 7):
            for second in range(first):
                for node in {first, second} - {0}:
                    cluster.kill(NodeId(node), noticed=bool(first % 2))
                reader = next(n for n in range(1, 7) if n not in {first, second})
                for block in blocks:
                    assert await get(cluster, block, node=reader) == BIG[: block.length]
                    assert await get(cluster, block, 1_000, 3_000, node=reader) == BIG[1_000:4_000]
                for node in {first, second} - {0}:
                    cluster.revive(NodeId(node))


async def test_ranges_over_several_fragments_come_back_when_any_two_are_gone(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        block = await put(cluster, BIG)
        size = parse_scheme(block.profile).fragment_length(block.length)
        starts = [size - 10, 2 * size - 70_000, 0, 3 * size - 5]
        for first in range(6):
            for second in range(first):
                gone = [holder(cluster, block, index) for index in (first, second)]
                for device in gone:
                    cluster.wire.dead.add(cluster.topology.views[device.id].node)
                reader = next(n for n in range(1, 7) if n not in cluster.wire.dead)
                for start in starts:
                    assert await get(cluster, block, start, size + 20, node=reader) == BIG[start : start + size + 20]
                cluster.wire.dead.clear()


@pytest.mark.parametrize("noticed", [True, False])
async def test_writes_go_elsewhere_and_say_so_when_two_nodes_are_dead(tmp_path: Path, noticed: bool) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        cluster.kill(NodeId(5), noticed=noticed)
        cluster.kill(NodeId(6), noticed=noticed)
        block = await put(cluster, BIG)
        assert (block.profile, block.wanted, block.missing) == ("rs-2-2", "rs-4-2", ())
        nodes = [
            cluster.topology.views[d].node
            for d in locate_fragments(cluster.stores[NodeId(1)].reader.topology, block).values()
        ]
        assert sorted(nodes) == [1, 2, 3, 4]
        for node in range(1, 5):
            cluster.kill(NodeId(node), noticed=False)
            assert await get(cluster, block, node=node % 4 + 1) == BIG
            cluster.revive(NodeId(node))


async def test_writes_are_refused_when_one_more_loss_would_not_be_survived(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        for node in (2, 3, 4, 5, 6):
            cluster.kill(NodeId(node))
        with pytest.raises(Busy, match="is down"):
            await put(cluster, BIG)


@pytest.mark.slow
async def test_a_write_goes_on_when_a_node_hangs(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        cluster.wire.stuck[NodeId(4)] = asyncio.Event()
        block = await put(cluster, BIG)
        assert (block.profile, block.wanted, block.missing) == ("rs-3-2", "rs-4-2", ())
        assert await get(cluster, block) == BIG


async def test_reads_answer_right_and_report_when_any_page_is_damaged(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        store = cluster.stores[NodeId(1)]
        block = await put(cluster, BIG)
        length = parse_scheme(block.profile).fragment_length(block.length)
        for index in range(2):
            for page in range(0, length, 65_536):
                flip(holder(cluster, block, index), block, index, page)
        assert await get(cluster, block) == BIG
        assert await get(cluster, block, 10, 20) == BIG[10:30]
        reported = {index for report in store.reports.take(10) for index in report.indexes}
        assert reported == {0, 1}


async def test_the_read_fails_typed_when_more_is_damaged_than_survived(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        block = await put(cluster, BIG)
        for index in range(3):
            flip(holder(cluster, block, index), block, index, 0)
        with pytest.raises((Corrupt, Unavailable)):
            await get(cluster, block)


@pytest.mark.parametrize("third", ["away", "retired", "failed", "just failed", "marked missing", "corrupt"])
async def test_a_failed_read_tells_a_lost_block_from_one_that_is_away(tmp_path: Path, third: str) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        block = await put(cluster, BIG)
        devices = locate_fragments(cluster.stores[NodeId(1)].reader.topology, block)
        nodes = [cluster.stores[NodeId(1)].reader.topology.devices()[devices[index]].node for index in range(6)]
        flip(holder(cluster, block, 0), block, 0, 0)
        cluster.kill(nodes[1])
        cluster.topology.set_health(devices[1], DeviceHealth.LOST)
        if third == "corrupt":
            flip(holder(cluster, block, 2), block, 2, 0)
        elif third == "marked missing":
            block = replace(block, missing=(2,))
        elif third.endswith("failed"):
            await holder(cluster, block, 2).close()
            views = cluster.topology.views
            since = cluster.stores[nodes[5]].reader.clock.unix_ms() - (0 if third == "just failed" else 2 * RETURN_MS)
            failed = replace(views[devices[2]], health=DeviceHealth.DOWN, has_failed=True, down_since_ms=since)
            views[devices[2]] = failed
        else:
            cluster.kill(nodes[2])
            cluster.topology.set_health(devices[2], DeviceHealth.LOST if third == "retired" else DeviceHealth.DOWN)
        with pytest.raises(Unavailable) as raised:
            await get(cluster, block, node=nodes[5])
        assert raised.value.fields[KNOWN_LOST] == (third != "away")
        assert raised.value.fields[LONG_LOST] == (third not in {"away", "just failed"})


async def test_stale_fragments_are_never_used_when_the_row_tells_another_story(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        block = await put(cluster, BIG)
        for forged in (replace(block, crc32c=block.crc32c ^ 1), replace(block, length=block.length - 1)):
            for offset, length in ((0, 1 << 23), (10, 20)):
                with pytest.raises(DwError):
                    await get(cluster, forged, offset, length)


async def test_writes_avoid_a_device_when_it_is_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        before = await put(cluster, BIG)
        full = holder(cluster, before, 0)

        def little(path: Path) -> tuple[int, int]:
            return (4, 100) if path == full.path else (50, 100)

        monkeypatch.setattr(type(cluster.files), "free_bytes", staticmethod(little))
        for device in (holder(cluster, before, i) for i in range(6)):
            device._looked_at = float("-inf")
        block = await put(cluster, BIG)
        assert full.id not in locate_fragments(cluster.stores[NodeId(1)].reader.topology, block).values()
        assert await get(cluster, before) == BIG
        await full.delete([FragmentKey(before.block, 0)])

        monkeypatch.setattr(type(cluster.files), "free_bytes", staticmethod(lambda path: (4, 100)))
        for device in (holder(cluster, before, i) for i in range(6)):
            device._looked_at = float("-inf")
        with pytest.raises(NoSpace):
            await put(cluster, BIG)


def fill(monkeypatch: pytest.MonkeyPatch, cluster: MemoryCluster, full: Device) -> None:
    def little(path: Path) -> tuple[int, int]:
        return (4, 100) if path == full.path else (50, 100)

    monkeypatch.setattr(type(cluster.files), "free_bytes", staticmethod(little))


async def test_copies_never_share_a_device_when_one_of_three_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with MemoryCluster(tmp_path, nodes=3) as cluster:
        full = cluster.device(cluster.devices_of(NodeId(2))[0])
        fill(monkeypatch, cluster, full)
        for _ in range(3):
            with pytest.raises(NoSpace, match=f"device {full.id:016x} on node {2:016x} is full"):
                await put(cluster, BIG, "replica-3")
        store = cluster.stores[NodeId(1)]
        policy = Policy(profile="replica-3", allow_fallback=True)
        stored = await store.write(BIG, policy=policy, owner=OWNER, deadline=cluster.soon)
        assert (stored.profile, stored.wanted) == ("replica-2", "replica-3")
        assert full.id not in locate_fragments(store.reader.topology, stored).values()


async def test_one_copy_is_left_out_and_said_to_be_when_one_of_three_nodes_is_down(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=3) as cluster:
        for noticed in (True, False):
            cluster.kill(NodeId(3), noticed=noticed)
            stored = await put(cluster, BIG, "replica-3")
            assert (stored.profile, len(stored.missing), stored.handoffs) == ("replica-3", 1, ())
            assert await get(cluster, stored) == BIG
            cluster.revive(NodeId(3))


async def test_nothing_stays_under_way_when_the_caller_goes_away(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        cluster.wire.stuck[NodeId(4)] = asyncio.Event()
        cluster.wire.stuck[NodeId(5)] = asyncio.Event()
        cluster.wire.stuck[NodeId(6)] = asyncio.Event()
        cluster.wire.stuck[NodeId(3)] = asyncio.Event()
        writing = asyncio.ensure_future(put(cluster, BIG))  # noqa: TID251
        while cluster.wire.calls < 5:  # noqa: ASYNC110
            await asyncio.sleep(0)
        writing.cancel()
        with pytest.raises(asyncio.CancelledError):
            await writing
        store = cluster.stores[NodeId(1)]
        assert len(store.leftovers) == 6
        assert not any(store.latencies.standing(device).inflight for device in cluster.topology.views)


async def test_giving_up_goes_on_when_the_layout_of_a_block_is_not_known_any_more(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path) as cluster:
        block = await put(cluster, BIG)
        store = cluster.stores[NodeId(1)]
        store.discard([replace(block, layout_epoch=LayoutEpoch(99)), block])
        assert len(store.leftovers) == 6
