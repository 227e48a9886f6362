"""How many block rows the walker reads in a large shard, and what it reports meanwhile."""

import asyncio
from dataclasses import astuple, replace
from unittest.mock import AsyncMock, MagicMock, Mock, patch

import pytest

from dwctl.views import heal_page
from dwd.api.admin.rpc import healing
from dwd.base.blocks import StoredBlock
from dwd.blocks.devices.volumes.fragment import decode_keys
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.healing import heal_queue, walker
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.repair_worker import Healed
from dwd.blocks.healing.returned_devices import ReturnedDevices
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.runtime.os_files import OsFiles
from dwd.runtime.passes import PassDirectory, Passes
from tests.support.fakes.memory_blocks import MemoryTopology, NodeTopology
from tests.support.fakes.memory_catalogue import MemoryCatalogue
from tests.support.node.rows import node_row, topology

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
        self.absent = {}
        self.restart()

    def monotonic(self):
        return self.seconds

    def unix_ms(self):
        return int(self.seconds * 1000)

    async def block_page(self, group, **query):
        page = await super().block_page(group, **query)
        if query["limit"] == PAGE:  # not a sample
            self.rows_read += len(page.blocks)
            self.seconds += 10
        return page

    async def find(self, group, blocks, **options):
        self.rows_read += len(blocks)
        self.seconds += 10
        return await super().find(group, blocks, **options)

    async def list_absent(self, asked, **_):
        keys = {device: decode_keys(encoded) for device, encoded in asked.items()}
        self.rows_read += len({key.block for some in keys.values() for key in some})
        self.seconds += 10
        return {d: [key for key in some if astuple(key) in self.absent.get(d, ())] for d, some in keys.items()}

    async def ask(self, asked, **_):
        return {
            device: {(block, index) for block in blocks for index in range(3)} - self.absent.get(device, set())
            for device, blocks in asked.items()
        }

    def restart(self):
        common = {"catalogue": self, "topology": NodeTopology(self.cluster, 1), "clock": self}
        presence = Presence(**common, recount=self)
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


async def test_status_estimates_the_time_left_while_it_counts(shard):
    shard.rows.clear()
    for number in range(256):
        block, length = bytes([number]) * 16, (1 << 22, 1 << 12, 1 << 12)[number % 3]
        shard.add(StoredBlock(block=block, profile="replica-3", length=length, crc32c=0, layout_epoch=1))
    await shard.walk(80)
    shard.cluster.set_health(4, DeviceHealth.LOST)
    shard.cluster.relayout()
    healed = Healed()
    healed.record(shard.seconds + 10**6, 1 << 20)
    context = MagicMock(node=1, clock=Mock(monotonic=lambda: shard.seconds, unix_ms=shard.unix_ms))
    context.meta.shards, context.meta.view.topology = shard.groups, lambda: topology(node_row(1))
    context.healing.configure_mock(walker=shard.walker, queue=shard.queue, worker=Mock(healed=healed))
    context.healing.pacing.rate_of.return_value, context.topology = 0.0, NodeTopology(shard.cluster, 1)

    def get_status():
        with patch.object(healing, "report_local_protection", return_value=None):
            return healing.sum_heal_status(context, [(node_row(1), healing.get_local_heal_status(context))])

    assert not get_status().HasField("eta_seconds")
    await shard.walk(12)
    early = get_status()
    await shard.walk(80)
    final = get_status()
    assert (bool(early.uncounted_shards), bool(final.uncounted_shards)) == (True, False)
    assert final.eta_seconds / 2 < early.eta_seconds < final.eta_seconds * 2
    assert " left; blocks are still being counted" in heal_page.title(early)


async def test_lost_device_causes_no_pass_once_no_row_uses_it(shard):
    await shard.walk()
    shard.cluster.set_health(4, DeviceHealth.LOST)
    epoch = shard.cluster.relayout().epoch
    shard.add(*(replace(row, layout_epoch=epoch) for row in shard.rows.values()))
    shard.restart()
    assert await shard.walk(3) == 0
    assert shard.walker.get_failure_tolerance("b")[0].rows_tell


