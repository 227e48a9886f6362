"""`dwctl why` goes by what the nodes tell now: situations, and the words that must be said of them."""

from dataclasses import replace
from typing import Any

import pytest

from dwd.api.admin.rpc.snapshot import decode_snapshot
from dwd.api.admin.rpc.why_snapshot import add_deferred_repairs, add_pending_changes
from dwd.api.admin.snapshot import ClusterSnapshot, GroupSnapshot
from dwd.api.admin.why import block, device, find, group, node, shard
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.base.ids import GroupId, NodeId, Stamp
from dwd.blocks.healing.core.needs import BlockNeeds, Cause
from dwd.cluster.sharding.core.decisions import DecisionRow
from dwd.cluster.sharding.core.facts import Load, ShardFacts
from dwd.cluster.sharding.core.keys import Median, Spread
from dwd.cluster.sharding.core.rules import read_sharding_rules
from dwd.meta.core.control.rows import Liveness, SettingRow
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2, settings_pb2
from tests.support.node.rows import node_row, topology

NOW_MS = 1_000_000
RECOVER = "dwctl cluster recover plan"
BLOCK = "ab" * 16


def seen(**changes: Any) -> ClusterSnapshot:
    """Of three nodes, one device each, n1 leading; `node`, `device` and `group` change n2's and shard 1's facts."""
    found = pb.ClusterStatusReply(cluster_name="lab", health=changes.get("health", "healthy"), now_unix_ms=NOW_MS)
    for number in (1, 2, 3):
        found.nodes.add(id=f"0{number}", name=f"n{number}", state="up", standing="active", grpc=f"10.0.0.{number}:7400")
        found.devices.add(id=f"d{number}00000000", node=f"0{number}", state="active")
    for number in (0, 1):
        info = found.groups.add(group=number, kind="control" if number == 0 else "shard", leader="01")
        for member in (1, 2, 3):
            info.members.add(node=f"0{member}", state="leader" if member == 1 else "replicate")
    if "degraded" in changes:
        found.redundancy.blocks_degraded = changes["degraded"]
    for thing, message in (("node", found.nodes[1]), ("device", found.devices[1]), ("group", found.groups[1])):
        for name, value in changes.get(thing, {}).items():
            setattr(message, name, value)
    if changes.get("no_quorum"):
        for info in found.groups:
            info.leader = ""
        found.nodes[2].state = "down"
    if changes.get("all_full"):
        for told_of in found.devices:
            told_of.state = "full"
    if "member" in changes:
        found.groups[1].members[1].state = changes["member"]
    heal = heal_pb2.HealStatusReply()
    heal.parked.add(block=BLOCK, bucket="b", key="k", reason="no device takes it", tries=3, again_seconds=40)
    return add_deferred_repairs(decode_snapshot(found, lambda _: changes.get("silent", float("inf"))), heal)


def told(explanation: Explanation) -> str:
    lines = [explanation.standing]
    for reason in explanation.reasons:
        lines.append(f"{reason.about} waits for {reason.waits_for}")
        lines += [f"next: {reason.next}"] if reason.next else []
    return "\n".join(lines)


def of_node(found: ClusterSnapshot) -> Explanation:
    return node.explain(found, found.nodes[1])


def of_device(found: ClusterSnapshot) -> Explanation:
    return device.explain(found, found.devices[1])


def of_group(found: ClusterSnapshot) -> Explanation:
    return group.explain(found, found.groups[1])


def of_bucket(found: ClusterSnapshot) -> Explanation:
    return find._explain_bucket(found, "b", [1], deleting=False, jobs=())


def of_block(found: ClusterSnapshot) -> Explanation:
    return block.explain(found, stored(BLOCK, cause=Cause.DEAD, degraded=True))


def of_whole_block(found: ClusterSnapshot) -> Explanation:
    return block.explain(found, stored("cd" * 16))


def of_lent_block(found: ClusterSnapshot) -> Explanation:
    return block.explain(found, stored("cd" * 16, cause=Cause.LOAN, degraded=True))


def of_short_block(found: ClusterSnapshot) -> Explanation:
    return block.explain(found, stored("cd" * 16, degraded=True))


def of_bare_block(found: ClusterSnapshot) -> Explanation:
    return block.explain(found, replace(stored("cd" * 16, cause=Cause.DEAD, degraded=True), fragments_needed=3))


