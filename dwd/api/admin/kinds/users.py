"""Handles the users, user quotas and access keys in a configuration file."""

import json
from collections import defaultdict
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Annotated

from pydantic import Field

from dwd.api.admin import deleted_keys, iam, users
from dwd.api.admin.kinds.fields import (
    Bytes,
    Instant,
    PolicyDocument,
    attribute_errors_to,
    encode_policy,
    parse_number_with,
    reserve_name,
    wrap_secret,
)
from dwd.api.admin.kinds.handler import (
    Call,
    Entry,
    Handler,
    InvalidField,
    Names,
    Reference,
    Secret,
    require_unchanged,
    reveal_secret,
)
from dwd.api.admin.kinds.iam import ENTRIES_A_TURN, build_policy_references, insert_details, plan_links
from dwd.api.admin.kinds.iam_details import decode_fields, plan_fields
from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.base.work import collect
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota
from dwd.meta.core.control.iam import entities
from dwd.meta.core.control.iam.details import IAM_API, PARENT
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.queries import ListBoxes, ListUsers
from dwd.meta.core.control.rows import AccessKeyRow, BoxKind, Standing, UserRow
from dwd.meta.core.control.users import KEYS_PER_USER_MAX, USERS_MAX
from dwd.net.keys.access_keys import PURPOSE, AccessKey, decrypt_secret
from dwd.net.keys.keyring import Keyring
from dwd.objects.iam import own_buckets
from dwd.runtime.turns import run_in_steps

_EPOCH, _MILLISECOND = datetime.fromtimestamp(0, UTC), timedelta(milliseconds=1)
_LAST_UNIX_MS = (datetime.max.replace(tzinfo=UTC) - _EPOCH) // _MILLISECOND


class UserQuota(Entry):
    """0 means no limit."""

    bytes: Bytes = 0
    objects: Annotated[int, Field(ge=0, lt=2**63), parse_number_with(str)] = 0


_UNLIMITED = UserQuota()


class UserEntry(Entry):
    never_reset = ("admin", "no_new_buckets")

    admin: bool = False
    """It cannot be changed, and an administrator's entry must state it. The oldest administrator is never pruned."""
    enabled: bool = True
    no_new_buckets: bool | None = None
    """True detaches the policy `_own-buckets`, and false attaches it. If omitted, the user keeps what it has.

    A new user has that policy until it gets another policy or a group.
    """
    minio_compatible: bool = False
    policies: Names = ()
    groups: Names = ()
    roles: Names = ()
    """The roles that the user may assume."""
    quota: UserQuota = _UNLIMITED
    quota_all_regions: UserQuota = _UNLIMITED
    iam_api: bool = False
    """Whether the user's keys may call the IAM API."""
    inline_policies: dict[str, PolicyDocument] = Field(default={})
    path: str = "/"
    tags: dict[str, str] = Field(default={})


class KeyEntry(Entry):
    """Its name is the access key id. Its user cannot change. Its expiry and policy change only with its secret."""

    user: str
    secret: Secret = None
    enabled: bool = True
    expires: Instant | None = None
    policy: PolicyDocument | None = None
    """The key may do only what both this policy and its user allow."""