def list_blocks_on(shard, device):
    topology = NodeTopology(shard.cluster, 1)
    return [row for row in shard.rows.values() if device in locate_fragments(topology, row).values()]


@pytest.mark.parametrize("health", [DeviceHealth.DOWN, DeviceHealth.LOST])
async def test_count_from_before_a_loss_is_unknown_at_once_and_then_a_lower_bound(shard, health):
    await shard.walk()
    shard.cluster.set_health(4, health)
    assert shard.walker.list_uncounted_shards() == (1,)
    assert not shard.walker.summarize_protection().tolerances
    await shard.walk(10)
    assert shard.walker.list_uncounted_shards() == (1,)
    assert 0 < shard.walker.sum_counts().degraded <= 10 * PAGE
    await shard.walk()
    assert not shard.walker.list_uncounted_shards()
    assert shard.walker.sum_counts().degraded == len(list_blocks_on(shard, 4))


async def test_flapping_device_does_not_keep_a_shard_from_being_counted(shard):
    await shard.walk()
    shard.cluster.set_health(4, DeviceHealth.LOST)
    for _ in range(ROWS // PAGE // 5):
        for health in (DeviceHealth.DOWN, DeviceHealth.UP):
            shard.cluster.set_health(3, health)
            await shard.walk(4)
    assert not shard.walker.list_uncounted_shards()
    assert shard.walker.sum_counts().degraded >= len(list_blocks_on(shard, 4))
    shard.cluster.set_health(3, DeviceHealth.DOWN)
    assert shard.walker.list_uncounted_shards(), "no count took that device as down for every row"


async def test_damage_after_a_count_of_all_rows_shows_before_the_next_one(shard):
    shard.cluster.views[5] = replace(shard.cluster.views[4], device=5, node=5)
    shard.cluster.relayout()
    shard.advance = lambda *_, **__: asyncio.sleep(0)
    await shard.walk()
    shard.add(replace(shard.rows[bytes(16)], missing=(0, 1, 2)))
    await shard.walk(1)
    counts = shard.walker.sum_counts()
    assert (counts.degraded, counts.unreadable) == (1, 1)
    assert (-1, -1) in shard.walker.summarize_protection().tolerances


async def test_failed_repair_is_retried_at_once_when_the_last_unreadable_block_is_deleted(shard, monkeypatch):
    monkeypatch.setattr(heal_queue, "PARKED_SECONDS", heal_queue.PARKED_SECONDS_MAX)
    await shard.walk()
    shard.add(replace(shard.rows[bytes(16)], missing=(0, 1, 2)))
    await shard.walk(2)
    (item,) = shard.queue.take()
    shard.queue.defer(item, "blocks.unreadable", "no fragment is left")
    shard.queue.mark_done(item)
    await shard.walk(3)
    assert shard.queue.count_failed() == 1
    shard.add(replace(shard.rows[bytes([1]) * 16]))  # moves the shard's position
    del shard.rows[item.block]
    await shard.walk(3)
    assert shard.queue.count_failed() == 0


async def test_repairs_of_newer_blocks_do_not_cancel_out_counted_ones(shard):
    shard.cluster.set_health(4, DeviceHealth.LOST)
    await shard.walk()
    for _ in range(ROWS):
        shard.walker.record_repairs([(1, replace(shard.rows[bytes(16)], block=b"new" + bytes(13), missing=(0,)))])
    assert shard.walker.sum_counts().degraded == len(list_blocks_on(shard, 4))


@pytest.mark.parametrize("is_empty", [False, True])
async def test_returning_device_leaves_the_shard_uncounted_only_if_it_lacks_fragments(shard, is_empty):
    await shard.walk()
    held = len(list_blocks_on(shard, 4))
    shard.absent[4] = {(block, index) for block in shard.rows for index in range(3) if is_empty}
    shard.cluster.views[4] = replace(shard.cluster.views[4], changed_ms=shard.unix_ms())
    await shard.walk(1)
    assert bool(shard.walker.list_uncounted_shards()) == is_empty
    assert bool(shard.walker.sum_counts().degraded) == is_empty
    assert shard.walker.list_suspect_devices() == ({4} if is_empty else set())
    assert shard.walker.get_failure_tolerance("b")[0].rows_tell != is_empty
    await shard.walk()
    assert not shard.walker.list_uncounted_shards()
    assert shard.walker.sum_counts().degraded == (held if is_empty else 0)


@pytest.mark.parametrize("is_new_leader", [False, True])
async def test_devices_of_a_removed_node_count_as_lost(shard, is_new_leader):
    await shard.walk()
    held = len(list_blocks_on(shard, 4))
    del shard.cluster.views[4]
    if is_new_leader:
        shard.restart()
    await shard.walk(1)
    assert shard.walker.list_uncounted_shards() == (1,)
    assert not shard.walker.get_failure_tolerance("b")[0].rows_tell
    await shard.walk()
    assert shard.walker.sum_counts().degraded == held


async def test_returning_device_is_sampled_when_only_a_newer_layout_has_it(shard):
    shard.cluster.views[5] = replace(shard.cluster.views[4], device=5, node=5)
    shard.cluster.relayout()
    topology, presence = NodeTopology(shard.cluster, 1), Mock(check=AsyncMock(), count_misses=Mock(return_value=()))
    shard.block_page = AsyncMock(wraps=shard.block_page)
    await ReturnedDevices(1, catalogue=shard, topology=topology, presence=presence, clock=shard).sample({5: 1}, [1, 2])
    layout = topology.layout_of(2)
    places = [call.kwargs["first"] for call in shard.block_page.await_args_list]
    firsts = {layout.devices[layout.slots[place * layout.partitions // 65_536 * layout.width]] for place in places}
    assert {placed.device for placed in firsts} == {5}


async def test_new_leader_samples_other_blocks_of_a_returning_device(shard):
    topology, presence = NodeTopology(shard.cluster, 1), Mock(check=AsyncMock(), count_misses=Mock(return_value=()))
    for unix_ms in (1_000, 1_001):
        clock = Mock(unix_ms=Mock(return_value=unix_ms), monotonic=shard.monotonic)
        await ReturnedDevices(1, catalogue=shard, topology=topology, presence=presence, clock=clock).sample({4: 1}, [1])
    first, second = ({row.stored.block for row in call.args[1]} for call in presence.check.await_args_list)
    assert second - first


@pytest.mark.parametrize("is_small", [False, True])
@pytest.mark.parametrize("is_new_leader", [False, True])
async def test_device_that_returns_empty_is_never_taken_as_complete(shard, monkeypatch, is_small, is_new_leader):
    monkeypatch.setattr(walker, "SMALL_SHARD_ROWS", ROWS * is_small)
    await shard.walk()
    held = len(list_blocks_on(shard, 4))
    shard.absent[4] = {(block, index) for block in shard.rows for index in range(3)}
    shard.cluster.views[4] = replace(shard.cluster.views[4], changed_ms=shard.unix_ms())
    if is_new_leader:
        shard.restart()
    for _ in range(ROWS // PAGE - 1):
        assert (shard.walker.list_uncounted_shards(), shard.walker.list_suspect_devices()) == ((1,), {4})
        assert not shard.walker.get_failure_tolerance("b")[0].rows_tell
        await shard.walk(1)
    await shard.walk()
    assert (shard.walker.list_uncounted_shards(), shard.walker.list_suspect_devices()) == ((), set())
    assert shard.walker.sum_counts().degraded == held


async def test_returning_device_is_suspect_until_it_answers_and_is_asked_again_soon(shard):
    await shard.walk()
    shard.cluster.views[4] = replace(shard.cluster.views[4], changed_ms=shard.unix_ms())
    shard.ask = AsyncMock(return_value={4: None})
    await shard.walk(1)
    assert shard.walker.list_suspect_devices() == {4}
    del shard.ask
    shard.seconds += 1
    await shard.walk(1)
    assert (shard.walker.list_uncounted_shards(), shard.walker.list_suspect_devices()) == ((), set())
