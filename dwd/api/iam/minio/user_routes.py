"""The calls of `mc admin user` and `mc admin group`. A MinIO user is a user plus a key with the user's name as ID."""

import asyncio
from typing import Literal

from dwd.api.admin import iam, users
from dwd.api.iam import access, entities
from dwd.api.iam.call import Result
from dwd.api.iam.keys import find_changeable_owner
from dwd.api.iam.minio.admin_call import AdminCall, Body, missing_error
from dwd.api.iam.minio.key_routes import find_key, key_taken_error, store_key, validate_key
from dwd.api.iam.minio.policy_routes import list_attached
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.iam.entities import DISABLED, YES, Entity
from dwd.meta.core.control.rows import Standing, UserRow
from dwd.net.keys.access_keys import AccessKey
from dwd.objects.s3protocol.dates import iso_date

_USER, _GROUP = Entity.USER, Entity.GROUP


class _NewUser(Body):
    secret_key: str
    status: Literal["enabled", "disabled"] = "enabled"
    policy: object = None
    policy_name: object = None
    member_of: object = None
    updated_at: object = None
    """Clients send these four, and MinIO ignores them."""


class _Membership(Body):
    group: str
    members: tuple[str, ...] = ()
    is_remove: bool = False
    group_status: Literal["enabled", "disabled"] = "enabled"
    """MinIO ignores it here."""


async def add(call: AdminCall) -> None:
    """Creates a user, or changes the secret. A disabled user or key stays disabled, because scripts repeat this."""
    name, body = call.parameters.require("accessKey"), call.parse_body(_NewUser)
    key, name = AccessKey(id=name, secret=body.secret_key), call.to_stored_name(_USER, name)
    access.require_changeable(call.view, _USER, name)
    if ((row := find_key(call, key.id)) and row.user != name) or call.to_shown_name(_USER, name) != key.id:
        raise key_taken_error(key.id)
    await validate_key(call, key)
    if not call.exists(_USER, name):
        await entities.create(_USER, call.build_iam_call(UserName=name))
    await find_changeable_owner(call.build_iam_call(UserName=name))
    if body.status == "disabled":
        await users.set_user(call.context, name, enabled=False)
    await store_key(call, name, key, {})


async def get(call: AdminCall) -> Result:
    name = call.read(_USER, call.parameters.require("accessKey")).name
    if (row := call.view.user(name)) is None or row.admin:  # MinIO does not count its root as a user
        raise missing_error("user", name)
    return _describe(call, row)


async def list_all(call: AdminCall) -> Result:
    described = {}
    for entry in await users.list_users(call.context):
        if not (entry.user.admin or access.is_hidden(_USER, entry.user.name)):
            described[call.to_shown_name(_USER, entry.user.name)] = _describe(call, entry.user)
        await asyncio.sleep(0)
    return described


async def remove(call: AdminCall) -> None:
    await users.delete_user(call.context, await _find_changeable_user(call))


async def set_status(call: AdminCall) -> None:
    await users.set_user(call.context, await _find_changeable_user(call), enabled=call.read_status())


async def update_group(call: AdminCall) -> None:
    """Adds members and creates the group if needed, removes members, or deletes an empty group."""
    body = call.parse_body(_Membership)
    change = {_GROUP.reference(body.group): "" if body.is_remove else YES}
    edits = [call.read_changeable(_USER, name).build_edit(change) for name in dict.fromkeys(body.members)]
    if not body.is_remove and not call.exists(_GROUP, body.group):
        await entities.create(_GROUP, call.build_iam_call(GroupName=body.group))
    group = call.read(_GROUP, body.group)
    if edits:
        await call.commit(*edits)
    elif body.is_remove:
        await iam.delete_entity(call.context, group)


async def get_group(call: AdminCall) -> Result:
    group = call.read(_GROUP, call.parameters.require("group"))
    return {
        "name": group.name,
        "status": "disabled" if DISABLED in group.attributes else "enabled",
        "members": call.list_holders(_USER, _GROUP.reference(group.name)),
        "policy": ",".join(list_attached(group.attributes)),
    }


async def list_groups(call: AdminCall) -> list[str]:
    return call.view.iam_names(_GROUP)


async def set_group_status(call: AdminCall) -> None:
    group, enabled = call.read_changeable(_GROUP, call.parameters.require("group")), call.read_status()
    await call.commit(group.build_edit(iam.encode_group_state(call.context, enabled=enabled)))


async def _find_changeable_user(call: AdminCall) -> str:
    name = call.read(_USER, call.parameters.require("accessKey")).name
    return (await find_changeable_owner(call.build_iam_call(UserName=name))).user.name


def _describe(call: AdminCall, row: UserRow) -> Result:
    attributes = call.view.iam_attributes(_USER, row.name)
    fields = {
        "status": "enabled" if row.standing is Standing.ENABLED else "disabled",
        "policyName": ",".join(list_attached(attributes)),
        "memberOf": _GROUP.list_referenced(attributes),
        "updatedAt": iso_date(stamp_ms(row.created)),
    }
    return {name: value for name, value in fields.items() if value}