def stored(name: str, *, cause: Cause | None = None, degraded: bool = False) -> block.BlockSnapshot:
    """A block with a fragment on each device, two of which are needed."""
    verdict = BlockNeeds(cause=cause, margin=1, degraded=degraded, at_risk=False, advance=False, moves=())
    devices = tuple(f"d{number}00000000" for number in (1, 2, 3))
    return block.BlockSnapshot(
        id=name, place="b/k", shard=1, profile="rs-2-1", devices=devices, verdict=verdict, fragments_needed=2
    )


DEAD = {"node": {"state": "unreachable"}, "silent": 26.0}


@pytest.mark.parametrize(
    ("explain", "changes", "words", "not_words"),
    [
        (of_node, {}, ["up"], ["waits for"]),
        (of_node, DEAD, ["unreachable", "10.0.0.2:7400", "26.0 s ago", "dwctl node remove n2"], [RECOVER]),
        (of_node, {**DEAD, "no_quorum": True}, ["is not responding", RECOVER], ["node remove"]),
        (of_node, {"node": {"clock_offset_seconds": 300.0, "clock_off": True}}, ["300.0 s ahead", "NTP"], []),
        (
            of_node,
            {"node": {"full": "no space left", "full_since_unix_ms": NOW_MS - 90_000}},
            ["up, full", "full for 1 min 30 s", "free space on the file system of its data_dir"],
            [],
        ),
        (of_node, {"node": {"standing": "drained"}}, ["up, drained", "undrain n2", "node remove n2"], []),
        (of_node, {"device": {"state": "retired"}}, ["a device: all its devices are retired", "[[device]]"], []),
        (of_node, {"device": {"state": "full", "reason": "1 MiB free"}}, ["space on its disk", "1 MiB free"], []),
        (of_node, {"member": "quarantined", "group": {"quarantined": "rot"}}, ["quarantined (rot)"], []),
        (
            of_node,
            {"node": {"state": "down", "maintenance_until_unix_ms": 60_000, "maintenance_reason": "ticket 7"}},
            ["down, in maintenance", "1970-01-01 00:01:00Z (ticket 7)", "maintenance off n2", "start it again"],
            ["check that dwd is running"],
        ),
        (of_node, {"node": {"failed_over": True}}, ["up, failed over", "dwctl failover node n2 --return"], []),
        (of_device, {}, ["active, on n2"], ["waits for"]),
        (of_device, {"device": {"state": "failed", "reason": "smoke"}}, ["smoke", "device retire d2"], [RECOVER]),
        (of_device, {"device": {"state": "failed"}, "no_quorum": True}, [RECOVER], ["device retire"]),
        (
            of_device,
            {"device": {"state": "full", "reason": "1 MiB free", "full_since_unix_ms": NOW_MS - 5_000}},
            ["full, on n2", "full for 5.0 s: 1 MiB free", "delete objects", "device drain d2"],
            [],
        ),
        (of_device, {"all_full": True}, ["delete objects", "add devices or nodes"], ["device drain"]),
        (of_device, {"device": {"state": "unreachable"}}, ["its node n2, which is not responding", "why n2"], []),
        (of_device, {"device": {"state": "hung"}}, ["is not responding", "kernel log on n2"], []),
        (of_group, {}, ["led by n1"], ["waits for"]),
        (of_group, {"no_quorum": True}, ["waits for a leader", "n3 is unreachable", RECOVER], []),
        (of_group, {**DEAD}, ["group 1 (shard), replica on n2, waits for its node", "dwctl why n2"], [RECOVER]),
        (of_group, {"member": "snapshot"}, ["group 1 (shard), replica on n2, waits for missing log entries"], []),
        (of_group, {"group": {"leader": "02"}, **DEAD}, ["its leader n2 to respond"], []),
        (of_bucket, {"degraded": 0}, ["served"], ["waits for"]),
        (of_bucket, {"no_quorum": True}, ["not served", RECOVER], []),
        (of_bucket, {"degraded": 4}, ["served", "4 blocks are degraded across the cluster", "heal status"], []),
        (of_block, {}, ["of b/k", "failed 3 times", "no device takes it", "heal retry"], []),
        (of_whole_block, {}, ["in shard 1, rs-2-1; whole"], ["waits for"]),
        (of_whole_block, {"device": {"state": "full"}}, ["; whole"], ["waits for"]),
        (
            of_whole_block,
            {"device": {"state": "failed"}},
            ["readable but degraded", "d2000000 on n2, which is failed"],
            [],
        ),
        (of_lent_block, {}, ["readable but degraded", "move a fragment back", "heal status"], []),
        (of_short_block, {}, ["a writable device", "add a device"], []),
        (of_bare_block, {"device": {"state": "unreachable"}}, ["currently unreadable", "why d2000000"], ["rebuilds"]),
        (find._explain_cluster, {"degraded": 0}, ["healthy"], ["waits for"]),
        (
            find._explain_cluster,
            {"no_quorum": True},
            ["n3", "group 0 (control)", RECOVER, "it is unknown"],
            ["node remove"],
        ),
        (find._explain_cluster, {**DEAD, "degraded": 7}, ["node n2", "7 blocks to be repaired"], []),
    ],
)
def test_what_is_wrong_is_named_with_the_next_step(
    explain: Any, changes: dict[str, Any], words: list[str], not_words: list[str]
) -> None:
    text = told(explain(seen(**changes)))
    for word in words:
        assert word in text, text
    for word in not_words:
        assert word not in text, text


