"""Calls this node's servicers by name for an operator who is not on the line, under the rules of
`dwd.api.plugins.access`.
"""

from __future__ import annotations

import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Any

from dwd.api.admin import operators, tokens
from dwd.api.admin.job_access import require_job, require_start
from dwd.api.admin.rpc.handlers import Servicers, implementation
from dwd.api.admin.rpc.middleware import calls
from dwd.api.admin.rpc.middleware.interceptor import identify
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS, require_method
from dwd.base.documents import as_document
from dwd.base.errors import DwError, NotFound, PermissionDenied
from dwd.features.context import FeatureContext
from dwd.features.runbooks.api.lint import known_verbs, request_of
from dwd.features.runbooks.core.admin_port import Actor, Verbs
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import calling

MAKERS_MAX = 16


def person_behind(view: ControlView, name: str) -> str:
    """Follows a token to the operator who made it, also through other tokens. Returns nothing where one is gone."""
    for _ in range(MAKERS_MAX):
        kind, _, token = name.partition("/")
        if kind == PeerKind.OPERATOR.value:
            return name
        if (row := view.api_token(token)) is None:
            break
        name = row.created_by
    return ""


class LocalAdmin:
    """Implements `dwd.features.runbooks.core.admin_port.AdminPort`."""

    def __init__(self, context: FeatureContext, servicers: Servicers, middleware: Middleware | None = None) -> None:
        self._middleware = middleware or Middleware()
        self._context = context
        self._servicers = servicers

    @property
    def verbs(self) -> Verbs:
        return known_verbs()

    async def identify(self, name: str, *, since: int | None = None) -> Actor:
        context, (kind, _, bare) = self._context, name.partition("/")
        now, hint = context.clock.unix_ms(), "somebody who is in force must start the runbook anew"
        try:
            if kind == PeerKind.OPERATOR.value:
                row = await operators.find_operator(context, bare)
                state, role, created = operators.state_of(row, now), row.role, row.created
            else:
                token = await tokens.find_token(context, bare)
                state, role, created = tokens.state_of(token, now), tokens.operator_role(token.role), token.created
        except NotFound:
            raise PermissionDenied("runbook.no_rights", f"{name} is not known to this cluster", hint=hint) from None
        if since is not None and created > since:
            state = "not the one of that name who started the run"
        if state != "active":
            raise PermissionDenied("runbook.no_rights", f"{name} is {state}", hint=hint)
        return Actor(name=name, role=role, person=person_behind(context.meta.view, name))

    def require(self, actor: Actor, verb: str) -> None:
        method = verb if verb in self.verbs.methods else "Jobs/StartJob"
        require_method(actor.role, PREFIX + method)
        if method != verb:
            require_job(actor.role, verb)

    @asynccontextmanager
    async def starting(self, actor: Actor, kind: str, arguments: Mapping[str, str]) -> AsyncIterator[None]:
        call = self._call_of(actor, "Jobs/StartJob")
        calls.describe(call, request_of(call.action, {"kind": kind, "arguments": arguments}))
        with self._middleware.refusing(call):
            await require_start(self._context, actor.role, kind, arguments)  # arguments may need more than the verb
        async with self._middleware.passing(call):
            yield

    async def call(self, actor: Actor, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        call = self._call_of(actor, method)
        with suppress(DwError):  # a refusal comes before a complaint about the fields
            calls.describe(call, request_of(method, request))
        with self._middleware.refusing(call):
            require_method(actor.role, PREFIX + method)
        freshness = self._context.meta.freshness
        if not METHODS[PREFIX + method].without_control and not freshness.is_fresh():
            await freshness.ensure()
        behaviour = await implementation(self._servicers, method)
        message = request_of(method, request)
        with calling(self._peer(actor)):
            answer = as_document(
                await calls.unary(self._middleware, call, message, lambda given: behaviour(given, None))
            )
        if call.audit is Audit.STRICT and call.effect is Effect.READ and "metadata" in answer:
            answer["metadata"] = {}  # every operator sees the record of a run, and no such look is audited
        return answer

    def _call_of(self, actor: Actor, method: str) -> Request:
        caller = Request(door=Interface.RUNBOOK, id=secrets.token_hex(8))
        identify(caller, self._peer(actor), actor.role)
        return calls.call_of(caller, method)

    def _peer(self, actor: Actor) -> Peer:
        kind, _, name = actor.name.partition("/")
        view, key, expires = self._context.meta.view, b"", 0
        if kind == PeerKind.BEARER.value and (token := view.api_token(name)):
            expires = token.expires_unix_ms
        elif row := next((one for one in view.operators().operators if one.name == name), None):
            key, expires = row.key, row.expires_unix_ms
        return Peer(kind=PeerKind(kind), name=name, node_id=None, expires_unix_ms=expires, key=key)
