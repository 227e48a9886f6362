"""Implements the client and server of the gRPC service "Migrating".

An upgrade job uses it to query a node's data format versions, dry-run migrations, and truncate Raft logs. Only nodes
may call it (`dwd.api.plugins.access`).
"""

from collections.abc import Mapping
from typing import Any

import grpc

from dwd.base.ids import GroupId, LogIndex, NodeId
from dwd.base.limits import CALL_SECONDS
from dwd.features.upgrade.migrations.local import LocalMigrations
from dwd.features.upgrade.migrations.ports import LONG_SECONDS, HeldGroup, NodeVersions
from dwd.meta.store.dry_run import DryRunResult
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.upgrade.v1 import migrating_pb2 as pb
from dwd.pb.upgrade.v1 import migrating_pb2_grpc


class GrpcMigrating:
    """Sends migration requests to nodes over gRPC, even to the local node.

    Implements `dwd.features.upgrade.migrations.ports.MigratingNodes`.
    """

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def tell(self, node: NodeId) -> NodeVersions:
        """Returns the node's migration checksums and replica versions."""
        reply = await call(
            self._stub(node).TellVersions, pb.TellVersionsRequest(), seconds=CALL_SECONDS, mutation=False
        )
        replicas = (
            HeldGroup(group=GroupId(replica.group), version=replica.version, leads=replica.leads)
            for replica in reply.groups
        )
        return NodeVersions(checksums=dict(reply.checksums), groups=tuple(replicas))

    async def rehearse(self, node: NodeId, group: GroupId, version: int) -> DryRunResult:
        """Asks the node to dry-run the migrations to `version` on a copy of the group."""
        request = pb.RehearseRequest(group=group, version=version)
        reply = await call(self._stub(node).Rehearse, request, seconds=LONG_SECONDS, mutation=False)
        return DryRunResult(rows=reply.rows, seconds=reply.seconds, fault=reply.fault)

    async def cut_logs(self, node: NodeId, marks: Mapping[GroupId, LogIndex]) -> None:
        """Asks the node to truncate each group's Raft log through its index in `marks`."""
        request = pb.CutLogsRequest(marks={int(group): index for group, index in marks.items()})
        await call(self._stub(node).CutLogs, request, seconds=LONG_SECONDS, mutation=False)

    def _stub(self, node: NodeId) -> migrating_pb2_grpc.MigratingAsyncStub:
        return migrating_pb2_grpc.MigratingStub(self._channels.to(node))


class MigratingService(migrating_pb2_grpc.MigratingServicer):
    def __init__(self, local: LocalMigrations) -> None:
        self._local = local

    def register(self, server: grpc.aio.Server) -> None:
        migrating_pb2_grpc.add_MigratingServicer_to_server(self, server)

    async def TellVersions(self, request: pb.TellVersionsRequest, context: Any) -> pb.TellVersionsReply:
        versions = self._local.tell()
        replicas = [
            pb.HeldGroup(group=replica.group, version=replica.version, leads=replica.leads)
            for replica in versions.groups
        ]
        return pb.TellVersionsReply(checksums=versions.checksums, groups=replicas)

    async def Rehearse(self, request: pb.RehearseRequest, context: Any) -> pb.RehearseReply:
        result = await self._local.rehearse(GroupId(request.group), request.version)
        return pb.RehearseReply(rows=result.rows, seconds=result.seconds, fault=result.fault)

    async def CutLogs(self, request: pb.CutLogsRequest, context: Any) -> pb.CutLogsReply:
        await self._local.cut_logs({GroupId(group): LogIndex(index) for group, index in request.marks.items()})
        return pb.CutLogsReply()
