"""Calls this node's admin API for a console user. Replies about cluster state are briefly cached and shared.

Requests are given as fields, and replies are the protobuf messages themselves, which templates read directly.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from copy import copy
from functools import partial
from typing import Any

from google.protobuf import message_factory

from dwd.api.admin.rpc.invoker import AdminCall, AdminInvoker
from dwd.api.admin.rpc.middleware import calls
from dwd.api.plugins.registry import method_descriptor
from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.net.pki.peers import Peer

SHARED_SECONDS = 1.0
"""How long a reply is cached for identical requests from the same role."""
SHARED_MAX = 64

Fields = Mapping[str, object]


class Api:
    """The admin API as pages use it. Its methods raise InvalidArgument, and what `AdminInvoker` raises."""

    def __init__(self, invoker: AdminInvoker, clock: Clock) -> None:
        self.origin = Request(door=Interface.CONSOLE)
        self._invoker = invoker
        self._clock = clock
        self._shared: dict[tuple[Role, str, bytes], _Shared] = {}

    def bind_request(self, origin: Request) -> Api:
        """Returns a copy of this API whose calls are recorded as parts of the HTTP request `origin`."""
        bound = copy(self)
        bound.origin = origin
        return bound

    async def call(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
        return await self._invoker.unary(self._build_call(peer, role, method, fields))

    async def look(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
        """Calls a read-only method.

        Reads of the cluster's state skip the middleware, and all viewers with the same role share the reply.
        """
        if calls.effect_of(method) is not Effect.LOOK:  # each object access is authorized and audited
            return await self.call(peer, role, method, fields)
        key = role, method, _build_request(method, fields).SerializeToString(deterministic=True)
        if (shared := self._shared.get(key)) is None:
            if len(self._shared) >= SHARED_MAX:
                del self._shared[next(iter(self._shared))]
            shared = self._shared[key] = _Shared()
        async with shared.asking:
            if self._clock.monotonic() >= shared.until:
                try:
                    shared.answer = await self._invoker.poll(self._build_call(peer, role, method, fields))
                except PermissionDenied:  # each viewer's refusal has a record of its own
                    raise
                except DwError as error:  # it is shared too, or all who wait would fail one after the other
                    shared.answer = error
                shared.until = self._clock.monotonic() + SHARED_SECONDS
        if isinstance(shared.answer, DwError):
            raise shared.answer.with_traceback(None)
        return shared.answer

    def forget(self) -> None:
        """Clears the cache of replies that viewers share. Call it after changing the cluster's state."""
        self._shared.clear()

    def stream(self, peer: Peer, role: Role, method: str, fields: Fields) -> AsyncGenerator[Any]:
        return self._invoker.stream(self._build_call(peer, role, method, fields))

    async def send(self, peer: Peer, role: Role, method: str, requests: AsyncIterator[Fields]) -> Any:
        """Calls a method that takes a stream of requests."""
        first = await anext(requests)

        async def build_messages() -> AsyncIterator[Any]:
            yield _build_request(method, first)
            async for fields in requests:
                yield _build_request(method, fields)

        return await self._invoker.upload(self._build_call(peer, role, method, first), build_messages())

    def _build_call(self, peer: Peer, role: Role, method: str, fields: Fields) -> AdminCall:
        return AdminCall(self.origin, peer, role, method, partial(_build_request, method, fields))


class _Shared:
    """A cached reply. The holder of the `asking` lock fetches it while other callers wait."""

    def __init__(self) -> None:
        self.asking = asyncio.Lock()
        self.answer: Any = None
        self.until = float("-inf")


def _build_request(method: str, fields: Fields) -> Any:
    try:
        return message_factory.GetMessageClass(method_descriptor(method).input_type)(**fields)
    except ValueError:  # a number out of range, or text that is not UTF-8; the error would quote it
        raise InvalidArgument("console.value", f"invalid value for {method}", hint="check the URL") from None
