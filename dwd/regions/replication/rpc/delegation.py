"""The client and server of the gRPC call with which a node asks another node to send a block to another region.

Only nodes of the same cluster may call the service, dwd.geo.v1.Delegation.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import grpc

from dwd.base.ids import NodeId
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.meta.codec import decode_value, encode_value
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.server import RpcServer
from dwd.regions.replication.messages import Acknowledgement, SendBlock

SERVICE = "dwd.geo.v1.Delegation"


async def call_delegate(channels: Channels, node: NodeId, order: SendBlock) -> Acknowledgement:
    """Asks another node to send a block, and waits as long as it answers pings. Raises DwError."""
    method: Any = channels.to(node, ChannelKind.BULK).unary_unary(f"/{SERVICE}/Send")
    answer = await call(method, encode_value(order), seconds=SLOW_LINK_SECONDS, mutation=False)
    return decode_value(Acknowledgement, answer)


def serve_delegation(server: RpcServer, send: Callable[[SendBlock], Awaitable[Acknowledgement]]) -> None:
    """Adds the service to a server that has not started. A transfer is cancelled when its caller goes away."""

    async def handle_request(request: bytes, _context: object) -> bytes:
        return encode_value(await send(decode_value(SendBlock, request)))

    server.add_generic(SERVICE, {"Send": grpc.unary_unary_rpc_method_handler(handle_request)})
