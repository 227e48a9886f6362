"""Repair and the presence check go in the order of block IDs, across shards and across leaders."""

import asyncio
from collections import deque
from contextlib import suppress
from dataclasses import replace
from itertools import groupby
from unittest.mock import AsyncMock

import pytest

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, GroupId
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.healing import heal_queue, rebuild_batches, row_scanner, walker
from dwd.blocks.healing.core.needs import Urgency
from dwd.blocks.healing.id_order import IdOrder
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.rebuild_batches import Batcher, Request
from dwd.blocks.healing.rebuild_messages import BlockOrder
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.meta.core.shard import read_blocks
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemClock
from dwd.runtime.passes import Passes
from dwd.runtime.tasks import Tasks
from tests.support.blocks.healing import Heal
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_blocks import MemoryCluster, MemoryTopology, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.fakes.meta_group import EPOCH_MS, Group, block
from tests.support.fakes.virtual_time import SeededRng
from tests.support.fakes.waiting import until
from tests.support.meta.blocks import put_blocks


class Shards:
    """A catalogue of several shards. A block belongs to the shard that its last byte selects."""

    def __init__(self, count):
        self.shards = {GroupId(number + 1): MemoryCatalogue() for number in range(count)}

    def groups(self):
        return tuple(self.shards)

    def add(self, *rows):
        for row in rows:
            self.shards[1 + row.block[-1] % len(self.shards)].add(row)

    @property
    def rows(self):
        return {block: row for shard in self.shards.values() for block, row in shard.rows.items()}

    def __getattr__(self, name):
        return lambda group, *arguments, **options: getattr(self.shards[group], name)(group, *arguments, **options)


class Site:
    """A walker over 600 blocks of three copies on eight devices, whose fragments are all present."""

    def __init__(self, shards):
        self.catalogue, self.cluster, self.clock, rng = (
            Shards(shards),
            MemoryTopology(),
            ManualClock(),
            SeededRng(1),
        )
        for number in range(1, 9):
            self.cluster.views[number] = DeviceView(
                device=number, node=number, zone="", rack="", weight=1, health=DeviceHealth.UP
            )
        self.cluster.relayout()
        for number in range(600):
            self.catalogue.add(make_row(number.to_bytes(8) + rng.token_bytes(8)))
        self.passes, self.asked = Passes(self.clock), []
        self.restart()

    def restart(self):
        common = {"catalogue": self.catalogue, "topology": NodeTopology(self.cluster, 1), "clock": self.clock}
        self.queue, presence = heal_queue.HealQueue(self.clock), Presence(**common, recount=self)
        self.walker = walker.Walker(**common, queue=self.queue, presence=presence, dead_after_ms=1, passes=self.passes)

    async def ask(self, asked, **_):
        return {device: {(block, index) for block in blocks for index in range(3)} for device, blocks in asked.items()}

    async def list_absent(self, asked, **_):
        self.asked += sorted({keys[at : at + 16] for keys in asked.values() for at in range(0, len(keys), 17)})
        return dict.fromkeys(asked, ())

    async def walk(self, steps=60):
        for _ in range(steps):
            await self.walker.work()

    async def repair_all(self):
        """Returns the items in the order in which a repair, slower than the scans, takes them."""
        taken = []
        await self.walk(4)
        for _ in range(100):
            await self.walk(2)
            for item in self.queue.take_across_shards():
                del self.catalogue.shards[item.group].rows[item.block]
                self.queue.mark_done(item)
                taken.append(item)
        return taken

    def list_blocks_on(self, device):
        return sorted(b for b in self.catalogue.rows if device in self.cluster.layouts[0].assigned_devices(b, 3))


def make_row(block_id):
    return StoredBlock(block=BlockId(block_id), profile="replica-3", length=1, crc32c=0, layout_epoch=1)


@pytest.fixture
def small_pages(monkeypatch):
    for name, value in {"PAGE": 16, "SMALL_SHARD_ROWS": 0, "QUEUE_LOW": 48, "REFILL_PAGE_MIN": 4}.items():
        monkeypatch.setattr(walker, name, value)
    monkeypatch.setattr(heal_queue, "QUEUE_MAX", 96)
    monkeypatch.setattr(heal_queue, "BATCH_BYTES", 8)
    monkeypatch.setattr(row_scanner, "QUEUED_AT_ONCE", 2)


