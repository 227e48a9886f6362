"""The client and server of the gRPC service dwd.blocks.v1.Pins, which reports the blocks that running reads need."""

from typing import Any

import grpc

from dwd.base.ids import NodeId
from dwd.blocks.pins.messages import ASK_SECONDS, AskPins, PinAnswer, PinQuery
from dwd.meta.codec import decode_value, encode_value
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.server import RpcServer

SERVICE = "dwd.blocks.v1.Pins"


async def query_peer_pins(channels: Channels, node: NodeId, query: PinQuery) -> PinAnswer:
    """Sends a pin query to another node, and returns its response.

    Raises DwError if the node does not respond.
    """
    method: Any = channels.to(node, ChannelKind.URGENT).unary_unary(f"/{SERVICE}/Ask")
    return decode_value(PinAnswer, await call(method, encode_value(query), seconds=ASK_SECONDS, mutation=False))


def serve_pins(server: RpcServer, answer: AskPins) -> None:
    """Adds the service to a server that has not started yet."""

    async def handle_query(request: bytes, _context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
        return encode_value(await answer(decode_value(PinQuery, request)))

    server.add_generic(SERVICE, {"Ask": grpc.unary_unary_rpc_method_handler(handle_query)})
