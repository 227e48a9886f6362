"""Calls the `StateChecker` of other nodes over gRPC, to find and quarantine Raft replicas whose state has diverged."""

from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId
from dwd.meta.core.divergence import StateReport
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.meta.v1 import meta_pb2, meta_pb2_grpc


class GrpcStateCheck:
    """Asks other nodes over gRPC to report on or quarantine their replicas. Implements `StateCheckPeers`."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def report_state(
        self, node: NodeId, group: GroupId, replica: ReplicaId, index: LogIndex, *, seconds: float
    ) -> StateReport:
        """Fetches a replica's state hash at the checkpoint `index`, and any known corruption."""
        request = meta_pb2.TestifyRequest(group=group, replica=replica, index=index)
        reply = await call(self._stub(node).Testify, request, seconds=seconds, mutation=False)
        return StateReport(digest=reply.digest, rot=reply.rot, quarantined=reply.quarantined)

    async def quarantine(
        self, node: NodeId, group: GroupId, replica: ReplicaId, reason: str, *, seconds: float
    ) -> None:
        request = meta_pb2.QuarantineRequest(group=group, replica=replica, reason=reason)
        await call(self._stub(node).Quarantine, request, seconds=seconds, mutation=True)

    async def suspect(self, node: NodeId, group: GroupId, replica: ReplicaId, reason: str, *, seconds: float) -> None:
        """Tells the node that a replica of the group may have diverged."""
        request = meta_pb2.SuspectRequest(group=group, replica=replica, reason=reason)
        await call(self._stub(node).Suspect, request, seconds=seconds, mutation=False)

    def _stub(self, node: NodeId) -> meta_pb2_grpc.MetaAsyncStub:
        return meta_pb2_grpc.MetaStub(self._channels.to(node))