class UserHandler(Handler[UserEntry]):
    model, read_method = UserEntry, "Admin/ListUsers"
    reports_unpruned = False
    _oldest_admin = ""

    async def read(self) -> dict[str, UserEntry]:
        """Returns the users by name, except those that the cluster manages itself."""
        rows, more = list[UserRow](), True
        while more:
            query = ListUsers(after=rows[-1].name if rows else "", limit=users.PAGE)
            page = await self.context.meta.read(query, deadline=self.context.deadline())
            rows += page.users
            more = page.more
        self._names = {row.name for row in rows}
        _, self._oldest_admin = min(((row.created, row.name) for row in rows if row.admin), default=(0, ""))
        system = await SYSTEM_BUCKETS.load_active(self.context)  # the audit archive has an owner of the same name
        entries = (
            (row.name, self._decode(row))
            for row in rows
            if row.name not in entities.INTERNAL_USERS
            and not any(is_system(self.view, row.name) and self.view.buckets(row.name) for is_system in system)
        )
        return dict(await run_in_steps(collect(entries, ENTRIES_A_TURN)))

    def normalize(self, name: str, wanted: UserEntry, current: UserEntry | None, /) -> UserEntry:
        """Fills in what becomes of `_own-buckets` if the file does not say. No omission attaches that policy."""
        old = current or UserEntry()
        if wanted.admin:
            wanted = wanted.model_copy(update={"no_new_buckets": wanted.no_new_buckets or None})
        elif wanted.no_new_buckets is None:
            is_default = own_buckets.is_default(self.view, self.view.iam_attributes(Entity.USER, name))
            is_replaced = is_default and _list_policy_sources(wanted) - _list_policy_sources(old)
            wanted = wanted.model_copy(update={"no_new_buckets": True if is_replaced else old.no_new_buckets})
        return super().normalize(name, wanted, current)

    def list_references(self, _name: str, entry: UserEntry) -> Iterable[Reference]:
        yield from build_policy_references(entry.policies)
        yield from (Reference("groups", "groups", group) for group in entry.groups)
        yield from (Reference("roles", "roles", role) for role in entry.roles)

    async def plan_put(self, name: str, wanted: UserEntry, current: UserEntry | None) -> list[Call]:
        """Returns the calls that create or update the user, with their policies, groups, roles and quotas."""
        calls = []
        if current is None:
            users.USER_NAME.check(name)
            if name in self._names:
                raise InvalidField("", "the cluster manages this user", hint="remove it from the file")
            reserve_name(self._names, name, USERS_MAX, "users")
            calls.append(Call("Admin/CreateUser", {"name": name, "admin": wanted.admin}))
            current = UserEntry(admin=wanted.admin)
        self._validate_change(wanted, current)
        changes = {key: value for key, value in wanted if isinstance(value, bool) and value != getattr(current, key)}
        update = [Call("Admin/SetUser", {"name": name, **changes})] if changes else []
        links = [
            *plan_links(Entity.USER, name, Entity.POLICY, wanted.policies, current.policies),
            *plan_links(Entity.USER, name, Entity.GROUP, wanted.groups, current.groups),
            *plan_links(Entity.USER, name, Entity.ROLE, wanted.roles, current.roles),
        ]
        links = insert_details(links, await plan_fields(self.context, Entity.USER, name, wanted))
        for key, all_regions in (("quota", False), ("quota_all_regions", True)):
            if (quota := getattr(wanted, key)) != getattr(current, key):
                fields = {"holder": "user", "name": name, "all_regions": all_regions, **dict(quota)}
                calls.append(Call("Lifecycle/SetQuota", fields))
        return calls + (update + links if current.enabled else links + update)

    async def plan_removal(self, name: str, _current: UserEntry) -> list[Call]:
        """Returns the call that deletes the user. The oldest administrator and the directory's people are kept."""
        return (
            []
            if name == self._oldest_admin or entities.is_ldap_user(name)
            else [Call("Admin/DeleteUser", {"name": name})]
        )

    def _validate_change(self, wanted: UserEntry, current: UserEntry) -> None:
        require_unchanged(
            wanted, current, "admin", hint=f"write `admin: {str(current.admin).lower()}`, or add another user"
        )
        if wanted.no_new_buckets:
            with attribute_errors_to("no_new_buckets"):
                users.require_restrictable_user(admin=wanted.admin)
        if wanted.quota_all_regions != _UNLIMITED and self.view.federation() is None:
            raise InvalidField("quota_all_regions", "this cluster has no regions", hint="use `quota`")

    def _decode(self, row: UserRow) -> UserEntry:
        stored = self.view.iam_attributes(Entity.USER, row.name)
        attributes = {key: value for key, value in stored.items() if ":" not in key or value != entities.FROM_LDAP}
        shared = self.view.federal_quota(Holder.USER, row.name) if self.view.federation() else NO_QUOTA
        return UserEntry(
            admin=row.admin,
            enabled=row.standing is Standing.ENABLED,
            no_new_buckets=_decode_no_new_buckets(attributes),
            minio_compatible=entities.MINIO_USER in attributes,
            policies=tuple(Entity.POLICY.list_referenced(attributes)),
            groups=tuple(Entity.GROUP.list_referenced(attributes)),
            roles=tuple(Entity.ROLE.list_referenced(attributes)),
            quota=_decode_quota(self.view.quota(Holder.USER, row.name)),
            quota_all_regions=_decode_quota(shared),
            iam_api=IAM_API in attributes,
            **decode_fields(Entity.USER, attributes),
        )


