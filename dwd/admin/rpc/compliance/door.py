"""Runs the calls of self-tests through the admin API's middleware. They skip TLS and the role check."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Mapping
from typing import Any

from dwd.admin.rpc.door import calls
from dwd.admin.rpc.door.grpc_door import identify
from dwd.admin.rpc.dr.runbook_lint import request_of
from dwd.compliance.canary import NAME
from dwd.doors.request import Door, Request
from dwd.doors.seam import Seam
from dwd.meta.core.control.rows import Role
from dwd.rpc.guard import calling
from dwd.security.peers import Peer, PeerKind

_CANARY = Peer(kind=PeerKind.OPERATOR, name=NAME, node_id=None, expires_unix_ms=0)


class CanaryDoor:
    """Implements `dwd.compliance.canary.AdminDoor`."""

    def __init__(self, seam: Seam, servicers: Iterable[object]) -> None:
        self._seam = seam
        self._servicers = {type(one).__name__.removesuffix("Servicer"): one for one in servicers}

    async def __call__(self, method: str, fields: Mapping[str, object], carry_out: bool) -> None:
        service, _, name = method.partition("/")

        async def behaviour(message: Any) -> None:
            if carry_out:
                await getattr(self._servicers[service], name)(message, None)

        call = calls.call_of(Request(door=Door.GRPC, id=secrets.token_hex(8), tls_version="1.2"), method)
        identify(call, _CANARY, Role.ADMIN)
        call.canary = True
        with calling(_CANARY):
            await calls.unary(self._seam, call, request_of(method, fields), behaviour)
