"""What is not known is absent, and never 0: sums over shards some of which have no leader that answers."""

from typing import Any

import pytest

from dwd.api.admin.context import DeviceReport
from dwd.api.admin.rpc.cluster_health import assess_health
from dwd.api.admin.rpc.device_state import describe_device_state
from dwd.api.admin.rpc.healing import _list_unreported_shards
from dwd.api.admin.rpc.shard_stats import add_stats
from dwd.api.admin.why.explanation import RECOVER
from dwd.base.ids import DeviceId, GroupId
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2

SHARDS = (GroupId(1), GroupId(2))


def told(group: int, *, leads: bool = True, age: float | None = None, objects: int = 10) -> pb.ShardFigures:
    made = pb.ShardFigures(group=group, leads=leads, objects=objects, bytes=100, blocks=5, blocks_short=1, gc_pending=2)
    if age is not None:
        made.age_seconds = age
    return made


def answer(*shards: pb.ShardFigures, degraded: int = 0, uncounted: tuple[int, ...] = ()) -> pb.NodeStatusReply:
    made = pb.NodeStatusReply(shards=shards, uncounted_shards=uncounted)
    made.redundancy.blocks_degraded, made.redundancy.blocks_at_risk = degraded, 0
    return made


def summed(*answers: pb.NodeStatusReply, buckets: int | None = 3) -> pb.ClusterStatusReply:
    reply = pb.ClusterStatusReply(layout_epoch=1)
    add_stats(reply, SHARDS, answers, buckets=buckets)
    return reply


def test_sums_are_given_when_every_leader_told() -> None:
    reply = summed(answer(told(1), degraded=4), answer(told(2), told(1, leads=False, age=9.0)))
    assert (reply.usage.objects, reply.usage.bytes, reply.usage.buckets) == (20, 200, 3)
    assert (reply.redundancy.blocks, reply.redundancy.blocks_degraded) == (10, 4)
    assert not reply.HasField("last_known")


@pytest.mark.parametrize(
    ("answers", "age", "objects"),
    [
        ((answer(told(1)), answer(told(2, leads=False, age=40.0, objects=7))), 40.0, 17),
        ((answer(told(1)), answer(told(2, leads=False, age=40.0)), answer(told(2, leads=False, age=9.0))), 9.0, 20),
        ((answer(told(1, leads=False, age=3.0), told(2, leads=False)),), None, 20),
        ((answer(told(1)),), None, None),
        ((), None, None),
    ],
    ids=["a copy knows", "the newest copy is believed", "older than the daemon", "no copy answers", "nobody answers"],
)
def test_sums_are_absent_and_last_known_ones_have_an_age_when_a_leader_is_missing(
    answers: tuple[pb.NodeStatusReply, ...], age: float | None, objects: int | None
) -> None:
    reply = summed(*answers)
    for name in ("objects", "bytes"):
        assert not reply.usage.HasField(name)  # type: ignore[arg-type]
    for name in ("blocks", "blocks_degraded", "blocks_at_risk", "gc_pending", "fully_redundant"):
        assert not reply.redundancy.HasField(name)  # type: ignore[arg-type]
    assert (reply.last_known.usage.objects if reply.HasField("last_known") else None) == objects
    assert (reply.last_known.age_seconds if reply.last_known.HasField("age_seconds") else None) == age
    assess_health(reply)
    assert reply.health == "degraded"
    assert not reply.redundancy.HasField("fully_redundant")


def test_shards_that_no_node_names_are_unreported() -> None:
    assert _list_unreported_shards(SHARDS, [heal_pb2.HealNode(shards=[1]), heal_pb2.HealNode()]) == [2]


def test_redundancy_alone_is_absent_while_a_new_leader_counts() -> None:
    reply = summed(answer(told(1), told(2), uncounted=(2,)))
    assert reply.redundancy.blocks == 10
    assert not reply.redundancy.HasField("blocks_degraded")
    assess_health(reply)
    assert (reply.health, list(reply.reasons)) == ("healthy", ["counting the blocks of shard 2"])


def test_number_of_buckets_is_absent_when_the_copy_of_control_is_old() -> None:
    assert not summed(answer(told(1), told(2)), buckets=None).usage.HasField("buckets")


def test_recovery_is_the_next_step_and_health_unavailable_when_a_group_has_no_leader() -> None:
    reply = summed(answer(told(1)))
    reply.groups.add(group=2, kind="shard")
    assess_health(reply)
    assert reply.health == "unavailable"
    assert RECOVER in reply.reasons


def test_full_disk_of_a_node_is_a_reason() -> None:
    reply = summed(answer(told(1), told(2)))
    reply.nodes.add(name="n1", state="up", full="no space left while applying")
    assess_health(reply)
    assert reply.health == "degraded"
    assert reply.reasons[0].startswith("node n1: data disk is full (no space left while applying)")


@pytest.mark.parametrize(
    ("facts", "state", "words"),
    [
        ({}, "active", ""),
        ({"full_seconds": 3.0}, "full", "delete objects"),
        ({"hung": True, "full_seconds": 3.0}, "hung", "is not responding"),
        ({"read_only": "its file system became read-only", "full_seconds": 3.0}, "read_only", "became read-only"),
        ({"failed": "smoke", "rebuilding": True}, "rebuilding", "smoke"),
        ({"failed": "smoke"}, "failed", "smoke"),
    ],
)
def test_device_is_called_what_is_worst_about_it(facts: dict[str, Any], state: str, words: str) -> None:
    report = DeviceReport(
        device=DeviceId(1), path="/d", weight=1, used=0, free=0, total=1, fragments=0, **{"failed": "", **facts}
    )
    found, reason = describe_device_state(report)
    assert found == state
    assert words in reason


def test_counts_of_a_leader_that_has_not_learned_of_a_failure_are_a_lower_bound() -> None:
    behind, informed = answer(told(1)), answer(told(2), degraded=7)
    behind.redundancy.stored.devices_changed_ms, informed.redundancy.stored.devices_changed_ms = 1, 2
    reply = summed(behind, informed)
    assert list(reply.uncounted_shards) == [1]
    assert not reply.redundancy.HasField("blocks_degraded")
    assert reply.redundancy.blocks_degraded_min == 7


@pytest.mark.parametrize(("state", "uncounted"), [("unreachable", [1, 2]), ("down", [])])
def test_counts_are_unknown_until_a_silent_node_is_declared_down(state: str, uncounted: list[int]) -> None:
    reply = pb.ClusterStatusReply(
        nodes=[pb.NodeInfo(id="3", state=state)], devices=[pb.DeviceInfo(node="3", state="unreachable")]
    )
    add_stats(reply, [1, 2], [answer(told(1), told(2))], buckets=1)
    assert list(reply.uncounted_shards) == uncounted
