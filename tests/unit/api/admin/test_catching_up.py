"""The cluster status shows how far a node has caught up."""

from dwctl.views.status_page import summary_lines
from dwd.api.admin.rpc.catching_up import list_catching_up
from dwd.base.ids import hex_id
from dwd.base.units import MIB
from dwd.pb.admin.v1 import admin_pb2 as pb

COMMIT = 50_000


def show(states, views):
    """Returns the lines about a node whose replicas report `views`, and are in `states` according to the leaders."""
    groups = [
        pb.GroupInfo(group=group, commit_index=COMMIT, members=[pb.MemberInfo(node=hex_id(3), state=state)])
        for group, state in enumerate(states)
    ]
    own = pb.NodeStatusReply(groups=[pb.GroupInfo(group=group, **view) for group, view in enumerate(views)])
    status = pb.ClusterStatusReply(
        nodes=[pb.NodeInfo(id=hex_id(3), name="n3")], catching_up=list_catching_up(groups, {3: own})
    )
    return [line for line in summary_lines(status) if line.startswith("catching up")]


def test_status_shows_transfers_the_queue_and_the_entries_left():
    views = [
        {"applied_index": COMMIT},
        {"snapshot": pb.IncomingSnapshot(group=1, stage="receiving", bytes_done=MIB, bytes_total=4 * MIB)},
        {"snapshot": pb.IncomingSnapshot(group=2, stage="no space")},
        {"snapshot": pb.IncomingSnapshot(group=3, stage="queued")},
        {},
        {"applied_index": 20_000},
    ]
    assert show(["replicate", *["snapshot"] * 4, "replicate"], views) == [
        (
            "catching up: n3 has 1 of 6 groups up to date; group 1 at 25% of 4 MiB; "
            "group 2 waits for free space in data_dir; 2 snapshots waiting; 30,000 log entries to apply"
        )
    ]


def test_ordinary_lag_and_failed_replicas_are_not_catching_up():
    assert show(["replicate", "failed"], [{"applied_index": COMMIT - 500}, {}]) == []
