"""What lies on devices is counted from the rows of all shards, as if every row had been looked at."""

from dataclasses import replace
from itertools import combinations
from pathlib import Path
from random import Random  # noqa: TID251 - seeded, in a test
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.blocks import Handoff, Owner, StoredBlock, get_placement_bits
from dwd.base.ids import BlockId, DeviceId, GroupId, LayoutEpoch, NodeId, stamp_from_unix_ms
from dwd.base.policy import Policy
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing import drain_progress
from dwd.blocks.healing.drain_progress import Remaining, count_remaining_blocks
from dwd.blocks.healing.rebuildable import RebuildCheck, RebuildChecker
from dwd.blocks.healing.recount import Recount
from dwd.blocks.placement.core.layout import LayoutDevice
from dwd.blocks.placement.core.placement import plan_layout
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import AdvanceBlocks, PutObject
from dwd.meta.core.shard.queries import GetCounts
from dwd.meta.core.versions import NEWEST
from tests.support.fakes.memory_blocks import MemoryCluster, MemoryTopology, NodeTopology
from tests.support.fakes.meta_group import EPOCH_MS, Group

SCHEMES = ("rs-4-2", "replica-3", "none", "rs-6-3")


class OneShard:
    def __init__(self, group: Group) -> None:
        self.group = group

    def shards(self) -> tuple[GroupId, ...]:
        return (GroupId(1),)

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        return self.group.ask(query)

    async def counts(self, group: GroupId, *, deadline: float) -> Any:
        return self.group.ask(GetCounts())


@pytest.fixture
def topology() -> NodeTopology:
    """Two layouts: over devices 1 to 5, and 2 to 6."""
    shared = MemoryTopology()
    for epoch, numbers in ((1, range(1, 6)), (2, range(2, 7))):
        devices = [LayoutDevice(device=DeviceId(n), node=NodeId(n), weight=10) for n in numbers]
        previous = shared.layouts[-1] if shared.layouts else None
        shared.layouts.append(plan_layout(devices, epoch=LayoutEpoch(epoch), previous=previous, partitions=64))
    return NodeTopology(shared, NodeId(1))


def rows(count: int) -> list[StoredBlock]:
    """Of all schemes, some with loans and gaps."""
    random, made = Random(5), []
    for number in range(count):
        stored = StoredBlock(
            block=BlockId(stamp_from_unix_ms(EPOCH_MS).to_bytes(8) + random.randbytes(6) + number.to_bytes(2)),
            profile=random.choice(SCHEMES),
            length=random.randrange(1, 1 << 20),
            crc32c=1,
            layout_epoch=LayoutEpoch(1),
        )
        if number % 5 == 0:
            stored = replace(stored, handoffs=(Handoff(index=0, device=DeviceId(random.randrange(1, 7))),))
        if number % 7 == 0 and stored.profile != "none":
            stored = replace(stored, missing=(1,))
        made.append(stored)
    return made


def by_hand(topology: NodeTopology, stored: list[StoredBlock], devices: set[DeviceId]) -> Remaining:
    found = Remaining()
    for row in stored:
        here = sum(device in devices for device in locate_fragments(topology, row).values())
        if here:
            scheme = parse_scheme(row.profile)
            found = found.plus(1, here * scheme.fragment_length(row.length))
    return found


async def test_what_remains_is_exact_when_rows_have_loans_and_gaps(tmp_path: Path, topology: NodeTopology) -> None:
    shard = Group(tmp_path)
    stored = rows(150)
    for at in range(0, 150, 50):
        piece = tuple(stored[at : at + 50])
        shard.send(
            PutObject(
                bucket="b", key=f"k{at}", bucket_epoch=1, size=sum(b.length for b in piece), etag="e", blocks=piece
            )
        )
    for devices in ({DeviceId(1)}, {DeviceId(2), DeviceId(4)}, {DeviceId(6)}, {DeviceId(99)}, set()):
        found = await count_remaining_blocks(OneShard(shard), topology, devices, deadline=1e9)
        expected = by_hand(topology, stored, devices)
        assert found.blocks == expected.blocks
        assert abs(found.bytes - expected.bytes) <= 150 * 6  # each scheme's bytes are rounded up once, not each block's


async def test_nothing_remains_when_all_rows_name_a_layout_without_the_device(
    tmp_path: Path, topology: NodeTopology
) -> None:
    shard = Group(tmp_path)
    whole = [row for row in rows(40) if not row.needs_repair]
    shard.send(
        PutObject(bucket="b", key="k", bucket_epoch=1, size=sum(b.length for b in whole), etag="e", blocks=tuple(whole))
    )
    gone = {DeviceId(1)}
    assert (await count_remaining_blocks(OneShard(shard), topology, gone, deadline=1e9)).blocks > 0
    moved = shard.send(AdvanceBlocks(blocks=tuple(whole), layout_epoch=LayoutEpoch(2)))
    assert moved.count == len(whole)
    assert await count_remaining_blocks(OneShard(shard), topology, gone, deadline=1e9) == Remaining()
    assert shard.send(AdvanceBlocks(blocks=tuple(whole), layout_epoch=LayoutEpoch(2))).count == 0


def shard_with(directory, stored):
    shard = Group(directory)
    for version in range(shard.machine.version(), NEWEST):
        shard.send(SetVersion(version=version + 1))
    size = sum(row.length for row in stored)
    shard.send(PutObject(bucket="b", key="k", bucket_epoch=1, size=size, etag="e", blocks=tuple(stored)))
    return shard


