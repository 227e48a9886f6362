"""Finds the nodes that are catching up with their Raft groups, for the cluster status."""

from collections.abc import Iterable, Mapping

from dwd.base.ids import NodeId, hex_id
from dwd.cluster.decommission.rpc.node_reports import FAR_BEHIND_ENTRIES
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.raft.status import SnapshotStage


def list_catching_up(groups: Iterable[pb.GroupInfo], replies: Mapping[NodeId, pb.NodeStatusReply]) -> list[pb.CatchUp]:
    """Returns the progress of each responding node that is behind. `groups` are the leaders' views."""
    leading = {group.group: group for group in groups}
    nodes = (_measure_node(hex_id(node), reply, leading) for node, reply in sorted(replies.items()))
    return [node for node in nodes if node.groups_behind]


def _measure_node(node: str, reply: pb.NodeStatusReply, leading: Mapping[int, pb.GroupInfo]) -> pb.CatchUp:
    progress = pb.CatchUp(node=node)
    for own in reply.groups:
        group = leading.get(own.group, pb.GroupInfo())
        if (member := next((member for member in group.members if member.node == node), None)) is None:
            continue
        progress.groups += 1
        entries_behind = group.commit_index - own.applied_index
        if own.HasField("snapshot") and own.snapshot.stage != SnapshotStage.QUEUED:
            progress.snapshots.append(own.snapshot)
        elif own.HasField("snapshot") or member.state == "snapshot":
            progress.snapshots_queued += 1
        elif entries_behind > FAR_BEHIND_ENTRIES and member.state not in {"missing", "failed"}:
            progress.entries_behind += entries_behind
        else:
            continue
        progress.groups_behind += 1
    return progress