@pytest.mark.parametrize("seek_rows_min", [0, 1_000])
@pytest.mark.parametrize("only_marked", [False, True])
async def test_windows_list_each_block_once_and_in_order(tmp_path, monkeypatch, seek_rows_min, only_marked):
    for name, value in {"PART_ROWS": 30, "WINDOW_IDS": 16, "SEEK_ROWS_MIN": seek_rows_min}.items():
        monkeypatch.setattr(read_blocks, name, value)
    shard, rng = Group(tmp_path), SeededRng(1)
    numbers = [0, (1 << 64) - 1, *(rng.bits(64) for _ in range(148))]
    rows = [block(0, ms=EPOCH_MS + at // 3, missing=(1,) * (at % 2)) for at in range(150)]
    rows = [replace(row, block=row.block[:8] + number.to_bytes(8)) for row, number in zip(rows, numbers, strict=True)]
    for at, row in enumerate(rows):
        shard.send(put_blocks(f"k{at}", row))
    catalogue = AsyncMock(list_blocks_after=AsyncMock(side_effect=lambda _, query, **__: shard.ask(query)))
    order, listed = IdOrder(catalogue, GroupId(1), only_marked=only_marked), []
    while order.has_more:
        listed += (some := await order.peek(7, float))
        order.advance(len(some))
    shard.close()
    expected = sorted((row.block, bool(row.missing)) for row in rows if row.missing or not only_marked)
    assert [(entry.block, entry.kind.is_marked) for entry in listed] == expected
    assert len({call.args[1].after for call in catalogue.list_blocks_after.await_args_list}) > 1


@pytest.mark.parametrize("shards", [1, 3])
async def test_lost_device_is_repaired_in_id_order_over_all_shards(small_pages, shards):
    site = Site(shards)
    await site.walk()
    site.cluster.set_health(4, DeviceHealth.LOST)
    expected = site.list_blocks_on(4)
    assert [item.block for item in await site.repair_all()] == expected


async def test_refill_reads_only_the_rows_that_need_repair(small_pages):
    site = Site(1)
    await site.walk()
    site.cluster.set_health(4, DeviceHealth.LOST)
    expected, find = site.list_blocks_on(4), AsyncMock(wraps=site.catalogue.shards[1].find)
    site.catalogue.shards[1].find = find
    await site.repair_all()
    assert {block for call in find.await_args_list for block in call.args[1]} == set(expected)


@pytest.mark.slow
async def test_exposed_blocks_go_first_however_new_they_are(small_pages):
    site = Site(3)
    await site.walk()
    site.cluster.set_health(4, DeviceHealth.LOST)
    await site.walk()
    site.cluster.set_health(5, DeviceHealth.LOST)
    exposed, lost = (
        set(site.list_blocks_on(4)) & set(site.list_blocks_on(5)),
        {*site.list_blocks_on(4), *site.list_blocks_on(5)},
    )
    await site.walk()
    taken = await site.repair_all()
    assert [urgency for urgency, _ in groupby(item.urgency for item in taken)] == [Urgency.EXPOSED, Urgency.DEGRADED]
    assert {item.block for item in taken[: len(exposed)]} == exposed
    assert {item.block for item in taken} == lost


async def test_presence_check_starts_anew_from_a_cursor_in_placement_order(small_pages):
    site, middle = Site(1), (300).to_bytes(8) + b"\x80" * 8
    await site.passes.resume("presence-1")
    await site.passes.advance("presence-1", middle)
    await site.walk(5)
    site.restart()
    await site.walk()
    assert site.asked == sorted(site.catalogue.rows)


async def test_large_shards_are_healed_with_shared_orders_when_a_device_lacks_fragments(tmp_path, monkeypatch):
    monkeypatch.setattr(walker, "SMALL_SHARD_ROWS", 0)
    monkeypatch.setattr(walker, "PAGE", 8)
    monkeypatch.setattr("tests.support.blocks.healing.MemoryCatalogue", lambda: Shards(3))
    monkeypatch.setattr("dwd.blocks.healing.returned_devices.SAMPLED_PARTITIONS", 1)
    async with MemoryCluster(tmp_path) as cluster:
        heal = Heal(cluster)
        rows = [await heal.put() for _ in range(30)]
        await cluster.device(cluster.devices_of(2)[0]).delete([FragmentKey(r.block, i) for r in rows for i in range(6)])
        await heal.run(heal.walker)
        assert heal.walker.sum_counts().degraded == 30
        await heal.heal()
        assert await heal.whole()
        assert [[each.owned.stored.block for each in order.blocks] for _, order in heal.rebuilds.orders] == [
            sorted(row.block for row in rows)
        ]
        monkeypatch.setattr(walker, "REST_SHARE", 0)  # a count that overlapped the repair stands until the next
        for _ in range(20):
            await heal.walker.work()
        assert not heal.walker.sum_counts().degraded


class Target:
    """A batcher whose window holds four blocks. A batch takes `seconds`, and waits for `gate`."""

    def __init__(self, tasks, seconds=0.0):
        self.batches, self.gate, self.clock, self.seconds = [], asyncio.Event(), ManualClock(), seconds
        window = ByteBudget(SystemClock(), 4)
        self.batcher = Batcher(window=window, charge=lambda _: 1, run=self.run, tasks=tasks, clock=self.clock)

    async def run(self, jobs, release):
        self.batches.append([job.block.owned.stored.block[0] for job in jobs])
        await self.gate.wait()
        self.clock.advance(self.seconds)
        release()

    async def serve(self, numbers, begin_seconds=60.0):
        rows = (OwnedBlock(stored=make_row(bytes([number]) * 16), bucket="b", key="k") for number in numbers)
        later = self.clock.monotonic() + 600
        request = Request(
            layout=None, waiting=deque(BlockOrder(owned=row, make=()) for row in rows), write_by=later, deadline=later
        )
        await self.batcher.serve(request, begin_seconds)
        return len(request.reports)


async def test_orders_of_several_leaders_are_merged_and_a_late_one_gets_a_turn():
    async with Tasks("test", print) as tasks, asyncio.TaskGroup() as group:
        target = Target(tasks)
        orders = [(range(8), 60.0), (range(10, 18, 2), 60.0), (range(11, 18, 2), 60.0), (range(90, 99), 0.0)]
        served = [group.create_task(target.serve(*order)) for order in orders]
        await until(lambda: any(request.is_late for request in target.batcher._requests))
        target.gate.set()
        assert await asyncio.gather(*served) == [8, 4, 4, 4]
        assert target.batches[1:] == [[90, 91, 92, 93], [4, 5, 6, 7], [10, 11, 12, 13], [14, 15, 16, 17]]


async def test_batches_shrink_when_the_pace_is_slow():
    async with Tasks("test", print) as tasks:
        target = Target(tasks, seconds=rebuild_batches.SLOW_SECONDS + 1)
        target.gate.set()
        assert await target.serve(range(16)) == 16
        assert (len(target.batches[0]), len(target.batches[-1])) == (4, 1)


@pytest.mark.parametrize("failing", [1, 3])
async def test_failing_shard_does_not_stop_the_repair_of_the_others(monkeypatch, failing):
    monkeypatch.setattr(walker, "SMALL_SHARD_ROWS", 0)
    monkeypatch.setattr(walker, "PAGE", 16)
    site = Site(3)
    await site.walk()
    site.catalogue.shards[failing].counts = AsyncMock(side_effect=Unavailable("test.down", "the shard is down"))
    site.cluster.set_health(4, DeviceHealth.LOST)
    for _ in range(3):
        await site.walker.work()
    assert site.catalogue.shards[failing].counts.await_count == 1
    for _ in range(60):
        with suppress(Unavailable):
            await site.walker.work()
    others = [block for block in site.list_blocks_on(4) if 1 + block[-1] % 3 != failing]
    assert len(site.queue) >= len(others) > 100
