"""Users and their access keys. Secrets are made here, sealed before they leave this node, and shown once."""

from __future__ import annotations

from dataclasses import field

from dwd.api.admin.context import AdminContext
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.validation.fields import Refusal, TextField, declare
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.base.validation.rules import form, length
from dwd.meta.core.control.commands import (
    CreateAccessKey,
    CreateUser,
    DeleteAccessKey,
    DeleteUser,
    SetAccessKeyState,
    SetUserState,
)
from dwd.meta.core.control.queries import GetAccessKey, GetUser, ListAccessKeys, ListUsers
from dwd.meta.core.control.rows import AccessKeyRow, Standing, UserRow
from dwd.net.keys.access_keys import AccessKey, encrypt_secret, new_access_key

PAGE = 1_000
_USER_NAME = declare(
    TextField(
        name="user.name",
        about="The name of an S3 user. It can be an email address.",
        rules=(
            length(1, NAME_CHARACTERS_MAX),
            form("a-z, 0-9, dot, dash, underscore and @, starting with a letter or digit", r"[a-z0-9][a-z0-9._@-]*"),
        ),
        refusal=Refusal(code="user.bad_name"),
    )
)


@frozen
class UserView:
    user: UserRow
    keys: tuple[AccessKeyRow, ...] = field(default=())


async def create_user(context: AdminContext, name: str, *, admin: bool) -> UserView:
    """Raises InvalidArgument, AlreadyExists."""
    _USER_NAME.check(name)
    await context.meta.control(CreateUser(name=name, admin=admin), deadline=context.deadline())
    return await user_view(context, name)


async def set_user(context: AdminContext, name: str, *, enabled: bool | None) -> UserView:
    """Raises NotFound."""
    if enabled is not None:
        status = Standing.ENABLED if enabled else Standing.DISABLED
        await context.meta.control(SetUserState(name=name, standing=status), deadline=context.deadline())
    return await user_view(context, name)


async def delete_user(context: AdminContext, name: str) -> None:
    """Raises NotFound, Conflict meta.user_owns_buckets."""
    await context.meta.control(DeleteUser(name=name), deadline=context.deadline())


async def user_view(context: AdminContext, name: str) -> UserView:
    """Raises NotFound."""
    answer = await context.meta.read(GetUser(name=name), deadline=context.deadline())
    if answer.user is None:
        raise NotFound("user.not_found", f"user {name[:63]!r} not found", hint="run `dwctl user list` to list users")
    keys = await context.meta.read(ListAccessKeys(user=name), deadline=context.deadline())
    return UserView(user=answer.user, keys=keys.keys)


async def list_users(context: AdminContext) -> list[UserView]:
    """All, by name."""
    found: list[UserView] = []
    after, more = "", True
    while more:
        answer = await context.meta.read(ListUsers(after=after, limit=PAGE), deadline=context.deadline())
        for user in answer.users:
            keys = await context.meta.read(ListAccessKeys(user=user.name), deadline=context.deadline())
            found.append(UserView(user=user, keys=keys.keys))
            after = user.name
        more = answer.more
    return found


async def create_access_key(context: AdminContext, user: str) -> AccessKey:
    """Raises NotFound, Busy."""
    made = new_access_key()
    command = CreateAccessKey(access_key=made.id, user=user, sealed_secret=encrypt_secret(context.keyring(), made))
    await context.meta.control(command, deadline=context.deadline())
    return made


async def set_access_key(context: AdminContext, access_key: str, *, enabled: bool | None) -> AccessKeyRow:
    """Raises NotFound."""
    if enabled is not None:
        status = Standing.ENABLED if enabled else Standing.DISABLED
        command = SetAccessKeyState(access_key=access_key, standing=status)
        await context.meta.control(command, deadline=context.deadline())
    answer = await context.meta.read(GetAccessKey(access_key=access_key), deadline=context.deadline())
    if answer.key is None:
        raise NotFound("key.not_found", f"access key {access_key[:63]!r} not found")
    return answer.key


async def delete_access_key(context: AdminContext, access_key: str) -> None:
    """Raises NotFound."""
    receipt = await context.meta.control(DeleteAccessKey(access_key=access_key), deadline=context.deadline())
    if not receipt.existed:
        raise NotFound("key.not_found", f"access key {access_key[:63]!r} not found")


async def first_admin(context: AdminContext) -> str:
    """The administrator who owns buckets that operators create for nobody in particular. Raises NotFound."""
    for view in await list_users(context):
        if view.user.admin:
            return view.user.name
    raise NotFound("user.no_admin", "there is no administrator to own the bucket", hint="pass --owner")
