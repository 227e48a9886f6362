"""Reads another node's clock over gRPC."""

from typing import Any

import grpc

from dwd.base.clock import Clock
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.server import RpcServer
from dwd.pb.raft.v1 import raft_pb2 as pb
from dwd.pb.raft.v1 import raft_pb2_grpc as wire


class GrpcClocks:
    """Reads other nodes' clocks (`PeerClocks`). `register` also serves this node's clock to its peers."""

    def __init__(self, channels: Channels, clock: Clock) -> None:
        self._channels = channels
        self._clock = clock

    def register(self, server: RpcServer) -> None:
        server.add(lambda grpc_server: wire.add_ClocksServicer_to_server(_Servicer(self._clock), grpc_server))

    async def unix_ms(self, node: NodeId, *, seconds: float) -> int:
        """Returns the node's wall clock time. Raises DwError."""
        stub = wire.ClocksStub(self._channels.to(node))
        reply = await call(stub.Read, pb.ReadClockRequest(), seconds=seconds, mutation=False)
        return reply.unix_ms


class _Servicer(wire.ClocksServicer):
    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    async def Read(
        self, request: pb.ReadClockRequest, context: grpc.aio.ServicerContext[Any, Any]
    ) -> pb.ReadClockReply:
        return pb.ReadClockReply(unix_ms=self._clock.unix_ms())
