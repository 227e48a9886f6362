"""Authorizes, audits and answers admin calls. A node loads this package at its first one, or at a scrape.

Invariant: the signature, the grant and the middleware's checks come before the body is read or a key is derived.
"""

import asyncio
import json
import re
import threading
from collections.abc import Awaitable, Callable
from enum import Flag, auto

from dwd.api.admin.context import AdminContext
from dwd.api.iam.access import require_grant
from dwd.api.iam.handler import IamApi
from dwd.api.iam.minio import key_routes, policy_routes, store_routes, user_routes
from dwd.api.iam.minio.admin_call import AdminCall
from dwd.api.iam.minio.encryption import BodyCipher
from dwd.api.iam.minio.metrics import MinioMetrics
from dwd.api.iam.minio.rpc import trace_route
from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.minio.endpoints import unsupported_call_error
from dwd.api.s3.sts.dispatch import IAM_BODY_BYTES_MAX
from dwd.base.errors import Busy, PermissionDenied
from dwd.base.frozen import frozen
from dwd.net.middleware.current import bind_request
from dwd.net.middleware.request import Effect
from dwd.objects.authentication import Credential

DERIVATIONS_WAITING_MAX = 32
_PATH = re.compile(r"/minio/admin/v[34]/(.+)")


class _Wire(Flag):
    """Whether a call has a body, and what is encrypted."""

    PLAIN = 0
    BODY = auto()
    SECRET_BODY = auto()
    SECRET_RESULT = auto()
    SECRET = SECRET_BODY | SECRET_RESULT


@frozen(kw_only=False)
class _Route:
    action: str
    """The name in the audit log, which is that of the IAM API's action if there is one."""
    run: Callable[[AdminCall], Awaitable[object]]
    parameters: str = ""
    wire: _Wire = _Wire.PLAIN


ROUTES = {
    "PUT add-user": _Route("CreateUser", user_routes.add, "accessKey", _Wire.SECRET_BODY),
    "GET user-info": _Route("GetUser", user_routes.get, "accessKey"),
    "GET list-users": _Route("ListUsers", user_routes.list_all, "", _Wire.SECRET_RESULT),
    "PUT set-user-status": _Route("UpdateUser", user_routes.set_status, "accessKey status"),
    "DELETE remove-user": _Route("DeleteUser", user_routes.remove, "accessKey"),
    "PUT update-group-members": _Route("UpdateGroupMembers", user_routes.update_group, "", _Wire.BODY),
    "GET group": _Route("GetGroup", user_routes.get_group, "group"),
    "GET groups": _Route("ListGroups", user_routes.list_groups),
    "PUT set-group-status": _Route("UpdateGroup", user_routes.set_group_status, "group status"),
    "PUT add-canned-policy": _Route("CreatePolicy", policy_routes.put, "name", _Wire.BODY),
    "GET info-canned-policy": _Route("GetPolicy", policy_routes.get, "name v"),
    "GET list-canned-policies": _Route("ListPolicies", policy_routes.list_all),
    "DELETE remove-canned-policy": _Route("DeletePolicy", policy_routes.remove, "name"),
    "POST idp/builtin/policy/attach": _Route("AttachPolicies", policy_routes.attach, "", _Wire.SECRET),
    "POST idp/builtin/policy/detach": _Route("DetachPolicies", policy_routes.detach, "", _Wire.SECRET),
    "PUT set-user-or-group-policy": _Route(
        "SetPolicies", policy_routes.replace_attached, "policyName userOrGroup isGroup"
    ),
    "GET idp/builtin/policy-entities": _Route(
        "ListEntitiesForPolicy", policy_routes.list_entities, "user group policy", _Wire.SECRET_RESULT
    ),
    "PUT add-service-account": _Route("CreateAccessKey", key_routes.add, "", _Wire.SECRET),
    "POST update-service-account": _Route("UpdateAccessKey", key_routes.update, "accessKey", _Wire.SECRET_BODY),
    "DELETE delete-service-account": _Route("DeleteAccessKey", key_routes.remove, "accessKey"),
    "GET info-service-account": _Route("GetAccessKey", key_routes.get, "accessKey", _Wire.SECRET_RESULT),
    "GET info-access-key": _Route("GetAccessKey", key_routes.get, "accessKey", _Wire.SECRET_RESULT),
    "GET list-service-accounts": _Route("ListAccessKeys", key_routes.list_for_user, "user", _Wire.SECRET_RESULT),
    "GET list-access-keys-bulk": _Route(
        "ListAccessKeys", key_routes.list_for_users, "users all listType", _Wire.SECRET_RESULT
    ),
    "GET info": _Route("GetServerInfo", store_routes.describe_store, "metrics no-cache"),
    "GET get-bucket-quota": _Route("GetBucketQuota", store_routes.get_quota, "bucket"),
    "PUT set-bucket-quota": _Route("SetBucketQuota", store_routes.set_quota, "bucket", _Wire.BODY),
}
_WITHOUT_CONTENT = (key_routes.update, key_routes.remove)
"""Clients require status 204 from these, and 200 from all others."""