def control_with(**settings: str) -> Any:
    """Of three nodes, with n2 down. In the names of settings `__` stands for a dot."""
    rows = [SettingRow(name=name.replace("__", "."), value=text, changed=Stamp(0)) for name, text in settings.items()]
    return replace(topology(node_row(1), node_row(2, liveness=Liveness.DOWN), node_row(3)), settings=tuple(rows))


def test_node_is_told_with_settings_that_are_not_in_effect_and_with_autopilot() -> None:
    behind = [settings_pb2.SettingOnNode(node="n2", behind=["heal.pace"], why="its copy is old")]
    found = add_pending_changes(seen(**DEAD), behind, control_with(autopilot__enabled="on"), (), NOW_MS)
    text = told(of_node(found))
    assert "setting heal.pace waits for n2 to apply it: its copy is old" in text
    assert "autopilot waits for its turn to remove n2: its grace period ends at 1970-01-02" in text
    assert node.explain(found, found.nodes[0]).reasons == ()
    assert "autopilot" not in told(of_node(add_pending_changes(seen(**DEAD), (), control_with(), (), NOW_MS)))


def test_cluster_names_few_groups_when_a_dead_node_was_in_thousands() -> None:
    members = (("n1", "leader"), ("n2", "probe"))
    groups = tuple(GroupSnapshot(group=n, leader="" if n == 4_999 else "n1", members=members) for n in range(5_000))
    text = told(find._explain_cluster(replace(seen(**DEAD, degraded=0), groups=groups)))
    assert "group 4999 (shard) waits for a leader" in text
    assert "each of 4,992 more groups" in text
    assert text.count("waits for") == 10


HOT = ShardFacts(group=GroupId(3), start=b"", end=b"z", leader=NodeId(1), load=Load(reads=5_000))
HELD = DecisionRow(
    unix_ms=0, mode="", shard=3, action="split", seen="", considered=("ends in 5 min",), chosen="", held="minimum gap"
)


@pytest.mark.parametrize(
    ("facts", "settings", "spread", "last", "words"),
    [
        (HOT, {}, Spread.SINGLE_KEY, None, ["single key b/k", "a key cannot be split", "shard hot 3"]),
        (replace(HOT, objects=10**9), {"shards__mode": "manual"}, Spread.SINGLE_KEY, None, ["shard split 3"]),
        (HOT, {"shards__paused": "on"}, Spread.SHARED, HELD, ["an operator to resume", "shard mode resume"]),
        (HOT, {}, Spread.SHARED, HELD, ["postponed (minimum gap); ends in 5 min", "shard history 3"]),
        (HOT, {}, Spread.SHARED, replace(HELD, action="move"), ["conservative mode to split it after"]),
    ],
)
def test_shard_past_its_limit_says_why_it_is_not_split(
    facts: ShardFacts, settings: dict[str, str], spread: Spread, last: DecisionRow | None, words: list[str]
) -> None:
    median = Median(spread=spread, hottest=b"b\0k", hottest_share=0.9)
    found: Reason = shard.explain_unsplit_shard(facts, read_sharding_rules(control_with(**settings)), median, last)
    for word in words:
        assert word in f"{found.waits_for} {found.next}", found


def test_only_shards_past_their_limit_are_named() -> None:
    cool = replace(HOT, group=GroupId(4), load=Load(reads=1))
    assert [one.next for one in shard.explain_hottest_shards([cool, HOT], read_sharding_rules(control_with()))] == [
        "dwctl why shard/3"
    ]
