"""Runs gRPC calls of the admin API through the middleware, for callers with certificates or tokens.

The middleware checks each call, and records it, for example in the audit log.

Invariant: each call passes through the middleware only once. That happens on the node that receives the call from the
client. A node to which the call is forwarded skips the middleware.
"""

import asyncio
import inspect
import secrets
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from typing import Any
from urllib.parse import unquote

from google.protobuf import message_factory
from google.protobuf.message import DecodeError, Message

from dwd.api.admin.rpc.middleware import calls
from dwd.api.plugins.access import PREFIX, role_name
from dwd.api.plugins.registry import METHODS, method_descriptor
from dwd.base.errors import DwError, PermissionDenied
from dwd.meta.core.control.rows import Role
from dwd.net.keys.api_tokens import parse_bearer_token_id
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.admission import Behaviour
from dwd.net.rpc.guard import peer_of

MESSAGE_SECONDS = 1.0


def record_caller(request: Request, peer: Peer, role: Role | None) -> None:
    """Records the authenticated caller in the request."""
    request.who, request.role = str(peer), "" if role is None else role_name(role)
    request.credential = peer.name if peer.kind is PeerKind.BEARER else ""
    request.certificate = peer.key.hex()
    if peer.person and (note := f"subject={peer.person} ") not in request.notes:
        request.notes += note


class GrpcInterceptor:
    """Passes accepted and rejected calls to the middleware. Implements `dwd.net.rpc.admission.CallInterceptor`."""

    def __init__(self, middleware: Middleware, role_of: Callable[[Peer], Role]) -> None:
        self._middleware = middleware
        self._role_of = role_of

    def wrap(self, method: str, behaviour: Behaviour, *, takes_stream: bool) -> Behaviour:
        """Wraps a method so that its calls pass through the middleware. Calls forwarded by other nodes skip it."""
        access = METHODS.get(method)
        if access is None or not (access.roles or access.effect):
            return behaviour

        def is_forwarded(context: Any) -> bool:
            return bool(access.roles) and peer_of(context).kind is PeerKind.NODE

        async def handle_unary(message: Any, context: Any) -> Any:
            if is_forwarded(context):
                return await behaviour(message, context)
            run = calls.run_client_stream if takes_stream else calls.run_unary
            request = await self._build_and_check_request(method, context)
            return await run(self._middleware, request, message, lambda payload: behaviour(payload, context))

        async def handle_stream(message: Any, context: Any) -> AsyncGenerator[Any]:
            if is_forwarded(context):
                source = behaviour(message, context)
            else:
                request = await self._build_and_check_request(method, context)
                source = calls.run_server_stream(
                    self._middleware, request, message, lambda payload: behaviour(payload, context)
                )
            async with aclosing(source):
                async for reply in source:
                    yield reply

        return handle_stream if inspect.isasyncgenfunction(behaviour) else handle_unary

    async def refuse(
        self, method: str, context: Any, peer: Peer | None, error: DwError, message: Any = None
    ) -> DwError:
        """Reports a rejected call to the middleware, and returns the error to send to the caller.

        The middleware's pre-authentication checks still run. If they fail, their error replaces `error`. A call from
        another node skips them, and is reported only if `error` is PermissionDenied.
        """
        is_node = peer is not None and peer.kind is PeerKind.NODE
        if is_node and not isinstance(error, PermissionDenied):
            return error
        request = self._build_request(method, context, peer)
        try:
            if not is_node:
                await self._middleware.check_before_auth(request)
            if request.role and error.code == "access.role":
                await _populate_denied_request(request, message, context)
        except DwError as screened:
            error = screened
        finally:  # also if the caller leaves meanwhile
            self._middleware.refuse(request, error)
        return error

    async def _build_and_check_request(self, method: str, context: Any) -> Request:
        peer = peer_of(context)
        request = self._build_request(method, context, peer)
        try:
            if peer.kind is not PeerKind.NODE:
                await self._middleware.check_before_auth(request)
        except DwError as error:
            self._middleware.refuse(request, error)
            raise
        return request

    def _build_request(self, method: str, context: Any, peer: Peer | None) -> Request:
        headers = {name: value for name, value in context.invocation_metadata() or () if isinstance(value, str)}
        request = Request(
            door=Interface.GRPC,
            id=secrets.token_hex(8),
            address=_parse_peer_host(context.peer()),
            tls_version="1.2",
            headers=headers,
        )
        is_known = method in METHODS
        request = (
            calls.build_request(request, method.removeprefix(PREFIX))
            if is_known
            else request.create_sibling(method, Effect.LOOK)
        )
        if peer is None:
            request.credential = parse_bearer_token_id(headers.get("authorization", ""))
        else:
            record_caller(request, peer, self._find_role(peer))
        return request

    def _find_role(self, peer: Peer) -> Role | None:
        if peer.kind in {PeerKind.OPERATOR, PeerKind.BEARER}:
            with suppress(DwError):
                return self._role_of(peer)
        return None


async def _populate_denied_request(request: Request, message: Any, context: Any) -> None:
    """Copies the details of a denied call from its message into `request`.

    For a stream or a call with a token, the message has not been read yet, so this function reads it.
    """
    with suppress(TimeoutError, DecodeError, KeyError):
        if not isinstance(message, Message):
            async with asyncio.timeout(MESSAGE_SECONDS):
                message = await context.read()
        if isinstance(message, bytes):
            method = method_descriptor(request.action)
            message = message_factory.GetMessageClass(method.input_type).FromString(message)
        if isinstance(message, Message):
            calls.populate_request(request, message)


def _parse_peer_host(peer: str) -> str:
    """Extracts the host from a gRPC peer such as "ipv4:10.0.0.1:5000" or "ipv6:%5B::1%5D:5000"."""
    return unquote(peer).partition(":")[2].rpartition(":")[0].strip("[]")