class MinioAdminApi:
    def __init__(self, context: AdminContext) -> None:
        self._context, self._iam = context, IamApi(context)
        self.metrics = MinioMetrics(context)
        self._waiting = 0
        self._turn = asyncio.Lock()
        self._deriving = threading.Lock()
        """Also covers the thread of a canceled request, which goes on after `_turn` is released."""

    async def __call__(self, exchange: Exchange, credential: Credential) -> Reply:
        head, request = exchange.head, exchange.request
        path = _PATH.fullmatch(head.raw_path)
        if path and (head.method, path[1]) == ("GET", "trace"):
            request.action, request.effect = "iam:Trace", Effect.INSPECT
            await exchange.middleware.admit(request)
            return await trace_route.open_trace(self._context, exchange, credential)
        if path is None or (route := ROUTES.get(f"{head.method} {path[1]}")) is None:
            raise unsupported_call_error(head.raw_path)
        request.action = f"iam:{route.action}"
        try:
            await self._iam.authorize(credential)
        except PermissionDenied as error:
            if route.run is not key_routes.add:
                raise
            hint = "create your own key in the console, or ask an administrator to create one for your user"
            raise PermissionDenied("iam.denied", error.message, hint=hint) from None
        call = AdminCall(self._context, exchange)
        call.parameters.refuse_others(route.parameters.split())
        if is_change := head.method != "GET":
            request.effect = Effect.ADMIN
            call.audit(call.parameters.values)
        await exchange.middleware.admit(request)
        cipher = await self._read_body(exchange, call, route.wire, credential.secret)
        require_grant(call.view, credential)  # it may have ended during the wait
        with bind_request(exchange.middleware, request):
            result = await (self._iam.run_change(route.run, call) if is_change else route.run(call))
        if result is None:
            await self._context.meta.freshness.refresh_or_expire()
            return Reply(status=204 if route.run in _WITHOUT_CONTENT else 200)
        body = json.dumps(result, separators=(",", ":")).encode()
        if cipher and _Wire.SECRET_RESULT in route.wire:
            body = cipher.encrypt(body)
        return Reply(headers={"Content-Type": "application/json", "Cache-Control": "no-store"}, body=body)

    async def _read_body(self, exchange: Exchange, call: AdminCall, wire: _Wire, secret: str) -> BodyCipher | None:
        """Fills in `call.body`, and returns the cipher if the call needs one."""
        if wire & (_Wire.BODY | _Wire.SECRET_BODY):
            call.body = bytes(await exchange.body().read_all(IAM_BODY_BYTES_MAX))
        if _Wire.SECRET_BODY in wire:
            cipher = await self._derive_cipher(secret, call.body)
            call.body = cipher.decrypt(call.body)
            return cipher
        return await self._derive_cipher(secret, None) if _Wire.SECRET_RESULT in wire else None

    async def _derive_cipher(self, secret: str, body: bytes | None) -> BodyCipher:
        """Derives one key at a time, in a thread. Raises Busy or InvalidArgument."""

        def derive() -> BodyCipher:
            with self._deriving:
                return BodyCipher(secret, body)

        if self._waiting >= DERIVATIONS_WAITING_MAX:
            raise Busy("s3.slow_down", "too many admin calls are waiting", hint="try again")
        self._waiting += 1
        try:
            async with self._turn:
                return await asyncio.to_thread(derive)
        finally:
            self._waiting -= 1
