"""The calls of `mc admin accesskey` and `mc admin user svcacct`. A service account is an access key.

Invariants: a key that callers make for themselves is a child key, so it never has the grant. No call stores a secret
that was revoked for the same ID.
"""

import asyncio
import json
from typing import Any, Literal

from pydantic import AwareDatetime, ConfigDict, Field
from pydantic.alias_generators import to_pascal

from dwd.api.admin import iam, users
from dwd.api.admin.deleted_keys import is_revoked
from dwd.api.admin.iam_details import DESCRIPTION_CHARACTERS_MAX
from dwd.api.admin.points import PERSONAL_KEYS
from dwd.api.iam import access
from dwd.api.iam.call import Result
from dwd.api.iam.keys import find_changeable_owner
from dwd.api.iam.minio.admin_call import AdminCall, Body, missing_error
from dwd.api.iam.parameters import validation_error
from dwd.base.errors import AlreadyExists, InvalidArgument
from dwd.meta.core.control.iam.details import DESCRIPTION, INLINE, KEY_NAME, PARENT, select_prefixed
from dwd.meta.core.control.iam.entities import DISABLED, DOCUMENT, EXPIRES, Attributes, Entity, build_edit
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.core.control.state import NAME_CHARACTERS_MAX
from dwd.meta.view import ControlView
from dwd.net.keys.access_keys import AccessKey, new_access_key
from dwd.objects.iam.child_keys import build_parent_reference, find_parent, list_children
from dwd.objects.iam.policies import BUILT_IN, read_policy_document
from dwd.objects.s3protocol.dates import iso_date

_OFF = frozenset({"off", "disabled"})
_EXPIRY_UNIX_MS_MAX = 253_402_300_799_000
"""The last second of the year 9999."""


class _KeyFields(Body):
    secret_key: str = ""
    policy: dict[str, Any] | None = None
    expiration: AwareDatetime | None = None
    name: str = Field("", max_length=NAME_CHARACTERS_MAX)
    description: str = Field("", max_length=DESCRIPTION_CHARACTERS_MAX)
    comment: str = Field("", max_length=DESCRIPTION_CHARACTERS_MAX)
    """What older clients call the description."""
    status: Literal["", "on", "off", "enabled", "disabled"] = ""


class _NewKey(_KeyFields):
    access_key: str = ""
    target_user: str = ""


class _KeyChange(_KeyFields):
    model_config = ConfigDict(alias_generator=lambda name: f"new{to_pascal(name)}")


async def add(call: AdminCall) -> Result:
    """Creates a key. A repeat with the same user, ID and secret succeeds, but enables nothing."""
    body, generated = call.parse_body(_NewKey), new_access_key()
    key = AccessKey(id=body.access_key or generated.id, secret=body.secret_key or generated.secret)
    user = _resolve_user(call, body.target_user)
    if user != call.user:
        await find_changeable_owner(call.build_iam_call(UserName=user))
    if row := find_key(call, key.id):
        if row.user != user:
            raise key_taken_error(key.id)
        await _find_changeable_account(call, key.id)
        if not await users.matches_key_secret(call.context, key.id, key.secret):
            raise key_taken_error(key.id)
    elif call.exists(Entity.USER, key.id):
        raise key_taken_error(key.id)
    await validate_key(call, key)
    changes = await _plan_attributes(
        call, body, call.access_key if user == call.user else find_parent(call.view, key.id)
    )
    await store_key(call, user, key, changes, enabled=False if body.status in _OFF else None)
    call.request.after = key.id
    attributes = {**call.view.iam_attributes(Entity.KEY, key.id), **changes}  # the view may lack the changes
    expiration = iso_date(int(attributes.get(EXPIRES) or 0))
    return {"credentials": {"accessKey": key.id, "secretKey": key.secret, "expiration": expiration}}


async def update(call: AdminCall) -> None:
    body, row = call.parse_body(_KeyChange), await _find_changeable_account(call, call.parameters.require("accessKey"))
    key = AccessKey(id=row.access_key, secret=body.secret_key)
    if key.secret:
        await validate_key(call, key)
    changes = await _plan_attributes(call, body, find_parent(call.view, key.id))
    await store_key(call, row.user, key, changes, enabled=body.status not in _OFF if body.status else None)


