"""What the daemons tell becomes what an upgrade waits for."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from dwd.api.admin.rpc.status import group_info
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, NodeId, ReplicaId, Stamp, hex_id
from dwd.features.upgrade.core.snapshot import (
    ClusterSnapshot,
    explain_not_caught_up,
    explain_pending_repair,
    explain_quorum_loss,
    explain_unhealthy,
)
from dwd.features.upgrade.rpc.snapshot import build_snapshot
from dwd.meta.core.control.rows import DeviceRow, DeviceState
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.raft.core.types import Member, MemberRole, Role
from tests.support.fakes.job_cluster import MemoryMachine, admission

SHARD = GroupId(1)
N1, N2 = NodeId(1), NodeId(2)


def told(node: NodeId, *, leads: bool, applied: int = 9, term: int = 2, short: int = 0) -> pb.NodeStatusReply:
    members = [pb.MemberInfo(node=hex_id(one), state="leader" if leads and one == node else "") for one in (N1, N2)]
    return pb.NodeStatusReply(
        node=pb.NodeInfo(version="1.1.0"),
        groups=[
            pb.GroupInfo(group=group, term=term, commit_index=applied, applied_index=applied, members=members)
            for group in (CONTROL_GROUP, SHARD)
        ],
        shards=[pb.ShardFigures(group=SHARD, leads=True, blocks_short=short)] if leads else [],
        devices=[pb.DeviceInfo(id=hex_id(node), state="active")],
    )


def seen(
    first: pb.NodeStatusReply | None, second: pb.NodeStatusReply, third_device=DeviceState.LOST
) -> ClusterSnapshot:
    control = MemoryMachine(CONTROL_GROUP)
    for node in (N1, N2):
        control.send(admission(node), None, unix_ms=0)
    devices = tuple(
        DeviceRow(
            device=DeviceId(number),
            node=node,
            weight=1,
            capacity_bytes=1,
            state=state,
            state_since=Stamp(0),
            reason="",
            rack="",
        )
        for number, node, state in ((1, N1, DeviceState.ACTIVE), (2, N2, DeviceState.ACTIVE), (3, N2, third_device))
    )
    replies = {N2: second} | ({N1: first} if first else {})
    return build_snapshot(replace(control.topology(), devices=devices), (CONTROL_GROUP, SHARD), replies)


def test_node_is_caught_up_once_it_has_applied_what_was_committed_when_it_returned() -> None:
    early = seen(told(N1, leads=True), told(N2, leads=False, applied=5))
    assert (
        explain_not_caught_up(early, early.nodes["n2"], early.commit_indexes())
        == "n2 is behind in the control group, group 1"
    )
    later = seen(told(N1, leads=True, applied=20, short=3), told(N2, leads=False))
    assert not explain_not_caught_up(later, later.nodes["n2"], early.commit_indexes())
    assert (explain_unhealthy(later), explain_pending_repair(later, 3)) == ("", "")
    assert explain_pending_repair(later) == "repair is pending for 3 blocks"


def test_nothing_counts_as_well_that_nobody_has_told() -> None:
    snapshot = seen(None, told(N2, leads=False))
    assert explain_unhealthy(snapshot) == "no response from n1"
    assert explain_unhealthy(snapshot, apart={"n1"}) == "no leader for the control group, group 1"
    assert "some shards have not reported" in explain_pending_repair(snapshot)


def test_a_deposed_leader_is_not_believed() -> None:
    snapshot = seen(told(N1, leads=True, applied=20, term=3), told(N2, leads=True, applied=5))
    assert snapshot.commit_indexes() == {CONTROL_GROUP: 20, SHARD: 20}


def test_a_missing_device_and_a_quarantined_replica_keep_a_node_from_arriving() -> None:
    reply = told(N2, leads=False)
    reply.groups[1].quarantined = "its digest differs"
    assert explain_unhealthy(seen(told(N1, leads=True), reply)) == "n2 is behind in group 1"
    del reply.devices[:]
    assert explain_unhealthy(seen(told(N1, leads=True), reply)) == f"device {hex_id(2)} of n2 is missing"


@pytest.mark.parametrize(
    ("roles", "going", "stops"),
    [
        ("voter voter voter witness witness", "n1 n4 n5", True),
        ("voter voter voter witness witness", "n1 n2", False),
        ("voter voter voter learner learner", "n1 n2", True),
        ("voter witness witness", "n1", True),
    ],
)
def test_witnesses_count_toward_a_quorum_that_includes_a_data_voter(roles: str, going: str, stops: bool) -> None:
    control, members = MemoryMachine(CONTROL_GROUP), []
    for number, role in enumerate(roles.split(), start=1):
        control.send(admission(NodeId(number)), None, unix_ms=0)
        member = Member(node=NodeId(number), replica=ReplicaId(number), role=MemberRole[role.upper()])
        members.append(
            Mock(member=member, match=1, state="replicate", last_contact_seconds=0, caught_up=True, in_sync=False)
        )
    ones = dict.fromkeys(("replica", "leader", "leader_node", "term", "commit", "applied", "last", "log_bytes"), 1)
    absent = dict.fromkeys(("quarantined", "alarm", "hibernating", "failed", "tail_doubt", "snapshot"))
    absent["is_short_of_log_space"] = False
    info = group_info(
        Mock(group=SHARD, role=Role.LEADER, members=members, configuration=Mock(outgoing=()), **ones, **absent)
    )
    assert [member.role for member in info.members] == roles.split()
    replies = {row.node: pb.NodeStatusReply(groups=[info]) for row in control.topology().nodes}
    assert bool(explain_quorum_loss(build_snapshot(control.topology(), [SHARD], replies), going.split())) == stops


@pytest.mark.parametrize("state", [DeviceState.LOST, DeviceState.RETIRED])
@pytest.mark.parametrize("suspects", [[], [hex_id(2)]])
def test_lost_and_unchecked_devices_are_noted_but_no_count_is_awaited(state: DeviceState, suspects: list[str]) -> None:
    leader = told(N1, leads=True)
    leader.uncounted_shards.append(SHARD)
    leader.redundancy.stored.suspect_devices.extend(suspects)
    snapshot = seen(leader, told(N2, leads=False), state)
    assert (explain_unhealthy(snapshot), explain_pending_repair(snapshot)) == ("", "")
    assert snapshot.may_lack_fragments == (state is DeviceState.LOST or bool(suspects))
