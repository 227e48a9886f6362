"""Manages users and access keys. Secrets are generated here, encrypted before they are stored, and shown once."""

import secrets
from collections.abc import AsyncIterator, Generator
from dataclasses import field

from dwd.api.admin import iam, name_reuse
from dwd.api.admin.context import AdminContext
from dwd.api.admin.deleted_keys import DeletedKeys, convert_pages, is_revoked, require_ordinary_key
from dwd.api.admin.points import KEY_IMPORTS
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.units import format_time
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.rules import length_rule, pattern_rule
from dwd.meta.core.control.commands import (
    CreateAccessKey,
    CreateUser,
    DeleteAccessKey,
    DeleteUser,
    SetAccessKeyState,
    SetUserState,
)
from dwd.meta.core.control.iam.details import IAM_API, PARENT
from dwd.meta.core.control.iam.entities import (
    DOCUMENT,
    EXPIRES,
    GENERATION,
    INTERNAL_USERS,
    MINIO_USER,
    STS_USER,
    YES,
    Attributes,
    Entity,
    build_edit,
)
from dwd.meta.core.control.queries import GetAccessKey, GetUser, ListAccessKeys, ListUsers
from dwd.meta.core.control.rows import AccessKeyRow, Standing, UserRow
from dwd.meta.replicated.release_1_4 import is_hidden_user, require_ordinary
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret, encrypt_secret, new_access_key
from dwd.net.keys.api_tokens import PREFIX as TOKEN_PREFIX
from dwd.objects.iam import child_keys, generations, logins, own_buckets
from dwd.objects.iam.sessions import SESSION_PREFIX
from dwd.runtime.turns import run_in_steps

PAGE = 1_000
USERS_A_TURN = 50
USER_CHARACTERS_MAX = 64
USER_NAME = register_field(
    TextField(
        name="user.name",
        about="The name of an S3 user. It can be an email address.",
        rules=(
            length_rule(1, USER_CHARACTERS_MAX),
            pattern_rule(
                "letters, digits and ._@+=,-, starting with a letter or digit", r"[A-Za-z0-9][A-Za-z0-9._@+=,-]*"
            ),
        ),
        refusal=Refusal(code="user.bad_name"),
    )
)
_KEY_ID = register_field(
    TextField(
        name="key.id",
        about="The id of an access key that is given, and not generated.",
        rules=(
            length_rule(3, 128),
            pattern_rule(
                "letters, digits and ._@+=/-, starting with a letter, a digit or one of _+/, "
                f"but not with {SESSION_PREFIX} or {TOKEN_PREFIX}",
                rf"(?!{SESSION_PREFIX}|{TOKEN_PREFIX})[A-Za-z0-9_+/][A-Za-z0-9._@+=/-]*",
            ),
        ),
        refusal=Refusal(code="key.bad_id"),
    )
)
SECRET_CHARACTERS_MIN, SECRET_CHARACTERS_MAX = 8, 128


@frozen
class UserView:
    user: UserRow
    keys: tuple[AccessKeyRow, ...] = field(default=())


async def create_user(
    context: AdminContext, name: str, *, admin: bool, no_new_buckets: bool = False, details: Attributes | None = None
) -> UserView:
    """Creates an S3 user with these IAM attributes, in one step. Raises InvalidArgument or AlreadyExists."""
    USER_NAME.check(name)
    require_restrictable_user(admin=admin and no_new_buckets)
    attributes = {**(details or {}), **await name_reuse.prepare_creation(context, name)}
    edits = [own_buckets.build_attachment(name, present=False)] if no_new_buckets else []
    command = CreateUser(name=name, admin=admin)
    await iam.commit_iam_edits(context, build_edit(Entity.USER, name, attributes), *edits, user=command)
    return await read_user(context, name)


async def set_user(
    context: AdminContext,
    name: str,
    *,
    enabled: bool | None,
    no_new_buckets: bool | None = None,
    minio_compatible: bool | None = None,
    iam_api: bool | None = None,
) -> UserView:
    """Updates the user's attributes that are not None. Raises NotFound or InvalidArgument."""
    require_ordinary(Entity.USER, name)
    flags = {MINIO_USER: minio_compatible, IAM_API: iam_api}
    changes = {flag: YES if is_on else "" for flag, is_on in flags.items() if is_on is not None}
    edits = [build_edit(Entity.USER, name, changes)] if changes else []
    if no_new_buckets is not None:
        is_admin = (await read_user(context, name)).user.admin
        require_restrictable_user(admin=no_new_buckets and is_admin)
        edits += [] if is_admin else [own_buckets.build_attachment(name, present=not no_new_buckets)]
    if edits:
        await iam.commit_iam_edits(context, *edits)
    if enabled is not None:
        status = Standing.ENABLED if enabled else Standing.DISABLED
        await context.meta.control(SetUserState(name=name, standing=status), deadline=context.deadline())
    return await read_user(context, name)


