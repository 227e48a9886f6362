"""What the cluster's health is called, and what an operator is told about it."""

from typing import Any

import pytest

from dwctl.views.status_page import render_protection
from dwd.api.admin.rpc import cluster_health, status
from dwd.api.admin.rpc.protection import add_protection
from dwd.api.admin.why.explanation import RECOVER
from dwd.base.ids import AUDIT_GROUP, group_kind
from dwd.pb.admin.v1 import admin_pb2 as pb


def reply(**changes: Any) -> pb.ClusterStatusReply:
    """Of a cluster with nothing wrong."""
    made = pb.ClusterStatusReply(layout_epoch=changes.get("layout_epoch", 1))
    made.nodes.add(name="n1", id="01", state="up")
    clock = changes.get("clock", 0.0)
    made.nodes.add(
        name="n2", id="02", state=changes.get("node", "up"), clock_offset_seconds=clock, clock_off=abs(clock) > 0.5
    )
    sync = changes.get("sync", 0.0)
    made.nodes.add(name="n3", id="03", state="up", sync_seconds=sync, disk_slow=sync > 0)
    for group in (0, 1):
        info = made.groups.add(group=group, kind=group_kind(group), leader=changes.get("leader", "01"))
        info.members.add(node="01", state="leader", leader=True)
        info.members.add(node="02", state=changes.get("member", "replicate"))
    made.devices.add(id="d1", state=changes.get("device", "active"), reason="smoke" if "device" in changes else "")
    made.redundancy.blocks_degraded = changes.get("degraded", 0)
    cluster_health.assess_health(made)
    return made


@pytest.mark.parametrize(
    ("changes", "health", "reasons", "redundant"),
    [
        ({}, "healthy", [], True),
        ({"node": "unreachable"}, "degraded", ["node n2 is unreachable"], True),
        (
            {"clock": -86400.04},
            "degraded",
            ["node n2: clock is 86400.0 s behind the other nodes; it cannot lead any group"],
            True,
        ),
        ({"clock": 0.3}, "healthy", [], True),
        (
            {"sync": 0.25},
            "healthy",
            ["node n3: log disk is slow (p99 250 ms); it transfers leadership away"],
            True,
        ),
        ({"device": "failed"}, "degraded", ["device d1 is failed: smoke"], True),
        ({"device": "lost"}, "healthy", [], True),
        ({"device": "retired"}, "healthy", [], True),
        ({"degraded": 3}, "degraded", ["3 blocks are not fully redundant"], False),
        ({"layout_epoch": 0}, "unavailable", ["no layout: no device has been added"], False),
        ({"member": "snapshot"}, "degraded", ["node n2 is still catching up with 2 groups"], True),
    ],
)
def test_health_is_named_with_its_reasons(
    changes: dict[str, Any], health: str, reasons: list[str], *, redundant: bool
) -> None:
    made = reply(**changes)
    assert (made.health, list(made.reasons), made.redundancy.fully_redundant) == (health, reasons, redundant)


@pytest.mark.parametrize(
    ("roles", "state", "match_index", "health"),
    [
        (("voter", "voter"), "replicate", 49_000, "healthy"),
        (("voter", "voter"), "replicate", 20_000, "degraded"),
        (("learner",), "snapshot", 0, "degraded"),
        (("learner", "voter", "voter"), "snapshot", 0, "healthy"),
    ],
)
def test_lagging_voter_or_mirror_degrades_but_a_moving_replica_does_not(roles, state, match_index, health):
    made = pb.ClusterStatusReply(layout_epoch=1, nodes=[pb.NodeInfo(id=str(n), state="up") for n in range(4)])
    group = made.groups.add(group=1, leader="0", commit_index=50_000)
    group.members.add(node="0", role="voter", state="leader")
    group.members.add(node="1", role=roles[0], state=state, match_index=match_index)
    for number, role in enumerate(roles[1:], 2):
        group.members.add(node=str(number), role=role, state="replicate", match_index=50_000)
    cluster_health.assess_health(made)
    assert made.health == health


def test_cluster_is_only_degraded_without_its_audit_trail() -> None:
    made = pb.ClusterStatusReply(layout_epoch=1)
    made.nodes.add(name="n1", id="01", state="up", audit_waiting=2, audit_lost=1)
    made.groups.add(group=AUDIT_GROUP)
    cluster_health.assess_health(made)
    assert made.health == "degraded"
    assert made.reasons[:2] == [
        "group 1000000 (audit) has no leader: requests that must be audited first are rejected",
        "node n1 cannot reach the audit log; its spool contains 2 audit events",
    ]
    assert made.reasons[-1] == "node n1 has lost 1 audit event since it started"


def test_cluster_is_unavailable_when_a_group_has_no_leader() -> None:
    made = reply(leader="")
    assert made.health == "unavailable"
    assert list(made.reasons) == [
        "group 0 (control) has no leader",
        "group 1 (shard) has no leader",
        RECOVER,
    ]


@pytest.mark.parametrize("state", ["missing", "failed"])
def test_lost_replica_is_named_by_group_and_node(state: str) -> None:
    assert f"group 1: the replica on node 02 is {state}" in reply(member=state).reasons


def view(group: int, term: int, *, leads: bool, applied: int = 0) -> pb.NodeStatusReply:
    made = pb.NodeStatusReply()
    info = made.groups.add(group=group, term=term, leader="01" if leads else "", applied_index=applied)
    info.members.add(node="01", state="leader" if leads else "unknown")
    return made


def test_group_is_shown_as_its_leader_of_the_highest_term_sees_it() -> None:
    made = pb.ClusterStatusReply()
    views = [
        view(0, 3, leads=True),
        view(0, 5, leads=True),
        view(0, 9, leads=False),
        view(1, 2, leads=False, applied=4),
    ]
    status._add_groups(made, (0, 1, 2), views)  # type: ignore[arg-type]
    assert [(g.group, g.term, g.kind) for g in made.groups] == [(0, 5, ""), (1, 2, ""), (2, 0, "shard")]


@pytest.mark.parametrize(
    ("copies", "shares", "whole", "survived"),
    [("bc", "bcd", "a", 2), ("bc", "bc", "a", 1), ("b", "", "ab", 1), ("bB", "bBcd", "a", 1), ("bc", "", "a", 0)],
)
def test_status_says_if_the_metadata_survives_fewer_disks_than_the_blocks(copies, shares, whole, survived) -> None:
    """The metadata is on disk a. The devices b and B share a disk."""
    first = [pb.DiskSet(disks=["a"])]
    storage = {"metadata_copies": list(copies), "key_shares": list(shares), "whole_keys": list(whole)}
    answer = pb.NodeStatusReply(
        storage={"data_disks": first, "key_disks": first, **storage},
        devices=[{"id": name, "disks": [{"disks": [name.lower()]}]} for name in "abBcd"],
        redundancy={"stored": {"device_failures_tolerated": 2}},
    )
    made = pb.ClusterStatusReply(nodes=[{"name": "n1"}], redundancy={"blocks_degraded": 0})
    add_protection(made, [answer])
    assert made.redundancy.stored.metadata_disk_failures_tolerated == survived
    assert (f"only {survived} disk" in render_protection(made)) == (survived < 2)
