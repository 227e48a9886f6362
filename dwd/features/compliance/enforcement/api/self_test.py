"""Runs the calls of self-tests through the admin API's middleware. They skip TLS and the role check."""

from __future__ import annotations

import secrets
from collections.abc import Mapping
from typing import Any

from dwd.api.admin.rpc.handlers import Servicers, implementation
from dwd.api.admin.rpc.middleware import calls
from dwd.api.admin.rpc.middleware.interceptor import identify
from dwd.features.compliance.enforcement.self_test_client import NAME
from dwd.features.runbooks.api.lint import request_of
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import calling

_CANARY = Peer(kind=PeerKind.OPERATOR, name=NAME, node_id=None, expires_unix_ms=0)


class SelfTestInvoker:
    """Implements `dwd.features.compliance.enforcement.self_test_client.AdminCall`."""

    def __init__(self, middleware: Middleware, servicers: Servicers) -> None:
        self._middleware = middleware
        self._servicers = servicers

    async def __call__(self, method: str, fields: Mapping[str, object], carry_out: bool) -> None:

        async def behaviour(message: Any) -> None:
            if carry_out:
                await (await implementation(self._servicers, method))(message, None)

        call = calls.call_of(Request(door=Interface.GRPC, id=secrets.token_hex(8), tls_version="1.2"), method)
        identify(call, _CANARY, Role.ADMIN)
        call.canary = True
        with calling(_CANARY):
            await calls.unary(self._middleware, call, request_of(method, fields), behaviour)
