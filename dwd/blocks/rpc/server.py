"""The gRPC service of this node's fragments. Register it with `FragmentServer(...).add_to(rpc_server)`."""

from collections.abc import Awaitable, Callable
from typing import Any

import grpc

from dwd.base.ids import DeviceId, parse_hex_id
from dwd.blocks.rpc import wire
from dwd.blocks.rpc.handler import FragmentHandler
from dwd.net.rpc.bulk.listener import BulkListener
from dwd.net.rpc.bulk.tickets import PART
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.server import RpcServer
from dwd.runtime.files import Buffer

type Context = "grpc.aio.ServicerContext[Any, Any]"
type PassOn = Callable[[DeviceId, BulkListener, Context], Awaitable[None]]
"""A callback that forwards a request for a bulk socket to the process that serves the device.

A bulk socket is a direct connection that carries fragments without gRPC.
"""


class FragmentServer(FragmentHandler):
    def add_to(self, server: RpcServer, bulk: BulkListener | None = None, pass_on: PassOn | None = None) -> None:
        """Registers the service before the server starts. With `bulk` it offers bulk sockets too."""
        methods: dict[str, grpc.RpcMethodHandler[Any, Any]]
        methods = {"Exchange": grpc.stream_stream_rpc_method_handler(self._serve_exchange)}
        if bulk is not None:

            async def offer_bulk_socket(_: object, context: Context) -> None:
                device = next((str(value) for key, value in context.invocation_metadata() or () if key == PART), "")
                if pass_on is not None and device:
                    await pass_on(DeviceId(parse_hex_id(device)), bulk, context)
                else:
                    await bulk.serve(context, self.serve, has_parts=pass_on is not None)

            methods[bulk.mode.method("Lane")] = grpc.stream_stream_rpc_method_handler(offer_bulk_socket)
        server.add_generic(wire.SERVICE, methods)

    async def _serve_exchange(self, _: object, context: Context) -> None:
        await self.serve(GrpcServed[Buffer](context))