class KeyHandler(Handler[KeyEntry]):
    model, read_method = KeyEntry, "Iam/GetAccessKey"

    async def read(self) -> dict[str, KeyEntry]:
        """Returns the access keys by ID with their secrets, except internal keys and those of LDAP users."""
        ids, more = list[str](), True
        while more:
            query = ListBoxes(kind=BoxKind.ACCESS_KEY, after=ids[-1] if ids else "")
            page = await self.context.meta.read(query, deadline=self.context.deadline())
            ids += [box.name for box in page.boxes]
            more = page.more and bool(page.boxes)
        ring, rows = self.context.keyring().for_purpose(PURPOSE), (self.view.access_key(key).key for key in ids)
        entries = (
            (row.access_key, self._decode(row, ring)) for row in rows if row and not _has_unlisted_keys(row.user)
        )
        keys = dict(await run_in_steps(collect(entries, ENTRIES_A_TURN)))
        self._ids_by_user = defaultdict[str, set[str]](set)
        for name, key in keys.items():
            self._ids_by_user[key.user].add(name)
        for name in self.view.iam_names(Entity.KEY, PARENT):  # from a file, it would come back without its parent
            keys.pop(name, None)
        return keys

    def normalize(self, name: str, wanted: KeyEntry, current: KeyEntry | None) -> KeyEntry:
        """Rounds the expiry down to milliseconds, as it is stored. A key that was pruned while disabled stays so."""
        may_compare = current is None and wanted.enabled and self.may_call("Admin/CreateAccessKey")
        secret = reveal_secret(wanted.secret)
        if may_compare and deleted_keys.was_pruned_while_disabled(self.view, self.context.keyring(), name, secret):
            wanted = self.keep_disabled(name, wanted, wanted.model_copy(update={"enabled": False}))
        if wanted.expires:
            wanted = wanted.model_copy(update={"expires": _decode_time((wanted.expires - _EPOCH) // _MILLISECOND)})
        return super().normalize(name, wanted, current if current and current.user == wanted.user else None)

    def count_revocations(self, name: str) -> int:
        """Counts how often a key with this ID was deleted or rotated, in any region."""
        return deleted_keys.count_revocations(self.view, name)

    def drop_revoked(self, name: str, wanted: KeyEntry, current: KeyEntry | None) -> KeyEntry | None:
        """Keeps a deleted key deleted, and a rotated key rotated, until the file has a new secret."""
        secret = reveal_secret(wanted.secret)
        if current and wanted.secret in {None, current.secret}:
            return wanted
        if not (current or deleted_keys.was_deleted(self.view, name)) and self.view.was_access_key_replicated(name):
            hint = "an earlier release deleted it, so only `dwctl key create --id` can use its id again"
            self.warnings.append(f"keys/{name} stays deleted: {hint}")
            return None
        may_compare = not secret or self.may_call("Admin/CreateAccessKey")
        if not (may_compare and deleted_keys.is_revoked(self.view, self.context.keyring(), name, secret)):
            return wanted
        if current is None:
            self.warnings.append(f"keys/{name} stays deleted: give it a new secret, or remove it from the file")
            return None
        self.warnings.append(f"keys/{name} keeps its secret, because the one in the file was revoked")
        return wanted.model_copy(update={"secret": None, "expires": current.expires, "policy": current.policy})

    def list_references(self, _name: str, entry: KeyEntry) -> Iterable[Reference]:
        return [Reference("user", "users", entry.user)]

    async def plan_put(self, name: str, wanted: KeyEntry, current: KeyEntry | None) -> list[Call]:
        """Returns the calls that import, enable or disable an access key. A new secret replaces the whole key."""
        if entities.is_ldap_user(wanted.user):
            raise InvalidField("user", "people from the directory manage their own keys", hint="use `dwctl key create`")
        switch = Call("Admin/SetAccessKey", {"id": name, "enabled": wanted.enabled})
        if current is not None:
            hint = "add a key with another id, and remove this one once it is unused"
            require_unchanged(wanted, current, "user", hint=hint)
            if wanted.secret == current.secret:
                require_unchanged(wanted, current, "expires", "policy", hint="give the key a new secret as well")
                return [switch]
        reserve_name(self._ids_by_user[wanted.user], name, KEYS_PER_USER_MAX, "keys for one user")
        if not wanted.secret:
            raise InvalidField(
                "secret", "a new access key requires a secret", hint="add `secret` with a file or a variable"
            )
        users.check_imported_key(AccessKey(id=name, secret=reveal_secret(wanted.secret)))
        fields: dict[str, object] = {"id": name, "user": wanted.user, "secret": reveal_secret(wanted.secret)}
        if wanted.expires:
            fields["expires_unix_ms"] = expires = (wanted.expires - _EPOCH) // _MILLISECOND
            if expires <= self.context.clock.unix_ms():
                hint = "write `expires: null`, or choose a time in the future"
                raise InvalidField("expires", "the key has expired", hint=hint)
        if wanted.policy is not None:
            with attribute_errors_to("policy"):
                fields["policy"] = await iam.validate_policy(encode_policy(wanted.policy), self.context)
        return [Call("Admin/CreateAccessKey", fields | {"disabled": not wanted.enabled, "replace": bool(current)})]

    async def plan_removal(self, name: str, _current: KeyEntry) -> list[Call]:
        return [Call("Admin/DeleteAccessKey", {"id": name, "pruned": True})]

    def _decode(self, row: AccessKeyRow, ring: Keyring) -> KeyEntry:
        limits = self.view.iam_attributes(Entity.KEY, row.access_key)
        return KeyEntry(
            user=row.user,
            secret=wrap_secret(decrypt_secret(ring, row.access_key, row.sealed_secret)),
            enabled=row.standing is Standing.ENABLED,
            expires=_decode_time(int(limits[entities.EXPIRES])) if entities.EXPIRES in limits else None,
            policy=json.loads(limits.get(entities.DOCUMENT, "null").encode()),
        )


def _decode_no_new_buckets(attributes: entities.Attributes) -> bool | None:
    if entities.NO_NEW_BUCKETS in attributes:
        return True
    return False if own_buckets.is_attached(attributes) else None


def _list_policy_sources(entry: UserEntry) -> set[tuple[str, str]]:
    return {(field, name) for field in ("policies", "groups", "inline_policies") for name in getattr(entry, field)}


def _has_unlisted_keys(user: str) -> bool:
    return user in entities.INTERNAL_USERS or entities.is_ldap_user(user)


def _decode_quota(quota: Quota) -> UserQuota:
    return _UNLIMITED if quota == NO_QUOTA else UserQuota(bytes=quota.bytes, objects=quota.objects)


def _decode_time(unix_ms: int) -> datetime:
    return _EPOCH + max(0, min(unix_ms, _LAST_UNIX_MS)) * _MILLISECOND
