"""Which replica moves to which node."""

from collections import Counter
from dataclasses import replace

from dwd.base.ids import GroupId, NodeId, Stamp, stamp_from_unix_ms
from dwd.cluster.sharding.core.facts import Load
from dwd.cluster.sharding.core.replica_moves import next_move
from dwd.meta.core import pins
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command
from dwd.meta.core.control.rows import Liveness, SettingRow
from tests.support.fakes.manual_clock import EPOCH_MS
from tests.unit.cluster.sharding.world import World, nodes_in, shards

FIVE = (1, 2, 3, 4, 5)


def world_of(zones: str, count: int, **settings: str) -> World:
    return World(nodes_in(zones, mode="moderate", **settings), shards(count, on=FIVE, objects=100_000))


def replicas(world: World) -> Counter[int]:
    return Counter(node for shard in world.shards for node in shard.voters)


def test_nodes_added_later_get_their_share_one_move_a_window() -> None:
    world = world_of("a" * 10, 8)
    decided = world.run(100)
    assert set(replicas(world).values()) == {4}
    assert len(decided) == len({window for window, _ in decided}) == 20, "no replica moves twice"


def test_no_shard_is_spread_worse_over_zones_for_an_even_count() -> None:
    world = world_of("aabbc" + "aaaa", 6)
    world.run(100)
    assert all(sorted("aabbcaaaa"[node - 1] for node in shard.voters) == list("aabbc") for shard in world.shards)
    assert [replicas(world)[node] for node in (1, 2, 6, 7, 8, 9)] == [2] * 6


def test_lone_busy_shard_stays_where_it_is() -> None:
    lone = shards(1, on=FIVE, load=Load(writes=2_000))
    assert next_move(nodes_in("a" * 9), lone, busy=1_000, up_before_ms=EPOCH_MS, resting=()) is None


def test_new_node_takes_the_replica_that_evens_out_the_load() -> None:
    world = world_of("a" * 6, 3)
    world.shards = [
        replace(one, load=Load(writes=load)) for one, load in zip(world.shards, (10, 300, 250), strict=True)
    ]
    assert world.run(5)[0][1].shard == 2


def test_busy_nodes_are_relieved_and_then_all_comes_to_rest() -> None:
    world = world_of("a" * 10, 4, minimum_gap="1s")
    world.shards[:2] = [replace(one, load=Load(writes=1_000)) for one in world.shards[:2]]
    world.shards[2:] = shards(4, on=(6, 7, 8, 9, 10), objects=100_000)[2:]
    world.run(200)
    assert not set(world.shards[0].voters) & set(world.shards[1].voters)
    assert set(replicas(world).values()) == {2}
    assert world.run(30) == []


def test_pinned_shard_and_preferred_leader_stay() -> None:
    world = world_of("a" * 10, 4)
    pin = pins.encode_pin(pins.make_pin_from_members(GroupId(1), world.shards[0].members))
    row = SettingRow(name=pins.pin_setting_name(GroupId(1)), value=pin, changed=Stamp(0))
    world.topology = replace(world.topology, settings=(*world.topology.settings, row))
    first, *others = world.shards[0].members.members
    members = replace(world.shards[0].members, members=(replace(first, priority=2), *others))
    world.shards = [replace(one, members=members) for one in world.shards]
    decided = [decision for _, decision in world.run(7)]
    assert sorted(decision.shard for decision in decided) == [2, 3, 4]
    assert "n1" not in {decision.arguments["from"] for decision in decided}


def test_nothing_moves_while_a_voter_is_down_or_the_new_node_has_just_come() -> None:
    world = world_of("a" * 6, 4)
    *old, new = world.topology.nodes
    world.topology = replace(world.topology, nodes=(replace(old[0], liveness=Liveness.DOWN), *old[1:], new))
    assert world.run(10) == []
    world.topology = replace(
        world.topology, nodes=(*old, replace(new, liveness_since=stamp_from_unix_ms(EPOCH_MS + 600_000)))
    )
    assert world.run(10)[0][0] == 15


def test_node_that_is_failed_over_gets_no_replica() -> None:
    world, notice = world_of("a" * 6, 4), absence_command(AbsenceKind.FAILOVER, NodeId(6), Notice())
    row = SettingRow(name=notice.name, value=notice.value, changed=Stamp(0))
    world.topology = replace(world.topology, settings=(*world.topology.settings, row))
    assert world.run(10) == []