@pytest.mark.parametrize("degraded", [False, True])
async def test_rebuild_check_agrees_with_a_look_at_every_row(tmp_path, topology, degraded):
    stored = [row for row in rows(40) if row.needs_repair == degraded and row.profile in {"none", "replica-3"}][:3]
    shard, devices, verdicts = shard_with(tmp_path, stored), set(range(1, 7)), set()
    places = [set(locate_fragments(topology, row).values()) for row in stored]
    homes = [locate_fragments(topology, replace(row, missing=())).values() for row in stored]
    for absent, *down in (*combinations(devices, 1), *combinations(devices, 3)):
        usable = devices - {absent, *down}
        check = RebuildCheck(shards=OneShard(shard), topology=topology, absent={absent}, usable=usable, deadline=0)
        expected = all(holders & usable for holders, home in zip(places, homes, strict=True) if absent in home)
        assert await check.can_rebuild_all() == expected
        verdicts.add(expected)
    assert verdicts == {False, True}
    shard.close()


async def test_device_is_no_source_for_a_rebuild_when_it_is_listed_as_up_but_does_not_answer(tmp_path):
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        policy, owner = Policy(profile="replica-2"), Owner(bucket="b", key="k")
        row = await cluster.stores[1].write(b"x", policy=policy, owner=owner, deadline=cluster.soon)
        shard = shard_with(tmp_path / "shard", [replace(row, block=rows(1)[0].block)])
        common = {"topology": NodeTopology(cluster.topology, NodeId(1)), "clock": cluster.clock}
        recount = Recount(**common, fragments=cluster.router(NodeId(1)))
        checker, absent = RebuildChecker(**common, shards=OneShard(shard), recount=recount), {*cluster.devices_of(1)}
        assert await checker.can_rebuild(absent)
        cluster.kill(NodeId(2), noticed=False)
        assert not await checker.can_rebuild(absent)
        shard.close()


@pytest.mark.parametrize("fate", ["up", "lost", "removed", "removed before a gap"])
async def test_retired_device_that_no_row_names_is_needed_once_the_rebuilt_copy_is_gone(tmp_path, fate):
    async with MemoryCluster(tmp_path, nodes=2) as cluster:
        (retired,), (holder,) = cluster.devices_of(1), cluster.devices_of(2)
        cluster.topology.set_health(retired, DeviceHealth.LOST)
        cluster.topology.relayout()
        policy, owner = Policy(profile="none"), Owner(bucket="b", key="k")
        row = await cluster.stores[1].write(b"x", policy=policy, owner=owner, deadline=cluster.soon)
        shard = shard_with(tmp_path / "shard", [replace(row, block=rows(1)[0].block)])
        common = {"topology": NodeTopology(cluster.topology, NodeId(1)), "clock": cluster.clock}
        recount = Recount(**common, fragments=cluster.router(NodeId(1)))
        checker = RebuildChecker(**common, shards=OneShard(shard), recount=recount)
        checker.can_rebuild = AsyncMock(wraps=checker.can_rebuild)
        for _ in range(2):
            assert await checker.can_do_without(retired, dead_after_ms=0)
        assert checker.can_rebuild.await_count == 1, "the shards are read again although nothing has changed"
        if fate == "lost":
            cluster.topology.set_health(holder, DeviceHealth.LOST)
        elif fate == "removed":
            del cluster.topology.views[holder]
        elif fate == "removed before a gap":
            del cluster.topology.views[holder]
            first = cluster.topology.layouts[0]
            alone = tuple(replace(device, device=retired) for device in cluster.topology.layouts[-1].devices)
            cluster.topology.layouts.append(replace(cluster.topology.layouts[-1], epoch=first.epoch + 3, devices=alone))
        assert await checker.can_do_without(retired, dead_after_ms=0) == (fate == "up")
        shard.close()


@pytest.mark.parametrize("sample_is_empty", [False, True])
async def test_large_cluster_is_sampled_but_never_reported_empty_by_mistake(
    tmp_path: Path, topology: NodeTopology, monkeypatch: pytest.MonkeyPatch, sample_is_empty: bool
) -> None:
    shard, devices = Group(tmp_path), {DeviceId(1)}
    stored = [
        row for row in rows(70) if not row.needs_repair and (get_placement_bits(row.block) % 5 or not sample_is_empty)
    ]
    size = sum(row.length for row in stored)
    shard.send(PutObject(bucket="b", key="k", bucket_epoch=1, size=size, etag="e", blocks=tuple(stored)))
    monkeypatch.setattr(drain_progress, "SAMPLE_ROWS", len(stored) // 5)
    exact = by_hand(topology, stored, devices).blocks
    estimate = 5 * by_hand(topology, [row for row in stored if not get_placement_bits(row.block) % 5], devices).blocks
    assert estimate != exact
    remaining = await count_remaining_blocks(OneShard(shard), topology, devices, deadline=1e9)
    assert remaining.blocks == (exact if sample_is_empty else estimate)


async def test_device_is_needed_when_its_fragment_of_an_unreadable_block_is_marked_missing(tmp_path, topology):
    row = replace(rows(2)[1], profile="none")
    shard, home = shard_with(tmp_path, [replace(row, missing=(0,))]), locate_fragments(topology, row)[0]
    for device in range(1, 6):
        check = RebuildCheck(shards=OneShard(shard), topology=topology, absent={device}, usable=set(), deadline=0)
        assert await check.can_rebuild_all() == (device != home)
    shard.close()
