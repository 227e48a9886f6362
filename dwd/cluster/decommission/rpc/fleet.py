"""Fetches the state of all Raft groups and devices over gRPC, as `dwctl raft status` and `dwctl cluster status` do."""

from collections.abc import Mapping

from dwd.base.ids import AUDIT_GROUP, CONTROL_GROUP, DeviceId, GroupId, NodeId, ReplicaId, parse_hex_id
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.decommission.core.node_reports import NodeReports
from dwd.cluster.decommission.rpc.node_reports import SOUND, decode_node_reports, decode_spaces, find_lagging
from dwd.meta.core.audit.commands import FOUNDED_KIND
from dwd.meta.core.control.rows import Liveness
from dwd.meta.view import ControlView
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2, admin_pb2_grpc, consensus_pb2, consensus_pb2_grpc
from dwd.raft.core.types import Configuration, Member, MemberRole
from dwd.runtime.concurrency import fan_out

GROUPS_SECONDS = 10.0
NODE_SECONDS = 3.0
ASKED_AT_ONCE = 16


class GrpcFleet:
    """The gRPC `Fleet`, which asks this node's own API for Raft groups and health, and each node for device space."""

    def __init__(self, node: NodeId, channels: Channels, view: ControlView) -> None:
        self._node = node
        self._channels = channels
        self._view = view

    async def groups(self) -> tuple[GroupFacts, ...]:
        """Fetches the status of every Raft group."""
        stub = consensus_pb2_grpc.ConsensusStub(self._channels.to(self._node))
        request = consensus_pb2.RaftStatusRequest()
        reply = await call(stub.RaftStatus, request, seconds=GROUPS_SECONDS, mutation=False)
        return tuple(_decode_group(group) for group in reply.groups)

    async def troubles(self) -> tuple[str, ...]:
        """Fetches the reasons why the cluster is unhealthy. The result is empty if it is healthy."""
        stub = admin_pb2_grpc.AdminStub(self._channels.to(self._node))
        reply = await call(stub.ClusterStatus, admin_pb2.ClusterStatusRequest(), seconds=GROUPS_SECONDS, mutation=False)
        return () if reply.health == "healthy" else tuple(reply.reasons)

    async def spaces(self) -> Mapping[DeviceId, Space]:
        """Fetches the free, used and total space of the devices on all nodes that respond."""
        return decode_spaces((await self._fetch_statuses()).values(), only_readable=False)

    async def reports(self) -> NodeReports:
        """Fetches what the survival model needs to know of each node that responds."""
        groups = [CONTROL_GROUP, *(shard.group for shard in self._view.topology().shard_map.ranges)]
        if self._view.has_records(FOUNDED_KIND):
            groups.append(AUDIT_GROUP)
        return decode_node_reports(await self._fetch_statuses(), groups)

    async def _fetch_statuses(self) -> dict[NodeId, admin_pb2.NodeStatusReply]:
        async def fetch_status(node: NodeId) -> admin_pb2.NodeStatusReply:
            stub = admin_pb2_grpc.AdminStub(self._channels.to(node))
            return await call(stub.NodeStatus, admin_pb2.NodeStatusRequest(), seconds=NODE_SECONDS, mutation=False)

        nodes = (row.node for row in self._view.topology().nodes if row.liveness is Liveness.UP)
        return await fan_out(nodes, fetch_status, at_once=ASKED_AT_ONCE)


def _decode_group(message: consensus_pb2.RaftGroup) -> GroupFacts:
    members = tuple(
        Member(
            node=NodeId(parse_hex_id(member.node)),
            replica=ReplicaId(parse_hex_id(member.replica)),
            role=MemberRole[member.role.upper()],
            priority=member.priority,
        )
        for member in message.members
    )
    outgoing = tuple(member.replica for member, info in zip(members, message.members, strict=True) if info.outgoing)
    working = [member for member in message.members if member.state in SOUND]
    configuration = Configuration(members=members, outgoing=outgoing)
    reported = ((member, member.own.tail_doubt) for member in working)
    lagging, far_behind = find_lagging(
        reported,
        message.commit_index,
        len(configuration.voters()),
        has_alarm=any(member.own.alarm for member in message.members),
    )
    return GroupFacts(
        group=GroupId(message.group),
        leader=NodeId(parse_hex_id(message.leader)) if message.leader else NodeId(0),
        configuration=configuration,
        working=frozenset(NodeId(parse_hex_id(member.node)) for member in working),
        lagging=lagging,
        far_behind=far_behind,
    )
