"""The actions on access keys."""

from dwd.api.admin import users
from dwd.api.admin.points import PERSONAL_KEYS
from dwd.api.iam import access
from dwd.api.iam.call import Call, Result, not_found_error
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.rows import AccessKeyRow, Standing
from dwd.meta.core.control.state import NAME_CHARACTERS_MAX
from dwd.objects.iam.key_use import read_last_uses
from dwd.objects.s3protocol.dates import iso_date


async def create(call: Call) -> Result:
    key = await users.create_access_key(call.context, (await find_changeable_owner(call)).user.name)
    row = await users.set_access_key(call.context, key.id, enabled=None)
    return {"AccessKey": {**_describe(row), "SecretAccessKey": key.secret}}


async def list_keys(call: Call) -> Result:
    owner = await users.read_user(call.context, call.find(Entity.USER, call.user).name)
    rows = {row.access_key: row for row in owner.keys}
    return await call.list_page("AccessKeyMetadata", rows, lambda key: _describe(rows[key]))


async def update(call: Call) -> None:
    call.parameters.require("Status")
    enabled = call.parameters.choose("Status", "Active", "Inactive") == "Active"
    await users.set_access_key(call.context, await _find_changeable_key(call), enabled=enabled)


async def delete(call: Call) -> None:
    await users.delete_access_key(call.context, await _find_changeable_key(call))


async def get_last_use(call: Call) -> Result:
    key = call.parameters.require("AccessKeyId")[:NAME_CHARACTERS_MAX]
    if (row := call.view.access_key(key).key) is None or access.is_hidden(Entity.USER, row.user):
        raise not_found_error("access key", key)
    used = (await read_last_uses(call.context.meta, call.context.clock)).get(key)
    use = {"LastUsedDate": iso_date(used) if used else None, "ServiceName": "N/A", "Region": "N/A"}
    return {"UserName": row.user, "AccessKeyLastUsed": use}


async def find_changeable_owner(call: Call) -> users.UserView:
    owner = await users.read_user(call.context, call.find_changeable(Entity.USER, call.user).name)
    for is_personal in await PERSONAL_KEYS.load_active(call.context):
        if any(is_personal(call.view, row.access_key) for row in owner.keys):
            raise access.refusal(f"user {owner.user.name} has a key that is assigned to a person")
    return owner


async def _find_changeable_key(call: Call) -> str:
    key = call.parameters.require("AccessKeyId")
    if all(row.access_key != key for row in (await find_changeable_owner(call)).keys):
        raise not_found_error("access key", key)
    return key


def _describe(row: AccessKeyRow) -> Result:
    return {
        "UserName": row.user,
        "AccessKeyId": row.access_key,
        "Status": "Active" if row.standing is Standing.ENABLED else "Inactive",
        "CreateDate": iso_date(stamp_ms(row.created)),
    }
