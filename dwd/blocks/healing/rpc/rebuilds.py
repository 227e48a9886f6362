"""The client and server of the gRPC service dwd.blocks.v1.Rebuilds, which carries rebuild requests."""

from typing import Any

import grpc

from dwd.base.clock import Clock
from dwd.base.ids import NodeId
from dwd.blocks.healing.rebuild_messages import NodeRebuilder, RebuildOrder, RebuildReport
from dwd.meta.codec import decode_value, encode_value
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.server import RpcServer

SERVICE = "dwd.blocks.v1.Rebuilds"
REBUILD = f"/{SERVICE}/Rebuild"
ORDER_SECONDS_MAX = 120.0
WORK_SHARE = 0.9
"""The share of the caller's timeout that a rebuild may use. The rest leaves time to reply if a device hangs."""


class GrpcRebuilds:
    """Sends rebuild requests to other nodes over gRPC. Implements `dwd.blocks.healing.rebuild_messages.Rebuilds`."""

    def __init__(self, channels: Channels, clock: Clock) -> None:
        self._channels, self._clock = channels, clock

    async def rebuild(self, node: NodeId, order: RebuildOrder, *, deadline: float) -> RebuildReport:
        method: Any = self._channels.to(node, ChannelKind.BULK).unary_unary(REBUILD)
        seconds = deadline - self._clock.monotonic()
        return decode_value(RebuildReport, await call(method, encode_value(order), seconds=seconds, mutation=False))


def serve_rebuilds(server: RpcServer, rebuilder: NodeRebuilder, clock: Clock) -> None:
    """Adds the service to a server that has not started yet. A request is canceled if its caller disconnects."""

    async def rebuild(request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
        seconds = min(context.time_remaining() or ORDER_SECONDS_MAX, ORDER_SECONDS_MAX)
        order = decode_value(RebuildOrder, request)
        return encode_value(await rebuilder.rebuild(order, deadline=clock.monotonic() + WORK_SHARE * seconds))

    server.add_generic(SERVICE, {"Rebuild": grpc.unary_unary_rpc_method_handler(rebuild)})
