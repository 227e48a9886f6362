"""Fragments that survive no further node failure leave the clients their space."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.blocks.devices.device_facts import DeviceState, DeviceStats
from dwd.blocks.healing.space_budget import DeviceSpace, SpaceBudget
from dwd.blocks.placement.client_space import SpaceRules
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, FreeSpace
from dwd.node.blocks.free_space import FreeSpaceWorker
from tests.support.blocks.healing import BIG, NODE, Heal
from tests.support.fakes.manual_clock import ManualClock
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology

BLOCKS = 6
AMPLE, LOW, SCARCE = FreeSpace


def change_devices(cluster, change):
    cluster.topology.views.update({device: replace(v, **change(v)) for device, v in cluster.topology.views.items()})


def set_space(cluster, level):
    change_devices(cluster, lambda _: {"free_space": level})


async def fill(cluster, profile, budget=None):
    heal = Heal(cluster, budget)
    for _ in range(BLOCKS):
        await heal.put(profile=profile)
    return heal


@pytest.mark.parametrize(
    ("nodes", "devices", "profile", "level", "is_rebuilt"),
    [
        (3, 2, "replica-3", AMPLE, True),
        (3, 2, "replica-3", LOW, False),
        (4, 1, "replica-3", SCARCE, True),
        (6, 2, "rs-4-2", LOW, False),
        (7, 1, "rs-4-2", SCARCE, True),
        (3, 3, "rs-4-2", SCARCE, False),
        (3, 3, "rs-4-2", LOW, True),  # it would survive no device failure
    ],
)
async def test_short_space_goes_only_to_fragments_that_add_protection(
    tmp_path, nodes, devices, profile, level, is_rebuilt
):
    async with MemoryCluster(tmp_path, nodes=nodes, devices=devices) as cluster:
        heal = await fill(cluster, profile)
        before = await heal.fragments()
        set_space(cluster, level)
        cluster.kill(nodes)
        await heal.heal()
        assert (await heal.fragments() > before) == is_rebuilt
        assert heal.walker.sum_counts().waiting_for_space == (0 if is_rebuilt else BLOCKS)
        assert is_rebuilt or heal.queue.is_idle()
        cluster.revive(nodes)
        await heal.heal()
        assert await heal.whole()
        assert await heal.fragments() == before


async def test_waiting_repair_runs_once_there_is_space(tmp_path):
    async with MemoryCluster(tmp_path, nodes=3, devices=2) as cluster:
        heal = await fill(cluster, "replica-3")
        cluster.kill(3)
        await heal.run(heal.walker)
        set_space(cluster, LOW)  # the repairs are queued already
        await heal.heal()
        assert (await heal.fragments(), heal.queue.is_idle()) == (3 * BLOCKS, True)
        set_space(cluster, AMPLE)
        await heal.heal()
        assert await heal.fragments() == 4 * BLOCKS


async def test_second_copy_in_a_zone_waits_while_a_whole_zone_is_down(tmp_path):
    async with MemoryCluster(tmp_path, nodes=6) as cluster:
        change_devices(cluster, lambda view: {"zone": f"z{(view.node - 1) // 2}", "free_space": LOW})
        cluster.topology.layouts.clear()
        cluster.topology.relayout()
        heal = await fill(cluster, "replica-3")
        cluster.kill(5)
        cluster.kill(6)
        await heal.heal()
        assert heal.walker.sum_counts().waiting_for_space == BLOCKS
        assert await heal.fragments() == 3 * BLOCKS


@pytest.mark.parametrize(("level", "is_rebuilt"), [(LOW, True), (SCARCE, False)])
async def test_layout_without_the_lost_node_leaves_the_last_space(tmp_path, level, is_rebuilt):
    async with MemoryCluster(tmp_path, nodes=3, devices=2) as cluster:
        heal = await fill(cluster, "replica-3")
        set_space(cluster, level)
        for device in cluster.devices_of(3):
            cluster.topology.set_health(device, DeviceHealth.LOST)
        cluster.topology.relayout()
        await heal.heal()
        assert await heal.whole() == is_rebuilt
        assert await heal.fragments() == (4 if is_rebuilt else 3) * BLOCKS
        assert [await heal.get(row) for row in heal.catalogue.rows.values()] == [BIG] * BLOCKS


async def test_single_node_rebuilds_a_lost_disk_with_its_last_space(tmp_path):
    async with MemoryCluster(tmp_path, nodes=1, devices=4) as cluster:
        heal = await fill(cluster, "replica-3")
        set_space(cluster, SCARCE)
        cluster.topology.set_health(cluster.devices_of(1)[0], DeviceHealth.LOST)
        cluster.topology.relayout()
        await heal.heal()
        assert await heal.whole()


@pytest.mark.parametrize(("level", "copies"), [(AMPLE, 3), (LOW, 2)])
async def test_new_write_omits_the_copy_for_a_node_that_is_down_if_space_is_short(tmp_path, level, copies):
    async with MemoryCluster(tmp_path, nodes=3, devices=2) as cluster:
        set_space(cluster, level)
        cluster.kill(3)
        heal = await fill(cluster, "replica-3")
        assert await heal.fragments() == copies * BLOCKS
        cluster.revive(3)
        await heal.heal()
        assert await heal.whole()
        assert await heal.fragments() == 3 * BLOCKS


async def test_repair_keeps_to_its_budget_before_a_device_reports_a_shortage(tmp_path):
    async with MemoryCluster(tmp_path, nodes=3, devices=2) as cluster:
        spaces = dict.fromkeys(cluster.topology.views, DeviceSpace(free=31, used=69))
        budget = SpaceBudget(
            fetch_spaces=AsyncMock(return_value=spaces),
            topology=NodeTopology(cluster.topology, NODE),
            clock=ManualClock(),
        )
        heal = await fill(cluster, "replica-3", budget)
        cluster.kill(3)
        await heal.heal()
        assert 3 * BLOCKS < await heal.fragments() <= 3 * BLOCKS + 4, "each of four devices takes at most one copy"


async def test_node_reports_each_change_of_a_device_once_and_ignores_foreign_files():
    settings, reported = {}, []

    async def control(command, deadline):
        settings[command.name] = command.value
        reported.append(command.value)

    topology = Mock(devices=[Mock(device=7, node=1)], setting=lambda name: settings.get(name, ""))
    local, meta = Mock(), Mock(control=control, view=Mock(topology=lambda: topology))
    worker = FreeSpaceWorker(node=1, local=local, meta=meta, clock=ManualClock())
    for free in (100, 31, 29, 31, 9, 11, 20, 40):
        usage = DeviceStats(
            device=7,
            path="",
            state=DeviceState.OPEN,
            reason="",
            available_bytes=free + 50,
            total_bytes=1_000,
            reserve_bytes=50,
            fragments=1,
            live_bytes=100 - free,
            errors=0,
        )
        local.stats = AsyncMock(return_value=(usage,))
        await worker.work()
    assert reported == ["low", "scarce", "low", ""]


@pytest.mark.parametrize(("held", "is_withheld"), [((1, 2, 5, 6), False), ((1, 2, 3, 5, 6), True)])
def test_block_that_survives_no_device_failure_gets_the_last_space(held, is_withheld):
    views = {
        device: DeviceView(
            device=device, node=device // 5, zone="", rack="", weight=1, health=DeviceHealth.UP, free_space=SCARCE
        )
        for device in range(1, 9)
    }
    rule = SpaceRules.of(views).for_block(held, parse_scheme("rs-4-2"), homes=(1, 2, 3, 5, 6, 7))
    assert rule.withholds(8) == is_withheld
    assert not rule.withholds(99), "a device that has just joined has space"
