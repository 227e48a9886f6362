"""Calls this node's admin API on behalf of the operator who started a runbook."""

import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from dwd.api.admin import operators, tokens
from dwd.api.admin.job_access import require_job_permission, require_may_start
from dwd.api.admin.rpc.handlers import Servicers
from dwd.api.admin.rpc.invoker import AdminCall, AdminInvoker
from dwd.api.admin.rpc.middleware import calls
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import JOBS, require_may_call
from dwd.base.documents import as_document
from dwd.base.errors import NotFound, PermissionDenied
from dwd.features.audit.recording.hook.jobs import job_accesses
from dwd.features.context import FeatureContext
from dwd.features.runbooks.api.lint import build_method_request, list_jobs_and_methods
from dwd.features.runbooks.core.admin_port import Actor, Verbs
from dwd.features.runbooks.core.options import PLAN_JOB
from dwd.meta.core.control.api_tokens import SINGLE_SIGN_ON
from dwd.meta.core.control.rows import Role
from dwd.meta.view import ControlView
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Audit, Effect, Interface, Request
from dwd.net.pki.peers import Peer, PeerKind

MAKERS_MAX = 16
INSPECTOR = Actor(name=f"{PeerKind.BEARER.value}/(scheduled dry run)", role=Role.AUDITOR, person="")
"""The caller of scheduled dry runs. No token has this name, so a method that looks up its caller's role refuses it."""


def find_token_creator(view: ControlView, name: str) -> str:
    """Returns the person who created a token, directly or through a chain of other tokens.

    Returns "" if a token in that chain no longer exists, or if the chain is too long.
    """
    for _ in range(MAKERS_MAX):
        kind, _, token = name.partition("/")
        if kind == PeerKind.OPERATOR.value or name.startswith(SINGLE_SIGN_ON):
            return name
        if (row := view.api_token(token)) is None:
            break
        name = row.created_by
    return ""


class LocalAdmin:
    """An `AdminPort` that calls this node's admin API in process, with the permissions of the given actor."""

    def __init__(self, context: FeatureContext, servicers: Servicers, middleware: Middleware | None = None) -> None:
        self._context = context
        self._invoker = AdminInvoker(servicers, middleware or Middleware(), self._ensure_fresh)

    @property
    def verbs(self) -> Verbs:
        """The job kinds and admin API methods that a runbook step can name."""
        return list_jobs_and_methods()

    async def identify(self, name: str, *, since: int | None = None) -> Actor:
        """Looks up an operator or token. Raises PermissionDenied if it is inactive or was created after `since`."""
        context, (kind, _, bare) = self._context, name.partition("/")
        now, hint = context.clock.unix_ms(), "start the runbook again as an active operator or token"
        try:
            if kind == PeerKind.OPERATOR.value:
                row = await operators.find_operator(context, bare)
                state, role, created = operators.get_operator_state(row, now), row.role, row.created
            else:
                token = await tokens.find_token(context, bare)
                state, role, created = (
                    tokens.get_token_state(token, now),
                    tokens.operator_role(token.role),
                    token.created,
                )
        except NotFound:
            raise PermissionDenied("runbook.no_rights", f"{name} does not exist in this cluster", hint=hint) from None
        if since is not None and created > since:
            state = "not the identity that started the run: it was created later"
        if state != "active":
            raise PermissionDenied("runbook.no_rights", f"{name} is {state}", hint=hint)
        return Actor(name=name, role=role, person=find_token_creator(context.meta.view, name))

    def require(self, actor: Actor, verb: str) -> None:
        """Raises PermissionDenied unless the actor may call the method or start the job kind named by `verb`."""
        method = verb if verb in self.verbs.methods else "Jobs/StartJob"
        require_may_call(actor.role, PREFIX + method)
        if method != verb:
            require_job_permission(actor.role, verb)

    @asynccontextmanager
    async def starting(self, actor: Actor, kind: str, arguments: Mapping[str, str]) -> AsyncIterator[None]:
        """Authorizes and audits the start of a job, which the caller performs inside the `with` block."""
        call = self._build_call(actor, "Jobs/StartJob", {"kind": kind, "arguments": arguments})
        calls.populate_request(call.request, call.message())
        with self._invoker.middleware.record_denials(call.request):
            await require_may_start(self._context, actor.role, kind, arguments)  # arguments may need more than the verb
        async with self._invoker.middleware.wrap_request(call.request):
            yield

    async def call(self, actor: Actor, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        call = self._build_call(actor, method, request)
        answer = as_document(await self._invoker.unary(call))
        if call.request.audit is Audit.STRICT and call.request.effect is Effect.READ and "metadata" in answer:
            answer["metadata"] = {}  # every operator sees the record of a run, and those views are not audited
        return answer

    async def _ensure_fresh(self) -> None:
        if not self._context.meta.freshness.is_fresh():
            await self._context.meta.freshness.ensure()

    def _build_call(self, actor: Actor, method: str, fields: Mapping[str, Any]) -> AdminCall:
        origin = Request(door=Interface.RUNBOOK, id=secrets.token_hex(8))
        return AdminCall(
            origin, self._build_peer(actor), actor.role, method, partial(build_method_request, method, fields)
        )

    def _build_peer(self, actor: Actor) -> Peer:
        kind, _, name = actor.name.partition("/")
        view, key, expires = self._context.meta.view, b"", 0
        if kind == PeerKind.BEARER.value and (token := view.api_token(name)):
            expires = token.expires_unix_ms
        elif row := next((operator for operator in view.operators().operators if operator.name == name), None):
            key, expires = row.key, row.expires_unix_ms
        return Peer(kind=PeerKind(kind), name=name, node_id=None, expires_unix_ms=expires, key=key)


class ReadOnlyAdmin(LocalAdmin):
    """Calls only the methods that show every role the cluster's state. They are not audited."""

    last_answer: Any = None

    async def call(self, actor: Actor, method: str, request: Mapping[str, Any]) -> dict[str, Any]:
        self.last_answer = None
        is_open = self.verbs.methods[method].reads and calls.effect_of(method) is Effect.LOOK
        if is_open and not (method == PLAN_JOB and _is_restricted_plan(build_method_request(method, request))):
            with suppress(PermissionDenied):
                answer = as_document(await self._invoker.poll(self._build_call(actor, method, request)))
                self.last_answer = answer
                return answer
        raise PermissionDenied("runbook.no_rights", "it needs an operator's permissions")


def _is_restricted_plan(request: Any) -> bool:
    """Returns whether a plan needs the job's permission, or counts objects and so may need a compliance grant."""
    is_costly = request.kind in JOBS and JOBS[request.kind].costly_plan
    return is_costly or any(job_accesses(request.kind, request.arguments))
