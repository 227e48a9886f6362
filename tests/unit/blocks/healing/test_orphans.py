"""The orphan sweep across restarts and clock jumps, and beside degraded blocks."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from dwd.base.blocks import Handoff, Owner, StoredBlock
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Policy
from dwd.base.units import HOUR_MS
from dwd.blocks.devices.volume_workers import SweptHere
from dwd.blocks.devices.volumes.compaction import compact
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing.orphans import OrphanOptions, OrphanWorker
from dwd.blocks.placement.topology import DeviceHealth
from dwd.runtime.clock import SystemClock
from dwd.runtime.passes import PassDirectory, Passes
from dwd.runtime.worker import Progress
from tests.support.daemons.harness import flip
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology
from tests.support.fakes.memory_catalogue import CatalogueOwner, MemoryCatalogue

NODE = NodeId(1)


class ShiftedClock(SystemClock):
    hours = 0

    def unix_ms(self) -> int:
        return super().unix_ms() + self.hours * HOUR_MS


class Site:
    def __init__(self, cluster: MemoryCluster) -> None:
        self.cluster, self.catalogue, self.local = cluster, MemoryCatalogue(), cluster.wire.services[NODE]
        self.clock, self.shard_clock = ShiftedClock(), ShiftedClock()
        self.recovered_ms: int | None = None
        self.topology = NodeTopology(cluster.topology, NODE)

    async def write(self, profile: str = "none") -> StoredBlock:
        policy, owner = Policy(profile=profile), Owner(bucket="b", key="k")
        return await self.cluster.stores[NODE].write(b"data", policy=policy, owner=owner, deadline=self.cluster.soon)

    async def restart_and_sweep(self, hours: int = 25, *, shards_follow: bool = True) -> None:
        self.clock.hours += hours
        self.shard_clock.hours += hours * shards_follow
        worker = OrphanWorker(
            local=SweptHere(self.local),
            owner=CatalogueOwner(self.catalogue, self.shard_clock),
            topology=self.topology,
            fragments=self.local,
            clock=self.clock,
            options=OrphanOptions(page=2),
            get_recovered_ms=lambda: self.recovered_ms,
            passes=Passes(self.clock, PassDirectory(files=self.cluster.files, path=self.cluster.path / "passes")),
        )
        while await worker.work() is not Progress.IDLE:
            pass

    async def find_holders(self, block: StoredBlock) -> set[DeviceId]:
        return {device.id for device in self.local.devices() if await device.held([block.block], verify=False)}

    async def copy(self, key: FragmentKey, source: DeviceId, target: DeviceId) -> None:
        volumes = self.cluster.device(source).volumes
        place = volumes.find_place(key)
        raw = volumes.read_raw(key, place)
        await self.cluster.device(target).volumes.put([(key, raw[: place.head], raw[place.head :])])


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    async with MemoryCluster(tmp_path, nodes=1, devices=3) as cluster:
        yield Site(cluster)


async def test_each_fragment_is_checked_once_a_day_when_devices_are_unequal(site: Site) -> None:
    for _ in range(13):
        site.catalogue.add(await site.write())
    with patch.object(site.catalogue, "rows_of", wraps=site.catalogue.rows_of) as asked:
        await site.restart_and_sweep()
        await site.restart_and_sweep(1)
    assert sorted(block for call in asked.call_args_list for block, _ in call.args[0]) == sorted(site.catalogue.rows)


async def test_orphan_goes_after_a_grace_when_restarts_and_compaction_come_between(site: Site) -> None:
    kept, orphan, named_late = [await site.write() for _ in range(3)]
    site.catalogue.add(kept)
    await site.restart_and_sweep()
    site.catalogue.add(named_late)
    await site.restart_and_sweep(23)
    (holder,) = await site.find_holders(orphan)
    await site.cluster.device(holder).volumes.seal()
    await compact(site.cluster.device(holder).volumes, 1)
    await site.restart_and_sweep(2)
    assert [len(await site.find_holders(block)) for block in (kept, orphan, named_late)] == [1, 0, 1]


async def test_fragment_with_an_unreadable_header_goes_only_when_no_row_references_it(site):
    kept, orphan = await site.write(), await site.write()
    site.catalogue.add(kept)
    for block in (kept, orphan):
        (holder,) = await site.find_holders(block)
        volumes = site.cluster.device(holder).volumes
        place = volumes.find_place(FragmentKey(block.block, 0))
        flip(volumes.policy.path(place.segment), place.offset + place.head - 1)
    await site.restart_and_sweep()
    assert await site.find_holders(orphan)
    await site.restart_and_sweep()
    assert [len(await site.find_holders(block)) for block in (kept, orphan)] == [1, 0]


async def test_block_being_written_stays_when_only_this_clock_jumps(site: Site) -> None:
    block = await site.write()
    for hours in (100, 100, -50):
        await site.restart_and_sweep(hours, shards_follow=False)
    assert await site.find_holders(block)


@pytest.mark.parametrize("accident", ["", "marked missing", "device lost", "silently gone", "corrupt", "written again"])
async def test_stray_goes_only_when_its_block_is_whole(site: Site, accident: str) -> None:
    block = await site.write("replica-2")
    home, other = locate_fragments(site.topology, block).values()
    (spare,) = set(site.topology.devices()) - {home, other}
    await site.copy(FragmentKey(block.block, 0), home, spare)
    missing = (1,) if accident == "marked missing" else ()
    site.catalogue.add(replace(block, handoffs=(Handoff(index=0, device=spare),), missing=missing))
    await site.restart_and_sweep()
    if accident == "device lost":
        site.cluster.topology.set_health(other, DeviceHealth.LOST)
    elif accident == "silently gone":
        await site.cluster.device(other).delete([FragmentKey(block.block, 1)])
    elif accident == "corrupt":
        volumes = site.cluster.device(spare).volumes
        place = volumes.find_place(FragmentKey(block.block, 0))
        flip(volumes.policy.path(place.segment), place.offset + place.bytes - 1)
    elif accident == "written again":
        await site.copy(FragmentKey(block.block, 0), spare, home)
    await site.restart_and_sweep()
    assert (home in await site.find_holders(block)) == bool(accident)


async def test_orphan_stays_for_two_weeks_after_a_quorum_recovery(site: Site) -> None:
    block, site.recovered_ms = await site.write(), site.clock.unix_ms()
    for _ in range(3):
        await site.restart_and_sweep(100)
    assert await site.find_holders(block)
    await site.restart_and_sweep(100)
    assert not await site.find_holders(block)
