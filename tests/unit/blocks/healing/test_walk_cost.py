"""How many block rows the walker reads in a large shard."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.blocks import StoredBlock
from dwd.blocks.healing import heal_queue, walker
from dwd.blocks.healing.presence import Presence
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.runtime.os_files import OsFiles
from dwd.runtime.passes import PassDirectory, Passes
from tests.support.fakes.memory_blocks import MemoryTopology, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue

ROWS, PAGE = 200, 4


class Shard(MemoryCatalogue):
    """A shard with its walker and its clock. Each page of a full pass takes ten seconds."""

    def __init__(self, path):
        super().__init__()
        self.seconds, self.rows_read, self.path, self.cluster = 1e9, 0, path, MemoryTopology()
        for number in range(1, 5):
            self.cluster.views[number] = DeviceView(
                device=number, node=number, zone="", rack="", weight=1, health=DeviceHealth.UP
            )
        self.cluster.relayout()
        for number in range(ROWS):
            self.add(StoredBlock(block=bytes([number]) * 16, profile="replica-3", length=1, crc32c=0, layout_epoch=1))
        self.restart()

    def monotonic(self):
        return self.seconds

    def unix_ms(self):
        return int(self.seconds * 1000)

    async def block_page(self, group, **query):
        page = await super().block_page(group, **query)
        self.rows_read += len(page.blocks)
        self.seconds += 10
        return page

    def restart(self):
        common = {"catalogue": self, "topology": NodeTopology(self.cluster, 1), "clock": self}
        presence = Presence(**common, recount=Mock(ask=AsyncMock(return_value={})))
        passes, self.queue = Passes(self, PassDirectory(files=OsFiles(), path=self.path)), heal_queue.HealQueue(self)
        self.walker = walker.Walker(**common, queue=self.queue, presence=presence, dead_after_ms=1, passes=passes)

    async def walk(self, steps=ROWS // PAGE + 2):
        """Returns the rows that full passes read meanwhile."""
        before = self.rows_read
        for _ in range(steps):
            await self.walker.work()
        return self.rows_read - before


@pytest.fixture
def shard(tmp_path, monkeypatch):
    for name, value in {"PAGE": PAGE, "SMALL_SHARD_ROWS": 0, "QUEUE_LOW": 4}.items():
        monkeypatch.setattr(walker, name, value)
    monkeypatch.setattr(heal_queue, "QUEUE_MAX", 8)
    return Shard(tmp_path)


async def test_daily_pass_delays_no_count_and_resumes_after_a_restart(shard):
    assert await shard.walk(10) == 10 * PAGE
    assert not shard.walker.list_uncounted_shards()
    shard.restart()
    assert await shard.walk() == ROWS - 10 * PAGE
    shard.restart()
    assert await shard.walk(3) == 0
    shard.seconds += 86_400
    assert await shard.walk(3) == 3 * PAGE


async def test_rebuild_reads_each_row_a_few_times_however_small_the_queue_is(shard):
    await shard.walk()
    shard.cluster.set_health(4, DeviceHealth.DOWN)
    rows_read = await shard.walk()
    todo = shard.walker.sum_counts().degraded
    assert todo > 10 * heal_queue.QUEUE_MAX
    for _ in range(ROWS):
        for item in shard.queue.take():
            del shard.rows[item.block]
            shard.queue.mark_done(item)
        rows_read += await shard.walk(1)
    assert len(shard.rows) == ROWS - todo
    assert rows_read <= 3 * ROWS
    assert not shard.walker.sum_counts().degraded


async def test_lost_device_causes_no_pass_once_no_row_uses_it(shard):
    await shard.walk()
    shard.cluster.set_health(4, DeviceHealth.LOST)
    epoch = shard.cluster.relayout().epoch
    shard.add(*(replace(row, layout_epoch=epoch) for row in shard.rows.values()))
    shard.restart()
    assert await shard.walk(3) == 0
    assert shard.walker.get_failure_tolerance("b")[0].rows_tell


async def test_dropped_block_is_queued_again(shard):
    shard.position = lambda _: 1
    shard.add(row := replace(shard.rows[bytes(16)], missing=(0,)))
    await shard.walk()
    shard.queue.retain_groups(())
    await shard.walk()
    assert len(shard.queue) == 0
    shard.walker.schedule_refill(1)
    await shard.walk()
    assert len(shard.queue) == 1
    shard.walker.record_repair(1, row=row)
    assert shard.walker.get_health_counts().degraded == 0
