"""Builds a settled, simulated cluster for tests of the survival model."""

from random import Random  # noqa: TID251 - seeded, in a test

from dwd.base.policy import Policy
from tests.sim.survival.world import World


async def build_world(nodes, *, disks=(1,), profile="auto", zones="a"):
    world = World(Random(1), policies=[Policy(profile=profile)])
    for number in range(nodes):
        world.add_node(zones[number % len(zones)], disks)
    world.apply_layout()
    world.choose_members()
    await world.write()
    return world
