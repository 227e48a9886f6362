"""Finds everybody who can use a bucket, and everything that one user can use.

It reads this node's replica of the control group, which the caller refreshes first.
In buckets with ACLs enabled, it also lists every version of every object.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.operators import get_operator_state
from dwd.api.admin.points import DIRECTORY_GROUPS
from dwd.api.admin.scopes import is_bucket_in_scope, scope_of
from dwd.api.admin.tokens import get_token_state, list_tokens, operator_role
from dwd.api.plugins.access import CONTENTS, EVERYBODY, RUNNING, role_name
from dwd.base.frozen import frozen
from dwd.base.units import format_time
from dwd.meta.core.control.iam.details import ANY_USER, IAM_API, PARENT
from dwd.meta.core.control.iam.entities import DISABLED, EXPIRES, INTERNAL_USERS, LDAP_LOGIN, Attributes, Entity
from dwd.meta.core.control.rows import AccessKeyRow, ApiTokenRow, Role, Standing, UserRow
from dwd.meta.core.control.state import Part
from dwd.meta.versioned_cache import VersionedCache
from dwd.meta.view import ControlView
from dwd.objects.access.acl import Group
from dwd.objects.access.actions import Action
from dwd.objects.access.decide import BucketRules, Request
from dwd.objects.access.effective import (
    ACCESS_KINDS,
    ALL_KEYS,
    ANY_MEMBER,
    EffectiveGrant,
    ObjectProbe,
    find_effective_grants,
    prepare_object_probe,
)
from dwd.objects.access.principals import ROLE
from dwd.objects.access_rules import Rules
from dwd.objects.authorisation import build_access_request
from dwd.objects.iam.child_keys import is_parent_active
from dwd.objects.iam.directory import SIGN_ON_PREFIX, explain_suspension
from dwd.objects.iam.policies import PolicyReader
from dwd.objects.shared_links import SharedLink, iter_valid_links
from dwd.objects.values import Caller
from dwd.runtime.turns import TURNS_FOR_OTHERS, run_in_steps

USERS_PER_READ, STEPS_PER_TURN = 250, 100
USER = "user/"
_OPERATOR_ROLES = dict(zip(ACCESS_KINDS, (EVERYBODY, CONTENTS, RUNNING, RUNNING, RUNNING), strict=True))
_IAM_API_GRANT = EffectiveGrant(source="iam-api", reason="can grant access through the IAM API", access=("administer",))


@frozen
class Subject:
    """Somebody who may have access."""

    name: str
    login: str = ""
    inactive: str = ""
    """Why the subject cannot authenticate now."""
    callers: tuple[Caller, ...] = ()
    """The subject itself, and a session of each role that it may assume."""
    other_grants: tuple[EffectiveGrant, ...] = ()
    """The grants that no policy controls."""


ANONYMOUS = Subject(name="anonymous", callers=(Caller(user="", access_key="", admin=False),))
AUTHENTICATED = Subject(name="authenticated", callers=(Caller(user=ANY_MEMBER, access_key="", admin=False),))
_GROUP_SUBJECTS = {Group.ALL_USERS: ANONYMOUS, Group.AUTHENTICATED_USERS: AUTHENTICATED}


class AccessReview:
    """Keeps parsed policies between calls, because each page of a review needs them again."""

    def __init__(self, context: AdminContext) -> None:
        self._context, self._view = context, context.meta.view
        self._policies = PolicyReader(self._view)
        self.rules = Rules(context.meta)
        self._open_roles = VersionedCache[list[str]]()
        self._steps = 0

    async def iter_subjects(self, bucket: str, after: str) -> AsyncIterator[Subject]:
        """Yields the subjects whose names sort after `after`, in that order."""
        if after < USER:
            others = [subject async for subject in self._iter_other_subjects(bucket) if subject.name > after]
            for subject in sorted(others, key=lambda subject: subject.name):
                yield subject
        start = after.removeprefix(USER) if after > USER else ""
        while rows := self._view.summarize_users(start, USERS_PER_READ):
            for user, *_ in rows:
                if user.name not in INTERNAL_USERS:
                    yield await self.describe_user(user)
            start = rows[-1][0].name

    async def describe_user(self, user: UserRow, tokens: Sequence[ApiTokenRow] = ()) -> Subject:
        """Returns the user as a subject, with the operator roles of those of their `tokens` that have one."""
        attributes = self._view.iam_attributes(Entity.USER, user.name)
        roles = sorted({operator_role(token.role) for token in tokens if not token.user})
        return Subject(
            name=USER + user.name,
            login=attributes.get(LDAP_LOGIN, ""),
            inactive=explain_inactive_user(self._view, user),
            callers=await self._build_callers(user.name, attributes, admin=user.admin),
            other_grants=(*map(_build_operator_grant, roles), *([_IAM_API_GRANT] if IAM_API in attributes else [])),
        )

    async def list_user_tokens(self, user: str) -> list[ApiTokenRow]:
        """Returns the valid tokens that act as the user, or that the person got by signing in as an operator."""
        return [row for row in await self._list_tokens() if row.user == user or row.created_by == SIGN_ON_PREFIX + user]

    async def find_grants(self, subject: Subject, bucket: str, rules: BucketRules) -> list[EffectiveGrant]:
        grants = list(subject.other_grants)
        for caller in subject.callers:
            for grant in await self._evaluate(caller, bucket, rules):
                if not caller.user.startswith(ROLE) or caller.user == subject.name:
                    grants.append(grant)
                elif grant not in grants:
                    grants.append(replace(grant, source="role", reason=f"as {caller.user}: {grant.reason}"))
        return grants

    async def iter_object_grants(
        self, bucket: str, rules: BucketRules, after: str, only: Subject | None = None
    ) -> AsyncIterator[tuple[str, list[tuple[Subject, EffectiveGrant]]]]:
        """Yields each key after `after`, with what its owners and ACLs give to anybody, or `only` to one subject.

        Raises as `AccessControl.iter_object_rules` does.
        """
        probes: dict[str | Group, tuple[Subject, list[ObjectProbe]]] = {}
        async for stored in self._context.objects.access.iter_object_rules(bucket, after):
            grants = []
            for found in filter(None, (stored.latest, *stored.earlier)):
                named = dict.fromkeys((found.owner, *(grant.grantee for grant in found.acl)))
                for grantee in [only.name] if only else [name for name in named if name != rules.owner]:
                    if grantee not in probes:
                        subject = only or await self._describe_grantee(grantee)
                        works = (
                            prepare_object_probe(_build_request(caller, bucket, rules), rules)
                            for caller in subject.callers
                        )
                        probes[grantee] = subject, [await run_in_steps(work) for work in works]
                    subject, own = probes[grantee]
                    for probe in own:
                        await self._count_step()
                        if grant := probe(stored.key, found, found is stored.latest):
                            grants.append((subject, grant))
            yield stored.key, list({(subject.name, grant): (subject, grant) for subject, grant in grants}.values())

    async def _describe_grantee(self, grantee: str | Group) -> Subject:
        if isinstance(grantee, Group):
            return _GROUP_SUBJECTS.get(grantee, Subject(name=grantee.value))
        if grantee.startswith(ROLE):
            return await self._describe_role(grantee.removeprefix(ROLE))
        user = self._view.user(grantee)
        return await self.describe_user(user) if user else Subject(name=USER + grantee)

    async def _describe_role(self, role: str) -> Subject:
        attributes = self._view.iam_attributes(Entity.ROLE, role)
        callers = (await self._build_role_caller(role, {}),) if attributes else ()
        return Subject(
            name=ROLE + role, inactive="the role is disabled" if DISABLED in attributes else "", callers=callers
        )

    def _describe_link(self, link: SharedLink) -> Subject:
        view, key = self._view, self._view.access_key(link.access_key).key
        user = view.user(key.user) if key else None
        inactive = explain_inactive_key(view, key, self._context.clock.unix_ms()) if key else ""
        grant = EffectiveGrant(
            source="link",
            reason=f"link to one object, made by {link.by}, until {format_time(link.expires_unix_ms)}",
            access=("read",),
            keys=link.key or ALL_KEYS,
            conditions=(f"if {f'key {key.access_key} of {USER}{key.user}' if key else 'that session'} may read it",),
        )
        inactive = inactive or (explain_inactive_user(view, user) if user else "")
        return Subject(name=f"link/{link.id}", inactive=inactive, other_grants=(grant,))

    async def _evaluate(self, caller: Caller, bucket: str, rules: BucketRules) -> list[EffectiveGrant]:
        work = find_effective_grants(_build_request(caller, bucket, rules), rules)
        while True:
            await self._count_step()
            try:
                next(work)
            except StopIteration as done:
                return list(done.value)

    async def _count_step(self) -> None:
        """Lets other tasks run now and then. A single step is too short to be worth a turn of the event loop."""
        self._steps += 1
        if self._steps % STEPS_PER_TURN == 0:
            for _ in range(TURNS_FOR_OTHERS):
                await asyncio.sleep(0)

    async def _build_callers(self, name: str, attributes: Attributes, *, admin: bool = False) -> tuple[Caller, ...]:
        rights = await self._policies.build_user_rights(attributes)
        callers = [Caller(user=name, access_key="", admin=admin, rights=rights)]
        revision = self._view.revision((Part.USERS,))
        open_roles = self._open_roles.get("", revision, lambda: self._view.iam_names(Entity.ROLE, ANY_USER))
        for role in sorted({*Entity.ROLE.list_referenced(attributes), *open_roles}):
            own = self._view.iam_attributes(Entity.ROLE, role)
            if own and DISABLED not in own:
                callers.append(await self._build_role_caller(role, attributes))
        return tuple(callers)

    async def _build_role_caller(self, role: str, user: Attributes) -> Caller:
        await self._count_step()
        rights = await self._policies.build_role_rights(role, user=user)
        return Caller(user=ROLE + role, access_key="", admin=False, rights=rights)

    async def _iter_other_subjects(self, bucket: str) -> AsyncIterator[Subject]:
        view = self._view
        yield ANONYMOUS
        for list_groups in await DIRECTORY_GROUPS.load_active(self._context):
            for dn, attributes, roles in list_groups(self._context):
                callers = await self._build_callers(ANY_MEMBER, attributes) if attributes else ()
                grants = tuple(map(_build_operator_grant, roles))
                yield Subject(name=f"directory/{dn}", callers=callers, other_grants=grants)
        for row in view.operators().operators:
            is_valid = get_operator_state(row, self._context.clock.unix_ms()) not in {"revoked", "expired"}
            if is_valid and is_bucket_in_scope(scope_of(view, row.name, row.key), bucket):
                yield Subject(name=f"operator/{row.name}", other_grants=(_build_operator_grant(row.role),))
        for role in view.iam_names(Entity.ROLE):
            yield await self._describe_role(role)
        async for link in iter_valid_links(view, self._context.clock.unix_ms()):
            if link.bucket == bucket:
                yield self._describe_link(link)
        for token in await self._list_tokens():
            if not token.user:
                grant = _build_operator_grant(operator_role(token.role))
                yield Subject(name=f"token/{token.token}", login=token.name, other_grants=(grant,))

    async def _list_tokens(self) -> list[ApiTokenRow]:
        now_ms = self._context.clock.unix_ms()
        return [row for row in await list_tokens(self._context) if get_token_state(row, now_ms) == "active"]


def explain_inactive_user(view: ControlView, user: UserRow) -> str:
    """Returns why the user's credentials are refused, or an empty string."""
    if user.standing is Standing.DISABLED:
        return "the user is disabled"
    return "the directory has suspended the user" if explain_suspension(view, user.name) else ""


def explain_inactive_key(view: ControlView, key: AccessKeyRow, now_ms: int) -> str:
    """Returns why the key is refused even if its user is active, or an empty string."""
    limits = view.iam_attributes(Entity.KEY, key.access_key)
    if key.standing is Standing.DISABLED:
        return "the key is disabled"
    if PARENT in limits and not is_parent_active(view, limits[PARENT]):
        return "the key that created it is disabled or deleted"
    return "the key has expired" if 0 < int(limits.get(EXPIRES, 0)) <= now_ms else ""


def _build_request(caller: Caller, bucket: str, rules: BucketRules) -> Request:
    return build_access_request(caller, Action.LIST_BUCKET, bucket, owner=rules.owner)


def _build_operator_grant(role: Role) -> EffectiveGrant:
    access = tuple(kind for kind, roles in _OPERATOR_ROLES.items() if role in roles)
    return EffectiveGrant(source="operator", reason=f"has the operator role {role_name(role)}", access=access)