async def inherit_login(context: AdminContext, name: str) -> None:
    """Gives a person the `${ldap:username}` that others had before them. Raises InvalidArgument user.no_login."""
    meta = context.meta
    await meta.refresh_view(deadline=context.deadline())
    edits = logins.plan_inheritance(meta.view, name)
    await logins.release_retired_login(meta, context.clock, logins.read_login(meta.view, name))
    await iam.commit_iam_edits(context, *edits)


async def resolve_name(context: AdminContext, name: str) -> str:
    """Works like `logins.resolve_user`, but never mistakes a new or deleted user's name for a login."""
    if name and context.meta.view.user(name) is None:
        await context.meta.refresh_view(deadline=context.deadline())
        if not name.startswith(logins.LOGIN_PREFIX) and generations.was_deleted(context.meta.view, name):
            return name
    return logins.resolve_user(context.meta.view, name)


async def resolve_explicit_name(context: AdminContext, name: str) -> str:
    """Accepts a login only with its prefix, so that a repeated command for a deleted user spares a namesake."""
    user = await resolve_name(context, name)
    if user != name and not name.startswith(logins.LOGIN_PREFIX):
        hint = f"for the person from the directory, write {logins.LOGIN_PREFIX + name!r}"
        raise NotFound("user.not_found", f"user {name[:63]!r} not found", hint=hint)
    return user


def require_restrictable_user(*, admin: bool) -> None:
    """Raises InvalidArgument for an administrator, who cannot be barred from creating buckets."""
    if admin:
        hint = "attach a policy that denies s3:CreateBucket instead"
        raise InvalidArgument("user.admin", "an administrator may create buckets", hint=hint)


async def delete_user(context: AdminContext, name: str) -> None:
    """Deletes a user who owns no buckets. Raises NotFound or Conflict meta.user_owns_buckets."""
    require_ordinary(Entity.USER, name)
    await context.meta.refresh_view(deadline=context.deadline())
    if not next(context.meta.view.iter_bucket_pages(name, limit=1)):
        await name_reuse.prepare_deletion(context, name)
        for key in (await context.meta.read(ListAccessKeys(user=name), deadline=context.deadline())).keys:
            await DeletedKeys(context).add(key, revoke=True)
        await logins.retire_logins(context.meta, context.clock, name)
    if name == STS_USER:  # the pages of release 1.4 keep their HMAC keys under this user
        await convert_pages(context.meta, context.clock, context.keyring())
    await context.meta.control(DeleteUser(name=name), deadline=context.deadline())


async def read_user(context: AdminContext, name: str) -> UserView:
    """Reads a user and their access keys. Raises NotFound."""
    require_ordinary(Entity.USER, name)
    answer = await context.meta.read(GetUser(name=name), deadline=context.deadline())
    if answer.user is None:
        raise NotFound("user.not_found", f"user {name[:63]!r} not found", hint="run `dwctl user list` to list users")
    keys = await context.meta.read(ListAccessKeys(user=name), deadline=context.deadline())
    return UserView(user=answer.user, keys=keys.keys)


async def list_users(
    context: AdminContext, only: str = "", *, after: str = "", limit: int = 0, find: str = "", with_keys: bool = False
) -> list[UserView]:
    """Returns users with their keys, sorted by name. A `limit` of 0 means all.

    `only` selects one user by name. `find` selects those whose name, login or key IDs contain it.
    """
    await context.meta.refresh_view(deadline=context.deadline())
    view, word = context.meta.view, find.lower()

    def scan(start: str) -> Generator[None, None, list[UserView]]:
        found: list[UserView] = []
        while (not only or start < only) and (rows := view.summarize_users(start, PAGE)):
            for user, login, key_ids in rows:
                is_wanted = only in {"", user.name} and (key_ids or not with_keys) and not is_hidden_user(user.name)
                if is_wanted and word in f"{key_ids} {user.name} {login}".lower():
                    found.append(UserView(user=user, keys=view.user_keys(user.name) if key_ids else ()))
                    if len(found) == limit:
                        return found
                    if len(found) % USERS_A_TURN == 0:
                        yield
            start = rows[-1][0].name
            yield
        return found

    return await run_in_steps(scan(max(after, only[:-1])))


async def _read_users(context: AdminContext) -> AsyncIterator[UserRow]:
    after, more = "", True
    while more:
        answer = await context.meta.read(ListUsers(after=after, limit=PAGE), deadline=context.deadline())
        for user in answer.users:
            yield user
            after = user.name
        more = answer.more


