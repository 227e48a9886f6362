"""`dwctl why` goes by what the nodes tell now: situations, and the words that must be said of them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from dwd.admin.rpc.look import seen_of
from dwd.admin.why import block, bucket, cluster, device, group, node
from dwd.admin.why.explanation import Explanation
from dwd.admin.why.seen import Seen
from dwd.healing.core.needs import Cause, Verdict
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import heal_pb2

NOW_MS = 1_000_000
RECOVER = "dwctl cluster recover plan"
BLOCK = "ab" * 16


def seen(**changes: Any) -> Seen:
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
    return seen_of(found, heal, lambda _: changes.get("silent", float("inf")))


def told(explanation: Explanation) -> str:
    lines = [explanation.standing]
    for reason in explanation.reasons:
        lines.append(f"{reason.about} waits for {reason.waits_for}")
        lines += [f"next: {reason.next}"] if reason.next else []
    return "\n".join(lines)


def of_node(found: Seen) -> Explanation:
    return node.explain(found, found.nodes[1])


def of_device(found: Seen) -> Explanation:
    return device.explain(found, found.devices[1])


def of_group(found: Seen) -> Explanation:
    return group.explain(found, found.groups[1])


def of_bucket(found: Seen) -> Explanation:
    return bucket.explain(found, "b", [1], deleting=False, jobs=())


def of_block(found: Seen) -> Explanation:
    return block.explain(found, stored(BLOCK, cause=Cause.DEAD, degraded=True))


def of_whole_block(found: Seen) -> Explanation:
    return block.explain(found, stored("cd" * 16))


def of_lent_block(found: Seen) -> Explanation:
    return block.explain(found, stored("cd" * 16, cause=Cause.LOAN, degraded=True))


def of_short_block(found: Seen) -> Explanation:
    return block.explain(found, stored("cd" * 16, degraded=True))


def of_bare_block(found: Seen) -> Explanation:
    return block.explain(found, replace(stored("cd" * 16, cause=Cause.DEAD, degraded=True), fragments_needed=3))


def stored(name: str, *, cause: Cause | None = None, degraded: bool = False) -> block.BlockSeen:
    """A block with a fragment on each device, two of which are needed."""
    verdict = Verdict(cause=cause, margin=1, degraded=degraded, at_risk=False, advance=False, moves=())
    devices = tuple(f"d{number}00000000" for number in (1, 2, 3))
    return block.BlockSeen(
        id=name, place="b/k", shard=1, profile="rs-2-1", devices=devices, verdict=verdict, fragments_needed=2
    )


DEAD = {"node": {"state": "unreachable"}, "silent": 26.0}


@pytest.mark.parametrize(
    ("explain", "changes", "words", "not_words"),
    [
        (of_node, {}, ["n2 is up"], ["waits for"]),
        (of_node, DEAD, ["n2 is unreachable", "10.0.0.2:7400", "26.0 s ago", "dwctl node remove n2"], [RECOVER]),
        (of_node, {**DEAD, "no_quorum": True}, ["does not answer", RECOVER], ["node remove"]),
        (of_node, {"node": {"clock_offset_seconds": 300.0, "clock_off": True}}, ["300.0 s ahead", "NTP"], []),
        (
            of_node,
            {"node": {"full": "no space left", "full_since_unix_ms": NOW_MS - 90_000}},
            ["n2 is up, full", "full for 1 min 30 s", "make room on the file system of its data_dir"],
            [],
        ),
        (of_node, {"node": {"standing": "drained"}}, ["up, drained", "undrain n2", "node remove n2"], []),
        (of_node, {"device": {"state": "retired"}}, ["a device: its only ones are retired", "[[device]]"], []),
        (of_node, {"device": {"state": "full", "reason": "1 MiB free"}}, ["space on its disk", "1 MiB free"], []),
        (of_node, {"member": "quarantined", "group": {"quarantined": "rot"}}, ["quarantined (rot)"], []),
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
        (of_device, {"device": {"state": "unreachable"}}, ["its node n2, which does not answer", "why n2"], []),
        (of_device, {"device": {"state": "hung"}}, ["does not answer", "kernel's log of n2"], []),
        (of_group, {}, ["led by n1"], ["waits for"]),
        (of_group, {"no_quorum": True}, ["without a leader", "n3 does not answer", RECOVER], []),
        (of_group, {**DEAD}, ["group 1 (shard), replica on n2, waits for its node", "dwctl why n2"], [RECOVER]),
        (of_group, {"member": "snapshot"}, ["group 1 (shard), replica on n2, waits for what it lacks"], []),
        (of_group, {"group": {"leader": "02"}, **DEAD}, ["its leader n2, which does not answer"], []),
        (of_bucket, {"degraded": 0}, ["served"], ["waits for"]),
        (of_bucket, {"no_quorum": True}, ["not served", RECOVER], []),
        (of_bucket, {"degraded": 4}, ["served", "4 blocks of the cluster", "heal status"], []),
        (of_block, {}, ["of b/k", "tried 3 times", "no device takes it", "heal retry"], []),
        (of_whole_block, {}, ["in shard 1, rs-2-1; whole"], ["waits for"]),
        (of_whole_block, {"device": {"state": "full"}}, ["; whole"], ["waits for"]),
        (of_whole_block, {"device": {"state": "failed"}}, ["less redundancy", "d2000000 of n2, which is failed"], []),
        (of_lent_block, {}, ["less redundancy", "brings a fragment back", "heal status"], []),
        (of_short_block, {}, ["a device that takes a fragment", "add a device"], []),
        (of_bare_block, {"device": {"state": "unreachable"}}, ["not readable now", "why d2000000"], ["rebuilds"]),
        (cluster.explain, {"degraded": 0}, ["healthy"], ["waits for"]),
        (cluster.explain, {"no_quorum": True}, ["n3", "group 0 (control)", RECOVER, "not known"], ["node remove"]),
        (cluster.explain, {**DEAD, "degraded": 7}, ["node n2", "7 blocks to be repaired"], []),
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
