"""Authorizes, audits and answers IAM requests. A node loads this package at its first authenticated IAM request.

Invariant: a request sees every change that any node of the region acknowledged before it.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.middleware.fields import TEXT_CHARACTERS_MAX
from dwd.api.iam.access import require_grant
from dwd.api.iam.actions import ACTIONS
from dwd.api.iam.call import Call
from dwd.api.iam.parameters import Parameters
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.sts.dispatch import render_iam_document
from dwd.base.errors import Busy, Conflict, InvalidArgument
from dwd.base.redaction import REDACTED, redact_text
from dwd.meta.commit_notes import report_commits
from dwd.net.middleware.request import Effect, Request
from dwd.objects.authentication import Credential
from dwd.objects.s3protocol.xml_write import element

_TARGETS = ("UserName", "GroupName", "RoleName", "PolicyArn", "PolicyName")


class IamApi:
    def __init__(self, context: AdminContext) -> None:
        self._context = context
        self._changing = asyncio.Lock()
        """Keeps this node's changes from conflicting with each other."""

    async def __call__(self, exchange: Exchange, credential: Credential, body: bytes) -> Reply:
        request, parameters = exchange.request, Parameters(exchange.head.pairs, body)
        action = parameters.action
        request.action = f"iam:{action if action in ACTIONS else 'Unsupported'}"
        await self.authorize(credential)
        if action not in ACTIONS:
            hint = "it offers users, access keys, groups, roles and policies; add OIDC providers with `dwctl oidc set`"
            raise InvalidArgument("sts.invalid_action", f"dwd does not offer the action {action[:64]!r}", hint=hint)
        run, supported = ACTIONS[action]
        parameters.refuse_others(supported.split())
        if is_change := not action.startswith(("Get", "List")):
            _describe_change(request, parameters)
        await exchange.middleware.admit(request)
        call = Call(self._context, parameters, credential.caller.user)
        result = await (self.run_change(run, call) if is_change else run(call))
        if isinstance(key := (result or {}).get("AccessKey"), Mapping):
            request.after = key["AccessKeyId"]
        content = _render(f"{action}Result", result) + _render("ResponseMetadata", {"RequestId": request.id})
        headers = {"Content-Type": "text/xml", "Cache-Control": "no-store", "x-amzn-RequestId": request.id}
        return Reply(headers=headers, body=render_iam_document(f"{action}Response", content))

    async def authorize(self, credential: Credential) -> None:
        """Brings the local replica up to date, and checks the grant. Raises PermissionDenied."""
        meta = self._context.meta
        await meta.refresh_view(deadline=self._context.deadline())
        require_grant(meta.view, credential)

    async def run_change[C: Call, R](self, run: Callable[[C], Awaitable[R]], call: C) -> R:
        """Runs an action, and starts it again whenever another node has changed its entity meanwhile."""
        deadline = self._context.deadline()
        async with self._changing:
            await self._context.meta.freshness.ensure()  # the view may have expired during the wait
            with report_commits():
                while self._context.clock.monotonic() < deadline:
                    try:
                        return await run(call)
                    except Conflict as error:
                        if error.code != "iam.changed":
                            raise
                    await self._context.meta.refresh_view(deadline=deadline)
        raise Busy("s3.slow_down", "too many changes are waiting", hint="try again")


def _describe_change(request: Request, parameters: Parameters) -> None:
    """Fills in the audit record. The values of tags and descriptions are free text, which could hold a secret."""
    fields = {
        name: REDACTED if name.endswith((".Value", "Description")) else redact_text(value[:TEXT_CHARACTERS_MAX])[0]
        for name, value in parameters.values.items()
    }
    request.effect, request.fields = Effect.ADMIN, json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
    request.target = next((fields[name] for name in _TARGETS if name in fields), "")


def _render(name: str, value: object) -> str:
    if isinstance(value, Mapping):
        return f"<{name}>{''.join(_render(*field) for field in value.items())}</{name}>"
    if isinstance(value, list):
        return f"<{name}>{''.join(_render('member', member) for member in value)}</{name}>"
    return element(name, value) if isinstance(value, str | int) else ""