async def remove(call: AdminCall) -> None:
    row = await _find_changeable_account(call, call.parameters.require("accessKey"))
    await users.delete_access_key(call.context, row.access_key)


async def get(call: AdminCall) -> Result:
    row = _find_account(call, call.parameters.require("accessKey"))
    limits, fields = call.view.iam_attributes(Entity.KEY, row.access_key), dict(_describe(call, row))
    if EXPIRES not in limits:  # mc reads 1970 as "never" only in lists
        del fields["expiration"]
    policy = limits.get(DOCUMENT) or merge_user_policies(call.view, row.user)
    return {**fields, "policy": policy, "userType": "Service Account", "userProvider": "builtin"}


async def list_for_user(call: AdminCall) -> Result:
    return {"accounts": _list_accounts(call, _resolve_user(call, call.parameters.get("user")))}


async def list_for_users(call: AdminCall) -> Result:
    kind = call.parameters.choose("listType", "all", "users-only", "svcacc-only", "sts-only")
    if kind == "sts-only":
        raise InvalidArgument("s3.not_implemented", "temporary credentials are not stored, so they cannot be listed")
    if call.parameters.is_true("all"):
        names = [entry.user.name for entry in await users.list_users(call.context)]
    else:
        names = [_resolve_user(call, name) for name in call.list_values("users") or [""]]
    listed = {}
    for name in names:
        if not access.is_hidden(Entity.USER, name):
            accounts = [] if kind == "users-only" else _list_accounts(call, name)
            listed[_format_user(call, name)] = {"serviceAccounts": accounts, "stsKeys": None}
        await asyncio.sleep(0)
    return listed


def find_key(call: AdminCall, key_id: str) -> AccessKeyRow | None:
    return call.view.access_key(key_id[:NAME_CHARACTERS_MAX]).key


def key_taken_error(key_id: str) -> AlreadyExists:
    hint = "choose another ID, or change its secret with `mc admin accesskey edit`"
    return AlreadyExists("iam.exists", f"the access key {key_id} is already taken", hint=hint)


async def validate_key(call: AdminCall, key: AccessKey) -> None:
    """Raises InvalidArgument if the ID or the secret is malformed, or if storing the key would undo a revocation."""
    users.check_imported_key(key)
    is_current = find_key(call, key.id) and await users.matches_key_secret(call.context, key.id, key.secret)
    if not is_current and is_revoked(call.view, call.context.keyring(), key.id, key.secret):
        message = f"this secret was revoked when the key {key.id} was removed or got another secret"
        raise validation_error(message, "use a new secret; a script can repeat `add` without removing first")


async def store_key(
    call: AdminCall, user: str, key: AccessKey, changes: Attributes, *, enabled: bool | None = None
) -> None:
    """Creates or changes a validated key. An existing key keeps its secret if `key` has none."""
    context, row, old = call.context, find_key(call, key.id), call.view.iam_attributes(Entity.KEY, key.id)
    was_enabled, wanted = row is None or row.standing is Standing.ENABLED, {**old, **changes}
    enabled = was_enabled if enabled is None else enabled
    if row is None or (key.secret and not await users.matches_key_secret(context, key.id, key.secret)):
        await users.create_access_key(
            context,
            user,
            given=key,
            expires_unix_ms=int(wanted.get(EXPIRES) or 0),
            policy=wanted.get(DOCUMENT, ""),
            disabled=not enabled,
            replace=row is not None,
            parent=wanted.get(PARENT, ""),
        )
        if labels := {name: wanted[name] for name in (KEY_NAME, DESCRIPTION) if name in wanted}:
            await call.commit(build_edit(Entity.KEY, key.id, labels))
        return
    if changed := {name: value for name, value in changes.items() if value != old.get(name, "")}:
        if changed.keys() & {DOCUMENT, EXPIRES}:  # its children have copies of the former limits
            for child in list_children(call.view, key.id):
                await users.delete_access_key(context, child)
        await call.commit(iam.Stored(kind=Entity.KEY, name=key.id, attributes=old).build_edit(changed))
    if enabled != was_enabled:
        await users.set_access_key(context, key.id, enabled=enabled)