async def create_access_key(
    context: AdminContext,
    user: str,
    *,
    given: AccessKey | None = None,
    expires_unix_ms: int = 0,
    policy: str = "",
    disabled: bool = False,
    replace: bool = False,
    parent: str = "",
) -> AccessKey:
    """Generates an access key, or imports `given`. Raises InvalidArgument, NotFound, AlreadyExists or Busy.

    `parent` refers to the key that the new one ends with. See `dwd.objects.iam.child_keys`.
    """
    if user in INTERNAL_USERS:
        raise InvalidArgument("user.bad_name", f"the user {user} belongs to the cluster", hint="name another user")
    if given is not None:
        check_imported_key(given)
        for forget in await KEY_IMPORTS.load_active(context):
            await forget(context, given.id)
    if expires_unix_ms and expires_unix_ms <= context.clock.unix_ms():
        message = f"the key would have expired at {format_time(max(expires_unix_ms, 0))}"
        raise InvalidArgument("key.expired", message, hint="choose a time in the future")
    limits = {EXPIRES: str(expires_unix_ms or ""), DOCUMENT: policy and await iam.validate_policy(policy, context)}
    key = given or new_access_key()
    limits[GENERATION] = secrets.token_hex(8) if given else ""
    if parent:
        limits[PARENT] = parent
    if replace:
        await _revoke_replaced_secret(context, user, given)
    sealed = encrypt_secret(context.keyring(), key)
    command = CreateAccessKey(access_key=key.id, user=user, sealed_secret=sealed, disabled=disabled, replace=replace)
    if any(limits.values()):
        await iam.commit_iam_edits(context, build_edit(Entity.KEY, key.id, limits), key=command)
    else:
        await context.meta.control(command, deadline=context.deadline())
    return key


async def _revoke_replaced_secret(context: AdminContext, user: str, new: AccessKey | None) -> None:
    if new is None or await matches_key_secret(context, new.id, new.secret):
        raise InvalidArgument("key.bad_secret", "the key has no new secret", hint="pass its id and another secret")
    old = await set_access_key(context, new.id, enabled=None)
    if old.user != user:
        raise NotFound("key.not_found", f"access key {new.id} belongs to another user", hint="name the key's user")
    await DeletedKeys(context).add(old, revoke=True)
    await _delete_child_keys(context, old)


async def _delete_child_keys(context: AdminContext, parent: AccessKeyRow) -> None:
    await context.meta.refresh_view(deadline=context.deadline())
    for key in (await context.meta.read(ListAccessKeys(user=parent.user), deadline=context.deadline())).keys:
        if child_keys.find_parent(context.meta.view, key.access_key) == parent.access_key:
            await context.meta.control(DeleteAccessKey(access_key=key.access_key), deadline=context.deadline())


def check_imported_key(key: AccessKey) -> None:
    _KEY_ID.check(key.id)
    if not (SECRET_CHARACTERS_MIN <= len(key.secret) <= SECRET_CHARACTERS_MAX and key.secret.isprintable()):
        message = f"a secret must have {SECRET_CHARACTERS_MIN} to {SECRET_CHARACTERS_MAX} printable characters"
        raise InvalidArgument("key.bad_secret", message, hint="pass both an id and a secret, or neither")


async def set_access_key(context: AdminContext, access_key: str, *, enabled: bool | None) -> AccessKeyRow:
    """Enables or disables a key, and returns its record. If `enabled` is None, it changes nothing. Raises NotFound."""
    require_ordinary_key(access_key)
    if enabled is not None:
        status = Standing.ENABLED if enabled else Standing.DISABLED
        command = SetAccessKeyState(access_key=access_key, standing=status)
        await context.meta.control(command, deadline=context.deadline())
    answer = await context.meta.read(GetAccessKey(access_key=access_key), deadline=context.deadline())
    if answer.key is None:
        raise NotFound("key.not_found", f"access key {access_key[:63]!r} not found")
    return answer.key


async def matches_key_secret(context: AdminContext, access_key: str, secret: str) -> bool:
    """Returns whether `secret` is the key's secret.

    Raises NotFound, with the field `revoked` if a key with this id and secret was deleted.
    """
    try:
        row = await set_access_key(context, access_key, enabled=None)
    except NotFound as error:
        await context.meta.refresh_view(deadline=context.deadline())
        if is_revoked(context.meta.view, context.keyring(), access_key, secret):
            error.fields["revoked"] = True
        raise
    stored = decrypt_secret(context.keyring().for_purpose(PURPOSE), access_key, row.sealed_secret)
    return secrets.compare_digest(stored.encode(), secret.encode())


async def delete_access_key(context: AdminContext, access_key: str, *, revoke: bool = True) -> None:
    """Deletes an access key. With `revoke`, no cluster file can create it with that secret again. Raises NotFound."""
    row = await set_access_key(context, access_key, enabled=None)
    is_imported = GENERATION in context.meta.view.iam_attributes(Entity.KEY, access_key)
    if is_imported or not child_keys.find_parent(context.meta.view, access_key):  # no file has the console's keys
        await DeletedKeys(context).add(row, revoke=revoke)
        await _delete_child_keys(context, row)
    receipt = await context.meta.control(DeleteAccessKey(access_key=access_key), deadline=context.deadline())
    if not receipt.existed:
        raise NotFound("key.not_found", f"access key {access_key[:63]!r} not found")


async def find_first_admin(context: AdminContext) -> str:
    """Returns the administrator whose name sorts first, who is the default owner of new buckets. Raises NotFound."""
    async for user in _read_users(context):
        if user.admin:
            return user.name
    raise NotFound("user.no_admin", "there is no administrator to own the bucket", hint="pass --owner")
