"""Runs the calls of compliance self-tests through the admin API's middleware, in process and as an admin."""

import secrets
from collections.abc import Mapping
from functools import partial

from dwd.api.admin.rpc.handlers import Servicers
from dwd.api.admin.rpc.invoker import AdminCall, AdminInvoker
from dwd.features.compliance.enforcement.self_test_client import NAME
from dwd.features.runbooks.api.lint import build_method_request
from dwd.meta.core.control.rows import Role
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Interface, Request
from dwd.net.pki.peers import Peer, PeerKind

_CANARY = Peer(kind=PeerKind.OPERATOR, name=NAME, node_id=None, expires_unix_ms=0)


class SelfTestInvoker:
    """Calls an admin API method as the self-test's operator (see `self_test_client.AdminCall`).

    The call is a dry run unless `carry_out` is true.
    """

    def __init__(self, middleware: Middleware, servicers: Servicers) -> None:
        self._invoker = AdminInvoker(servicers, middleware)

    async def __call__(self, method: str, fields: Mapping[str, object], carry_out: bool) -> None:
        origin = Request(door=Interface.GRPC, id=secrets.token_hex(8), tls_version="1.2")
        call = AdminCall(origin, _CANARY, Role.ADMIN, method, partial(build_method_request, method, fields))
        call.request.canary = True
        await self._invoker.unary(call, dry_run=not carry_out)
