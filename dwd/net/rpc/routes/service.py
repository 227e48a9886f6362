"""Answers the connectivity probes of other nodes, and relays their connections to a third node.

Invariant: when this node relays, it connects only to the gRPC listener of a cluster member, and never through another
relay.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from dwd.base.errors import DeadlineExceeded, InvalidArgument
from dwd.base.ids import NodeId
from dwd.net.rpc.channels import Directory
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.options import HANDSHAKE_MS
from dwd.net.rpc.routes.tunnel import CallPipe, open_tcp_pipe, splice_pipes
from dwd.net.rpc.server import RpcServer
from dwd.pb.rpc.v1 import routes_pb2 as pb
from dwd.pb.rpc.v1 import routes_pb2_grpc as wire

if TYPE_CHECKING:
    from dwd.net.rpc.guard import Context


class RoutingService(wire.RoutingServicer):
    """Serves echo and tunnel calls. It calls `missed_by` with each node that reports trouble reaching this one."""

    def __init__(self, directory: Directory, missed_by: Callable[[NodeId], None]) -> None:
        self._directory, self._missed_by = directory, missed_by

    def register(self, server: RpcServer) -> None:
        server.add(lambda grpc_server: wire.add_RoutingServicer_to_server(self, grpc_server))

    async def Echo(self, request: pb.Padding, context: Context) -> pb.Padding:
        if request.suspected and (caller := peer_of(context).node_id) is not None:
            self._missed_by(caller)
        return request

    async def Tunnel(self, request_iterator: object, context: Context) -> None:  # type: ignore[override] # it writes
        """Relays the stream to the node that its first message names."""
        call: GrpcServed[pb.Segment] = GrpcServed(context)
        try:
            async with asyncio.timeout(HANDSHAKE_MS / 1000):
                first = await call.read()
        except TimeoutError:
            raise DeadlineExceeded("rpc.deadline", "the caller did not specify a target node in time") from None
        if first is None or not first.node:
            raise InvalidArgument("rpc.tunnel_malformed", "the first message must specify the target node")
        async with open_tcp_pipe(self._directory.address(NodeId(first.node))) as far:
            await splice_pipes(CallPipe(call), far)
