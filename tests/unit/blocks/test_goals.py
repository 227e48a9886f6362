"""A survival goal decides which profile `auto` chooses, and where fragments may land."""

import os
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Busy, InvalidArgument
from dwd.base.ids import NodeId
from dwd.base.policy import Criticality, Goal, Policy
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.choice import choose_profile, validate
from dwd.blocks.placement.core.domains import Domains, build_even_domains
from dwd.blocks.placement.core.profiles import parse_scheme
from tests.support.fakes.memory_blocks import MemoryCluster, NodeTopology

OWNER = Owner(bucket="b", key="k")
DATA = os.urandom(300_000)
FIRST = NodeId(1)


def in_three_zones(cluster: MemoryCluster) -> None:
    """Node N is in zone N mod 3."""
    topology = cluster.topology
    topology.views = {device: replace(view, zone=f"z{view.node % 3}") for device, view in topology.views.items()}
    topology.relayout()


def kill_zone(cluster: MemoryCluster, zone: int) -> None:
    for node in cluster.node_ids:
        if node % 3 == zone:
            cluster.kill(node)


async def put(cluster: MemoryCluster, policy: Policy) -> StoredBlock:
    return await cluster.stores[FIRST].write(DATA, policy=policy, owner=OWNER, deadline=cluster.soon)


def fullest_zone(cluster: MemoryCluster, block: StoredBlock) -> int:
    where = locate_fragments(NodeTopology(cluster.topology, FIRST), block)
    return max(Counter(cluster.topology.views[device].zone for device in where.values()).values())


def test_auto_chooses_what_keeps_the_goal_and_a_profile_that_breaks_it_is_refused() -> None:
    low, zones = Policy(criticality=Criticality.LOW), build_even_domains(nodes=9, zones=3)
    racks = Domains(zones=((1,) * 9,), racks=((3, 3, 3),))
    assert choose_profile(low, zones).profile.scheme == "rs-4-1"
    assert choose_profile(replace(low, goal=Goal.ZONE), zones).profile.scheme == "rs-2-1"
    assert choose_profile(replace(low, goal=Goal.RACK), racks).profile.scheme == "rs-2-1"
    with pytest.raises(InvalidArgument, match=r"rs-4-1 on .* does not meet .* surviving the loss of a zone"):
        validate(Policy(profile="rs-4-1", goal=Goal.ZONE, allow_fallback=True), zones)


async def test_a_write_survives_a_second_zone_while_one_is_down_only_with_the_goal(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=9) as cluster:
        in_three_zones(cluster)
        kill_zone(cluster, 0)
        assert fullest_zone(cluster, await put(cluster, Policy(profile="rs-4-2"))) == 3
        cluster.topology.goals["b"] = Goal.ZONE
        block = await put(cluster, Policy(profile="rs-4-2", goal=Goal.ZONE))
        assert (block.profile, block.wanted, fullest_zone(cluster, block)) == ("rs-2-2", "rs-4-2", 2)
        store = cluster.stores[FIRST]
        assert store.find_better_scheme(block, "b") is None, "repair does not undo it"
        with pytest.raises(Busy):
            await store.store_as(DATA, parse_scheme("rs-4-2"), owner=OWNER, deadline=cluster.soon)
        for node in cluster.node_ids:
            cluster.revive(node)
        assert store.find_better_scheme(block, "b") == parse_scheme("rs-4-2")


async def test_a_fragment_stays_in_the_zone_of_its_dead_device(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=9) as cluster:
        in_three_zones(cluster)
        cluster.kill(NodeId(3))
        blocks = [await put(cluster, Policy(profile="rs-4-2", goal=Goal.ZONE)) for _ in range(12)]
        assert any(block.handoffs for block in blocks)
        assert {(block.profile, fullest_zone(cluster, block)) for block in blocks} == {("rs-4-2", 2)}


async def test_a_write_that_cannot_keep_the_goal_is_refused_unless_the_bucket_allows_a_fallback(tmp_path: Path) -> None:
    async with MemoryCluster(tmp_path, nodes=3) as cluster:  # all in one zone
        policy = Policy(profile="replica-3", goal=Goal.ZONE)
        with pytest.raises(Busy, match="and the loss of a zone"):
            await put(cluster, policy)
        assert (await put(cluster, replace(policy, allow_fallback=True))).profile == "replica-3"
