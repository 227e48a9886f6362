"""Calls this node's admin API in process, for the console, the REST API, runbooks and self-tests.

Invariants, which also hold for calls over gRPC:
* A call is authorized before its fields are validated.
* Even if a call is denied, its audit record describes what was requested.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Any

from google.protobuf.message import Message

from dwd.api.admin.rpc.handlers import Servicers, resolve_method
from dwd.api.admin.rpc.middleware import calls
from dwd.api.admin.rpc.middleware.interceptor import record_caller
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, require_may_call
from dwd.base.errors import DwError, PermissionDenied
from dwd.base.frozen import frozen
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.net.pki.peers import Peer
from dwd.net.rpc.guard import bind_caller


class AdminCall:
    """One call of an admin API method, such as "Jobs/SetJob".

    `message` is a function that builds the request message, or the first message of a stream. It may raise
    InvalidArgument.
    """

    def __init__(self, origin: Request, peer: Peer, role: Role, method: str, message: Callable[[], Message]) -> None:
        self.peer, self.role, self.message = peer, role, message
        self.request = calls.build_request(origin, method)
        record_caller(self.request, peer, role)


@frozen(kw_only=False)
class AdminInvoker:
    """Runs admin calls in process. Methods raise PermissionDenied, Unavailable, and middleware or servicer errors."""

    servicers: Servicers
    middleware: Middleware
    ensure_fresh: Callable[[], Awaitable[None]] | None = None
    """Checks that the local replica of the control Raft group is up to date, and raises Unavailable if not.

    If the field is None, the check is skipped.
    """

    async def authorize(self, request: Request, role: Role, message: Callable[[], Message]) -> None:
        """Checks that the role may call the method, and that the control group's local replica is up to date.

        It does not pass the outcome to the middleware. Code that calls this method directly must do that itself, so
        that `request` is recorded.
        """
        method = PREFIX + request.action
        try:
            require_may_call(role, method)
        except PermissionDenied:
            with suppress(DwError):
                calls.populate_request(request, message())
            raise
        if self.ensure_fresh is not None and not METHODS[method].without_control:
            await self.ensure_fresh()

    async def unary(self, call: AdminCall, *, dry_run: bool = False) -> Any:
        """Calls a unary method and returns its reply. A dry run is checked and recorded, but skips the servicer."""
        behaviour = await self._authorize_and_bind(call, dry_run=dry_run)
        with bind_caller(call.peer):
            return await calls.run_unary(self.middleware, call.request, call.message(), behaviour)

    async def poll(self, call: AdminCall) -> Any:
        """Calls a method that reads the cluster's state. The call is authorized, but skips the other middleware checks.

        It is recorded only if it is refused.
        """
        behaviour, message = await self._authorize_and_bind(call), call.message()
        calls.populate_request(call.request, message)
        with bind_caller(call.peer), self.middleware.record_denials(call.request):
            return await behaviour(message)

    async def stream(self, call: AdminCall) -> AsyncGenerator[Any]:
        """Calls a server-streaming method, and yields its replies."""
        behaviour = await self._authorize_and_bind(call)
        async with aclosing(
            calls.run_server_stream(self.middleware, call.request, call.message(), behaviour)
        ) as replies:
            while True:
                with bind_caller(call.peer):
                    reply = await anext(replies, None)
                if reply is None:
                    return
                yield reply

    async def upload(self, call: AdminCall, messages: AsyncIterator[Message]) -> Any:
        """Calls a client-streaming method. `messages` is the whole stream, including the call's first message."""
        behaviour = await self._authorize_and_bind(call)
        with bind_caller(call.peer):
            return await calls.run_client_stream(self.middleware, call.request, messages, behaviour)

    async def _authorize_and_bind(self, call: AdminCall, *, dry_run: bool = False) -> Callable[[Any], Any]:
        with self.middleware.record_denials(call.request):
            await self.authorize(call.request, call.role, call.message)
        method = _skip_servicer if dry_run else await resolve_method(self.servicers, call.request.action)
        return lambda message: method(message, None)


async def _skip_servicer(_message: Message, _context: None) -> None:
    """Stands in for the servicer in a dry run."""
