"""Calls this node's admin API for a viewer, by the name of the method. `dwd.api.plugins.access` decides, as it does for
gRPC.

Requests are given as fields, and answers are the protobuf messages themselves, which templates read directly.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing, suppress
from copy import copy
from functools import cache
from typing import Any

from google.protobuf import message_factory

from dwd.api.admin.rpc.handlers import Servicers, implementation
from dwd.api.admin.rpc.middleware import calls
from dwd.api.admin.rpc.middleware.interceptor import identify
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, method_descriptor, require_method
from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.net.pki.peers import Peer
from dwd.net.rpc.guard import calling

SHARED_SECONDS = 1.0
"""An answer serves everybody of the same role who asks the same within this time."""
SHARED_MAX = 64

Fields = Mapping[str, object]


class Api:
    """The servicers of one node. `ensure_fresh` raises Unavailable while the copy of control is too old to go by."""

    def __init__(
        self,
        servicers: Servicers,
        ensure_fresh: Callable[[], Awaitable[None]],
        clock: Clock,
        middleware: Middleware,
    ) -> None:
        self._middleware = middleware
        self.visit = Request(door=Interface.CONSOLE)
        self._servicers = servicers
        self._ensure_fresh = ensure_fresh
        self._clock = clock
        self._shared: dict[tuple[Role, str, bytes], _Shared] = {}

    def during(self, visit: Request) -> Api:
        """Returns the same API, whose calls are told of as coming with that visit."""
        bound = copy(self)
        bound.visit = visit
        return bound

    async def call(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
        """Calls a method such as "Jobs/SetJob". Raises PermissionDenied, InvalidArgument and what the method does."""
        call, behaviour = await self._admitted(peer, role, method, fields)
        with calling(peer):
            return await calls.unary(self._middleware, call, _request(method, fields), behaviour)

    async def look(self, peer: Peer, role: Role, method: str, fields: Fields) -> Any:
        """Calls a method that changes nothing. Raises as `call` does.

        A look at the cluster's state passes no check of the seam, and all viewers of one role share its answer.
        """
        if calls.effect_of(method) is not Effect.LOOK:  # each look at objects is checked and recorded by itself
            return await self.call(peer, role, method, fields)
        key = role, method, _request(method, fields).SerializeToString(deterministic=True)
        if (shared := self._shared.get(key)) is None:
            if len(self._shared) >= SHARED_MAX:
                del self._shared[next(iter(self._shared))]
            shared = self._shared[key] = _Shared()
        async with shared.asking:
            if self._clock.monotonic() >= shared.until:
                try:
                    call, behaviour = await self._admitted(peer, role, method, fields)
                    with calling(peer), self._middleware.refusing(call):
                        shared.answer = await behaviour(_request(method, fields))
                except PermissionDenied:  # each viewer's refusal has a record of its own
                    raise
                except DwError as error:  # it is shared too, or all who wait would fail one after the other
                    shared.answer = error
                shared.until = self._clock.monotonic() + SHARED_SECONDS
        if isinstance(shared.answer, DwError):
            raise shared.answer.with_traceback(None)
        return shared.answer

    def forget(self) -> None:
        """Drops the shared answers, after a change that they may not show."""
        self._shared.clear()

    async def stream(self, peer: Peer, role: Role, method: str, fields: Fields) -> AsyncGenerator[Any, None]:
        """Yields the answers of a method that streams them."""
        call, behaviour = await self._admitted(peer, role, method, fields)
        async with aclosing(calls.streaming(self._middleware, call, _request(method, fields), behaviour)) as answers:
            while True:
                with calling(peer):
                    answer = await anext(answers, None)
                if answer is None:
                    return
                yield answer

    async def send(self, peer: Peer, role: Role, method: str, requests: AsyncIterator[Fields]) -> Any:
        """Calls a method that takes a stream of requests."""
        first = await anext(requests)
        call, behaviour = await self._admitted(peer, role, method, first)

        async def messages() -> AsyncIterator[Any]:
            yield _request(method, first)
            async for fields in requests:
                yield _request(method, fields)

        with calling(peer):
            return await calls.uploading(self._middleware, call, messages(), behaviour)

    async def _admitted(
        self, peer: Peer, role: Role, method: str, fields: Fields
    ) -> tuple[Request, Callable[[Any], Any]]:
        call = calls.call_of(self.visit, method)
        identify(call, peer, role)
        with suppress(DwError):  # a refusal comes before a complaint about the fields
            calls.describe(call, _request(method, fields))
        with self._middleware.refusing(call):
            require_method(role, PREFIX + method)
        if not METHODS[PREFIX + method].without_control:
            await self._ensure_fresh()
        behaviour = await implementation(self._servicers, method)
        return call, lambda message: behaviour(message, None)


class _Shared:
    """One answer. Whoever holds `asking` fetches it, and the others wait."""

    def __init__(self) -> None:
        self.asking = asyncio.Lock()
        self.answer: Any = None
        self.until = float("-inf")


def _request(method: str, fields: Fields) -> Any:
    try:
        return _request_type(method)(**fields)
    except ValueError:  # a number out of range, or text that is not UTF-8; the error would quote it
        raise InvalidArgument("console.value", f"{method} takes no such value", hint="check the address") from None


@cache
def _request_type(method: str) -> Any:
    return message_factory.GetMessageClass(method_descriptor(method).input_type)