async def _plan_attributes(call: AdminCall, body: _KeyFields, parent: str) -> dict[str, str]:
    """Returns the attributes that the body sets. The policy {}, or a date up to 1970, removes a limit."""
    labels = {KEY_NAME: body.name, DESCRIPTION: body.description or body.comment}
    if not "".join(labels.values()).isprintable():
        raise validation_error("a key's name and description must be printable")
    changes = {name: text for name, text in labels.items() if text}
    if body.policy is not None:
        is_empty = not any(body.policy.values())
        document = json.dumps(body.policy, ensure_ascii=False, separators=(",", ":"))
        changes[DOCUMENT] = "" if is_empty else await iam.validate_policy(document, call.context)
    if body.expiration is not None:
        unix_ms = min(int(body.expiration.timestamp() * 1_000), _EXPIRY_UNIX_MS_MAX)
        if 0 < unix_ms <= call.context.clock.unix_ms():
            raise validation_error("the expiration has passed", "choose a time in the future")
        changes[EXPIRES] = str(unix_ms) if unix_ms > 0 else ""
    if parent:
        limits = call.view.iam_attributes(Entity.KEY, parent)
        if DOCUMENT in limits and DOCUMENT in changes:
            raise validation_error(f"this key inherits the policy of key {parent}", "change that key")
        if isinstance(body, _NewKey):
            changes[PARENT] = build_parent_reference(call.view, parent)
        if EXPIRES in limits and changes.keys() & {PARENT, EXPIRES}:
            changes[EXPIRES] = min(changes.get(EXPIRES) or limits[EXPIRES], limits[EXPIRES], key=int)
    return changes


def _resolve_user(call: AdminCall, name: str) -> str:
    """Returns the named user. As in MinIO, callers name themselves by their key."""
    return call.user if name in {"", call.access_key} else call.read(Entity.USER, name).name


def _format_user(call: AdminCall, user: str) -> str:
    return call.access_key if user == call.user else call.to_shown_name(Entity.USER, user)


def _is_account(call: AdminCall, row: AccessKeyRow) -> bool:
    if row.user == call.user:
        return find_parent(call.view, row.access_key) == call.access_key
    return row.access_key != _format_user(call, row.user) and not access.is_hidden(Entity.USER, row.user)


def _find_account(call: AdminCall, key_id: str) -> AccessKeyRow:
    if (row := find_key(call, key_id)) is None or not _is_account(call, row):
        raise missing_error("service account", key_id)
    return row


async def _find_changeable_account(call: AdminCall, key_id: str) -> AccessKeyRow:
    row = _find_account(call, key_id)
    if row.user != call.user:
        await find_changeable_owner(call.build_iam_call(UserName=row.user))
    elif any(is_personal(call.view, key_id) for is_personal in await PERSONAL_KEYS.load_active(call.context)):
        raise access.refusal(f"key {key_id} is assigned to a person")
    return row


def _list_accounts(call: AdminCall, user: str) -> list[Result]:
    return [_describe(call, row) for row in call.view.user_keys(user) if _is_account(call, row)]


def _describe(call: AdminCall, row: AccessKeyRow) -> Result:
    attributes = call.view.iam_attributes(Entity.KEY, row.access_key)
    return {
        "accessKey": row.access_key,
        "parentUser": _format_user(call, row.user),
        "accountStatus": "on" if row.standing is Standing.ENABLED else "off",
        "impliedPolicy": DOCUMENT not in attributes,
        "name": attributes.get(KEY_NAME, ""),
        "description": attributes.get(DESCRIPTION, ""),
        "expiration": iso_date(int(attributes.get(EXPIRES, 0))),
    }


def merge_user_policies(view: ControlView, user: str) -> str:
    """Returns the statements of a user's and their groups' policies as one document."""
    statements = []
    own, row = view.iam_attributes(Entity.USER, user), view.user(user)
    documents = [BUILT_IN["readwrite"]] if row and row.admin else []
    for holder in (own, *(view.iam_attributes(Entity.GROUP, name) for name in Entity.GROUP.list_referenced(own))):
        if DISABLED not in holder:
            documents += [read_policy_document(view, name) for name in Entity.POLICY.list_referenced(holder)]
            documents += select_prefixed(holder, INLINE).values()
    for document in filter(None, dict.fromkeys(documents)):
        listed = {name.lower(): value for name, value in json.loads(document).items()}.get("statement") or []
        statements += listed if isinstance(listed, list) else [listed]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})
