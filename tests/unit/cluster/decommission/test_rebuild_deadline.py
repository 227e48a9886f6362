"""Devices get a floor for repair exactly while a lost device is being rebuilt."""

import asyncio

import pytest

from dwd.base.ids import DeviceId, NodeId
from dwd.base.units import DAY_SECONDS, TIB
from dwd.blocks.healing.rebuild_deadline import RECOUNT_SECONDS, REFRESH_SECONDS, RebuildDeadline
from dwd.meta.core.control.commands import AddDevice, SetSetting
from tests.support.fakes.job_cluster import JobCluster
from tests.support.fakes.virtual_time import run_mortally
from tests.unit.cluster.decommission.device_world import device_on, kinds, world_of


def on_cluster(test, nodes=4):
    async def main():
        cluster = JobCluster(kinds, nodes=nodes)
        await test(cluster, world_of(cluster))

    run_mortally(main())


def watch_first_node(cluster, world):
    """Returns a function that waits for the floors of the first node, in devices per day."""
    deadline = RebuildDeadline(cluster.nodes[NodeId(1)], world.blocks, cluster.clock, dead_after_ms=600_000)

    async def read_floors():
        await asyncio.sleep(REFRESH_SECONDS)
        return {device: rate * DAY_SECONDS / TIB for device, rate in deadline.get_floors().items()}

    world.stuck = True
    return read_floors


@pytest.mark.parametrize(("profile", "reads"), [("replica-3", 1), ("rs-4-2", 4)])
def test_survivors_share_the_rebuild_until_no_block_uses_the_lost_device(profile, reads):
    async def body(cluster, world):
        world.profile, read_floors = profile, watch_first_node(cluster, world)
        assert await read_floors() == {}
        world.lose(7)
        assert await read_floors() == {device_on(1): pytest.approx((reads + 1) / 6)}
        world.apply(SetSetting(name="heal.deadline", value="12h"))
        await asyncio.sleep(RECOUNT_SECONDS)
        await read_floors()
        assert await read_floors() == {device_on(1): pytest.approx(2 * (reads + 1) / 6)}
        world.move(1_000)
        await asyncio.sleep(RECOUNT_SECONDS)
        await read_floors()
        assert await read_floors() == {}

    on_cluster(body, nodes=7)


def test_replacement_must_take_all_writes():
    async def body(cluster, world):
        read_floors, new = watch_first_node(cluster, world), DeviceId(0xEE)
        world.lose(4)
        await asyncio.sleep(2)
        world.apply(AddDevice(device=new, node=NodeId(1), weight=10, capacity_bytes=TIB))
        assert await read_floors() == {device_on(1): pytest.approx(1 / 3), new: pytest.approx(1)}

    on_cluster(body)


def test_drain_has_no_deadline():
    async def body(cluster, world):
        read_floors = watch_first_node(cluster, world)
        world.drain(4)
        assert await read_floors() == {}

    on_cluster(body)
