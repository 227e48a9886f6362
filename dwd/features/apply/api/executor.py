"""Executes the admin API calls that apply a cluster configuration file.

Each call is made as the operator who applies the file, so it is authorized and audited like a manual command.
"""

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from google.protobuf import message_factory

from dwd.api.admin.admin_only import require_admin_for
from dwd.api.admin.kinds.handler import Call
from dwd.api.admin.rpc.invoker import AdminCall, AdminInvoker
from dwd.api.admin.rpc.middleware.calls import populate_request
from dwd.api.plugins.registry import method_descriptor
from dwd.base.cluster_file.problems import KeyPath
from dwd.base.errors import Busy, DwError, InvalidArgument
from dwd.base.fixed_limits import is_fixed_limit_error
from dwd.features.apply.buckets.calls import list_job_arguments
from dwd.features.apply.planner import Plan, iter_yielding
from dwd.features.context import FeatureContext
from dwd.net.middleware.current import get_current_request
from dwd.net.pki.peers import Peer

RETRY_SECONDS = 0.25
RETRIES_MAX = 120


class Executor:
    """Makes the admin API calls of a plan.

    An error's message starts with the path of the failing file entry. `error.fields["path"]` has that path as JSON.
    """

    def __init__(self, context: FeatureContext, peer: Peer) -> None:
        self._context, self._peer, self._origin = context, peer, get_current_request()
        self._invoker = AdminInvoker(context.servicer, context.middleware, self._ensure_fresh)

    async def authorize(self, plan: Plan) -> None:
        """Checks in advance that every call of the plan is allowed.

        Raises PermissionDenied if the caller's role or a compliance framework forbids a call, and SafetyRefused if
        any calls must wait for approval.
        """
        requests = []
        async for path, call in iter_yielding(plan.calls):
            with _annotate_errors(path, "nothing was changed"):
                prepared = self._build_admin_call(call)
                with self._context.middleware.record_denials(prepared.request):
                    await self._invoker.authorize(prepared.request, prepared.role, prepared.message)
                    populate_request(prepared.request, prepared.message())
                    require_admin_for(self._context, self._peer, "change", call.settings)
                    if not call.method.startswith(("Backups/Remove", "Drills/")):  # the plan may add a replacement
                        await self._context.middleware.check_again(prepared.request)
                requests.append(prepared.request)
        if guard := self._context.middleware.guard:
            await guard.require_approvals(requests)

    async def run(self, plan: Plan) -> None:
        """Makes the plan's calls in order, and stops at the first that fails."""
        for done, (path, call) in enumerate(plan.calls):
            with _annotate_errors(path, f"{done} of {len(plan.calls)} steps are done; applying again makes the rest"):
                if warning := getattr(await self._call_with_retries(call), "region_warning", ""):
                    plan.notes.append(f"{'/'.join(path)}: {warning}")
                await self._context.meta.refresh_view(deadline=self._context.deadline())
                if call.fields.get("kind") == "bucket.profile":
                    await self._await_profile(call)

    async def _call_with_retries(self, call: Call) -> object:
        """Makes the call, and retries on Busy, because a large file can exceed the caller's rate limit."""
        for _ in range(RETRIES_MAX):
            try:
                return await self._invoker.unary(self._build_admin_call(call))
            except Busy as error:
                if is_fixed_limit_error(error):
                    raise
            await asyncio.sleep(RETRY_SECONDS)
        return await self._invoker.unary(self._build_admin_call(call))

    async def _await_profile(self, call: Call) -> None:
        """Waits until the `bucket.profile` job has stored the bucket's new redundancy profile.

        It does not wait for the conversion of existing data.
        """
        arguments = call.fields["arguments"]
        for _ in range(RETRIES_MAX):
            row = self._context.meta.view.bucket(arguments["bucket"])
            if row is None or list_job_arguments(row.name, row.policy) == arguments:
                return
            await asyncio.sleep(RETRY_SECONDS)
        raise Busy("config.job_waiting", "its job has not changed the profile yet", hint="see `dwctl job list`")

    def _build_admin_call(self, call: Call) -> AdminCall:
        request_type: Any = message_factory.GetMessageClass(method_descriptor(call.method).input_type)
        try:
            message = request_type(**call.fields)
        except ValueError:
            raise InvalidArgument("config.invalid", "a value is out of range", hint="check its numbers") from None
        return AdminCall(self._origin, self._peer, self._context.role_of(self._peer), call.method, lambda: message)

    async def _ensure_fresh(self) -> None:
        if not self._context.meta.freshness.is_fresh():
            await self._context.meta.freshness.ensure()


@contextmanager
def _annotate_errors(path: KeyPath, progress: str) -> Iterator[None]:
    try:
        yield
    except DwError as error:
        error.message = f"{'.'.join(path)}: {error.message}\n  {progress}"
        error.fields["path"] = json.dumps(path)
        raise
