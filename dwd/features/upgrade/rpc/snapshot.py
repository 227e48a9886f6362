"""Collects the status of every daemon into a `ClusterSnapshot`, which an upgrade uses to decide its next step.

It uses only calls that the previous release supports, because the nodes may still run it.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId, group_kind, hex_id, parse_hex_id
from dwd.cluster.decommission.rpc.node_reports import decode_members
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, GroupSnapshot, NodeSnapshot
from dwd.features.upgrade.ports import SWITCH_VALID_SECONDS
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, NodeRow
from dwd.meta.core.vote_successor import find_vote_successor
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 5.0
ASKED_AT_ONCE = 64
_SERVING = frozenset({"active", "full", "read_only"})
_GIVEN_UP = frozenset({DeviceState.LOST, DeviceState.RETIRED})


async def take_snapshot(channels: Channels, topology: Topology, groups: Sequence[GroupId]) -> ClusterSnapshot:
    """Queries all nodes. `groups` lists every Raft group that should exist."""
    replies: dict[NodeId, pb.NodeStatusReply] = {}

    async def fetch_status(row: NodeRow) -> None:
        with suppress(DwError):
            stub = admin_pb2_grpc.AdminStub(channels.to(row.node))
            replies[row.node] = await call(stub.NodeStatus, pb.NodeStatusRequest(), seconds=ASK_SECONDS, mutation=False)

    await for_each_concurrent(topology.nodes, fetch_status, at_once=ASKED_AT_ONCE)
    return build_snapshot(topology, groups, replies)


async def restart_daemon(channels: Channels, node: NodeId, run: int) -> int:
    """Implements `Cluster.restart`. Only this call is unknown to the previous release."""
    stub, request = admin_pb2_grpc.AdminStub(channels.to(node)), pb.RestartDaemonRequest(run=run)
    reply: pb.RestartDaemonReply = await call(stub.RestartDaemon, request, seconds=SWITCH_VALID_SECONDS, mutation=False)
    return reply.run


def build_snapshot(
    topology: Topology, groups: Sequence[GroupId], told: Mapping[NodeId, pb.NodeStatusReply]
) -> ClusterSnapshot:
    """Builds a snapshot from the nodes' replies. If two nodes claim to lead a Raft group, the higher term wins."""
    names = {hex_id(row.node): row.name for row in topology.nodes}
    claims = sorted(
        (info for reply in told.values() for info in reply.groups if _is_from_leader(info)), key=lambda info: info.term
    )
    led = {
        GroupId(info.group): GroupSnapshot(
            commit=info.commit_index,
            members=frozenset(names[m.node] for m in info.members if m.node in names),
            learners=frozenset(names[m.node] for m in info.members if m.node in names and m.role == "learner"),
            witnesses=frozenset(names[m.node] for m in info.members if m.node in names and m.role == "witness"),
            successor=_find_successor(topology, info),
        )
        for info in claims
    }
    short = {info.group: info.blocks_short for reply in told.values() for info in reply.shards if info.leads}
    shards = [group for group in groups if group_kind(group) == "shard"]
    expected_devices: dict[NodeId, list[str]] = {}
    for device in topology.devices:
        if device.state not in _GIVEN_UP:
            expected_devices.setdefault(device.node, []).append(hex_id(device.device))
    return ClusterSnapshot(
        nodes={
            row.name: _build_node_snapshot(row, told.get(row.node), expected_devices.get(row.node, []))
            for row in topology.nodes
        },
        groups={group: led.get(group) for group in groups},
        short=sum(short[group] for group in shards) if all(group in short for group in shards) else None,
        may_lack_fragments=any(device.state is DeviceState.LOST for device in topology.devices)
        or any(reply.redundancy.stored.suspect_devices for reply in told.values()),
    )


def _build_node_snapshot(row: NodeRow, reply: pb.NodeStatusReply | None, devices: Sequence[str]) -> NodeSnapshot:
    if reply is None:
        return NodeSnapshot(row=row)
    states = dict.fromkeys(devices, "missing") | {
        device.id: device.state for device in reply.devices if device.id in devices
    }
    healthy = (
        group
        for group in reply.groups
        if not group.quarantined and all(m.state != "failed" for m in _find_own_members(group, row))
    )
    return NodeSnapshot(
        row=row,
        release=reply.node.version,
        uptime_seconds=reply.node.uptime_seconds,
        memory_bytes=max(reply.node.memory_bytes, reply.node.largest_child_bytes),
        child_failure=reply.node.child_failure,
        child_failure_age_seconds=reply.node.child_failure_age_seconds,
        needs_restart=bool(reply.node.pending_restart),
        leads=frozenset(GroupId(group.group) for group in reply.groups if _is_from_leader(group)),
        applied={GroupId(group.group): group.applied_index for group in healthy},
        faults=tuple(
            f"device {device} of {row.name} is {state}" for device, state in states.items() if state not in _SERVING
        ),
    )


def _find_successor(topology: Topology, group: pb.GroupInfo) -> str:
    """Returns the name of the mirror that is in sync and may take the only voter's vote, or an empty string."""
    in_sync = {parse_hex_id(member.node) for member in group.members if member.in_sync}
    if not in_sync:
        return ""
    mirror = find_vote_successor(topology, GroupId(group.group), decode_members(group))
    return node_name(topology, mirror.node) if mirror is not None and mirror.node in in_sync else ""


def _is_from_leader(group: pb.GroupInfo) -> bool:
    """Returns whether the report comes from the group's leader. Only a leader's report marks a member as "leader"."""
    return any(member.state == "leader" for member in group.members)


def _find_own_members(group: pb.GroupInfo, row: NodeRow) -> list[pb.MemberInfo]:
    return [member for member in group.members if member.node == hex_id(row.node)]
