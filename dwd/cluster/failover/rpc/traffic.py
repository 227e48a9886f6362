"""Asks a node whether clients still use it."""

from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import topology_pb2, topology_pb2_grpc

ASK_SECONDS = 2.0


class GrpcTraffic:
    """Asks a node over gRPC how many requests it is still serving (`dwd.cluster.failover.context.Traffic`)."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    async def requests_left(self, node: NodeId) -> int | None:
        stub = topology_pb2_grpc.TopologyStub(self._channels.to(node))
        reply = await call(stub.TellTraffic, topology_pb2.TellTrafficRequest(), seconds=ASK_SECONDS, mutation=False)
        return reply.requests if reply.closed else None
