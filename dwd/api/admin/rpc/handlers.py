"""Serves the admin API's services over gRPC. Each servicer is loaded when its first call passes the access checks."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

import grpc
from google.protobuf import message_factory

from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import BUILDS, METHODS, method_descriptor

Servicers = Callable[[str], Awaitable[Any]]
"""Returns the servicer for a key of `BUILDS`, such as "Jobs". Raises Unavailable."""


async def resolve_method(servicers: Servicers, method: str) -> Any:
    """Returns the bound method that serves a call such as "Jobs/StartJob"."""
    service, _, name = method.partition("/")
    return getattr(await servicers(method if method in BUILDS else service), name)


class AdminHandlers(grpc.GenericRpcHandler):
    """Finds the handler for each method of the admin API."""

    def __init__(self, servicers: Servicers) -> None:
        self._servicers = servicers

    def register(self, server: grpc.aio.Server) -> None:
        server.add_generic_rpc_handlers((self,))

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any] | None:
        """Returns the gRPC handler for a call, or None if the method is not part of the admin API."""
        if handler_call_details.method not in METHODS:
            return None
        method = handler_call_details.method.removeprefix(PREFIX)
        descriptor = method_descriptor(method)

        async def serve_unary(request: Any, context: Any) -> Any:
            return await (await resolve_method(self._servicers, method))(request, context)

        async def serve_stream(request: Any, context: Any) -> AsyncGenerator[Any]:
            async with aclosing((await resolve_method(self._servicers, method))(request, context)) as source:
                async for message in source:
                    yield message

        return _HANDLERS[descriptor.client_streaming, descriptor.server_streaming](
            serve_stream if descriptor.server_streaming else serve_unary,
            message_factory.GetMessageClass(descriptor.input_type).FromString,
            message_factory.GetMessageClass(descriptor.output_type).SerializeToString,
        )


_HANDLERS: dict[tuple[bool, bool], Callable[..., grpc.RpcMethodHandler[Any, Any]]] = {
    (False, False): grpc.unary_unary_rpc_method_handler,
    (False, True): grpc.unary_stream_rpc_method_handler,
    (True, False): grpc.stream_unary_rpc_method_handler,
    (True, True): grpc.stream_stream_rpc_method_handler,
}
