"""Lists the access of operators, users, roles and tokens for access reviews, and revokes it."""

import asyncio
import secrets
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.ids import stamp_from_unix_ms
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import counted
from dwd.base.work import collect
from dwd.features.compliance.enforcement.grant_store import GrantStore
from dwd.features.compliance.reports.core.reviews import EVERYONE, Entry
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import ChangeIam, ControlCommand, RevokeApiToken, RevokeOperator, SetUserState
from dwd.meta.core.control.iam.details import ANY_USER, IAM_API, INLINE, select_prefixed
from dwd.meta.core.control.iam.entities import (
    CLAIMS,
    CREATED,
    DISABLED,
    GENERATION,
    YES,
    Attributes,
    Entity,
    build_edit,
    is_ldap_user,
)
from dwd.meta.core.control.queries import ListAccessKeys, ListApiTokens, ListOperators, ListUsers
from dwd.meta.core.control.rows import ApiTokenRow, OperatorRow, Role, Standing, UserRow
from dwd.meta.replicated.release_1_4 import is_hidden_user
from dwd.meta.view import ControlView
from dwd.objects.access.acl import PUBLIC, Acl, Group
from dwd.objects.access.actions import match_actions
from dwd.objects.access.decide import BucketRules
from dwd.objects.access.ownership import Ownership
from dwd.objects.access.principals import ROLE
from dwd.objects.access.stored_format import parse_bucket_rules
from dwd.objects.access_port import KeyRules
from dwd.objects.iam import own_buckets
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.revoked_links import end_links_of
from dwd.objects.shared_links import iter_valid_links
from dwd.runtime.turns import run_in_steps

CANARY = "dwd:review-"
"""The name prefix of the test user whose access the self-test revokes. No other user name contains a colon."""
ROLES_A_PIECE = 50


class Holders:
    """Lists and revokes the access of accounts. It is stateless, and raises the errors of the control Raft group.

    `scope_of` takes an operator's name and key, and returns the buckets to which that operator is restricted.
    `iter_object_rules` is the method of `AccessControl`.
    """

    def __init__(
        self,
        meta: MetaClient,
        clock: Clock,
        access: GrantStore,
        scope_of: Callable[[str, bytes], Sequence[str]],
        iter_object_rules: Callable[[str], AsyncIterator[KeyRules]],
    ) -> None:
        self._meta, self._clock, self._access, self._scope_of = meta, clock, access, scope_of
        self._iter_object_rules = iter_object_rules

    async def list_accounts(self) -> list[Entry]:
        """Returns the operators, users, roles and tokens that are enabled and not expired, with their rights."""
        now_ms = self._clock.unix_ms()
        operators = (await self._meta.read(ListOperators(), deadline=self._deadline())).operators
        entries = [
            _describe_operator(row, self._scope_of(row.name, row.key))
            for row in operators
            if row.standing is Standing.ENABLED and not 0 < row.expires_unix_ms <= now_ms
        ]
        view = self._meta.view
        async for row in self._list_users():
            if row.standing is Standing.ENABLED and not row.name.startswith(CANARY):
                entries.append(_describe_user(row, view))
                await asyncio.sleep(0)
        roles = set(view.iam_names(Entity.ROLE)) - set(view.iam_names(Entity.ROLE, DISABLED))
        entries += await run_in_steps(collect((_describe_role(view, name) for name in sorted(roles)), ROLES_A_PIECE))
        tokens = (row async for row in self._list_tokens() if row.standing is Standing.ENABLED)
        return entries + [_describe_token(row) async for row in tokens if row.expires_unix_ms > now_ms]

    async def list_all_access(self, *, with_objects: bool = False) -> list[Entry]:
        """Returns each account with its access keys and bucket rights, plus an entry for any rights of EVERYONE.

        `with_objects` lists every version in this region's buckets with ACLs, and raises as `iter_object_rules` does.
        The entry of EVERYONE names each bucket whose objects' ACLs were not read.
        """
        accounts, granted = await self.list_accounts(), await self._collect_bucket_rights(with_objects)
        accounts += [Entry(holder=EVERYONE, rights=())] if granted[EVERYONE] else []
        owners = {key: holder.person async for key, holder in self._access.holders.each()}
        entries = []
        for account in accounts:
            keys = await self._list_enabled_keys(account.name) if account.kind == "user" else []
            credentials = [account.name] if account.kind == "token" else keys
            persons = (
                [account.name] if account.kind == "operator" else [owners[key] for key in credentials if key in owners]
            )
            rights = [*account.rights, *granted[account.holder]]
            if account.kind == "user" and is_ldap_user(account.name) and account.name not in persons:
                rights += granted[f"person/{account.name}"]
            for person in dict.fromkeys(persons):
                rights += [
                    *([] if account.kind == "operator" else [f"assigned to {person}"]),
                    *granted[f"person/{person}"],
                ]
            entries.append(replace(account, rights=(*rights, *(f"key {key}" for key in keys))))
        return entries

    async def end(self, entry: Entry) -> None:
        """Disables a user or role, or revokes an operator or token. Raises SafetyRefused for the last admin."""
        commands: dict[str, ControlCommand] = {
            "operator": RevokeOperator(name=entry.name),
            "user": SetUserState(name=entry.name, standing=Standing.DISABLED),
            "role": ChangeIam(
                edits=(build_edit(Entity.ROLE, entry.name, {DISABLED: YES, GENERATION: secrets.token_hex(8)}),)
            ),
            "token": RevokeApiToken(token=entry.name),
        }
        with suppress(NotFound):
            await self._meta.control(commands[entry.kind], deadline=self._deadline())
            if entry.kind in {"operator", "token"}:
                await end_links_of(self._meta, self._clock, entry.holder)

    async def _collect_bucket_rights(self, with_objects: bool) -> defaultdict[str, list[str]]:
        granted, view = defaultdict[str, list[str]](list), self._meta.view
        for page in view.bucket_pages():
            for row in page:
                documents, as_minio = view.documents(row.name), stands_in_for_minio(view)
                rules = await run_in_steps(parse_bucket_rules(row.name, row.owner, documents, as_minio=as_minio))
                for holder, right in _list_grants(row.name, rules):
                    granted[holder].append(right)
                if rules.ownership is not Ownership.ENFORCED and with_objects:
                    for holder, what in await self._list_object_rights(row.name, rules):
                        granted[holder].append(f"{row.name}: {what}")
                elif rules.ownership is not Ownership.ENFORCED:
                    granted[EVERYONE].append(f"{row.name}: objects' ACLs are not listed until a review is opened")
                await asyncio.sleep(0)
        links = Counter([link.bucket async for link in iter_valid_links(view, self._clock.unix_ms())])
        granted[EVERYONE] += [f"{bucket}: read via {counted(count, 'link')}" for bucket, count in sorted(links.items())]
        async for _, grant in self._access.grants.each():
            if not grant.is_over(self._clock.unix_ms()):
                right = f"{grant.bucket}/{grant.prefix}: {grant.role} for {grant.purpose} via grant"
                granted[f"person/{grant.person}"].append(right)
        return granted

    async def _list_object_rights(self, bucket: str, rules: BucketRules) -> list[tuple[str, str]]:
        """Returns each holder and right that the owner or the ACL of some version gives, with the number of keys."""
        counts = Counter[tuple[str, str]]()
        try:
            async for stored in self._iter_object_rules(bucket):
                rights = []
                for found in filter(None, (stored.latest, *stored.earlier)):
                    rights += [(_to_holder(found.owner), "owns")] if found.owner != rules.owner else []
                    rights += [(holder, f"{what} via the ACL of") for holder, what in _list_acl(found.acl, rules)]
                counts.update(dict.fromkeys(rights, 1))
        except Conflict as error:
            if error.code != "geo.bucket_elsewhere":
                raise
            return [(EVERYONE, f"objects' ACLs belong to a review in {error.fields['regions'] or 'a removed region'}")]
        return [(holder, f"{what} {counted(count, 'object')}") for (holder, what), count in counts.items()]

    async def _list_enabled_keys(self, user: str) -> list[str]:
        keys = (await self._meta.read(ListAccessKeys(user=user), deadline=self._deadline())).keys
        return [row.access_key for row in keys if row.standing is Standing.ENABLED]

    async def _list_users(self) -> AsyncIterator[UserRow]:
        after, more = "", True
        while more:
            page = await self._meta.read(ListUsers(after=after), deadline=self._deadline())
            more = page.more
            for row in page.users:
                after = row.name
                if not is_hidden_user(row.name):
                    yield row

    async def _list_tokens(self) -> AsyncIterator[ApiTokenRow]:
        after, more = "", True
        while more:
            page = await self._meta.read(ListApiTokens(after=after), deadline=self._deadline())
            more = page.more
            for row in page.tokens:
                after = row.token
                yield row

    def _deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def _describe_operator(row: OperatorRow, scope: Sequence[str]) -> Entry:
    rights = (f"role {row.role.name.lower()}", *(f"restricted to {bucket}" for bucket in scope))
    return Entry(holder=f"operator/{row.name}", created=row.created, admin=row.role is Role.ADMIN, rights=rights)


def _describe_user(row: UserRow, view: ControlView) -> Entry:
    iam_record = view.iam_attributes(Entity.USER, row.name)
    rights = (
        *(("admin of all buckets",) if row.admin else ()),
        *(("manages users and policies through the IAM API",) if IAM_API in iam_record else ()),
        *((f"policy {own_buckets.NAME}",) if own_buckets.is_listed(view, row) else ()),
        *(f"policy {name}" for name in _list_policies(iam_record)),
        *(
            _format_policies(view, kind, name)
            for kind in (Entity.GROUP, Entity.ROLE)
            for name in kind.list_referenced(iam_record)
        ),
    )
    return Entry(holder=f"user/{row.name}", created=row.created, admin=row.admin, rights=rights)


def _list_policies(holder: Attributes) -> list[str]:
    return [*Entity.POLICY.list_referenced(holder), *(f"{name} (inline)" for name in select_prefixed(holder, INLINE))]


def _format_policies(view: ControlView, kind: Entity, name: str) -> str:
    policies = ", ".join(_list_policies(view.iam_attributes(kind, name))) or "none"
    return f"{kind.label} {name} with the policies {policies}"


def _describe_role(view: ControlView, name: str) -> Entry:
    role = view.iam_attributes(Entity.ROLE, name)
    trusted = (
        f"assumed by tokens of {provider} with {role.get(CLAIMS)}" for provider in Entity.PROVIDER.list_referenced(role)
    )
    policies = (f"policy {policy}" for policy in _list_policies(role))
    anyone = ("assumed by every user",) if ANY_USER in role else ()
    return Entry(
        holder=ROLE + name, created=stamp_from_unix_ms(int(role[CREATED])), rights=(*anyone, *trusted, *policies)
    )


def _describe_token(row: ApiTokenRow) -> Entry:
    """Builds a token's entry. A token never counts as an admin, because it expires and cannot renew itself."""
    role = f"{row.name}: role {row.role.name.lower()}" + (f" as user {row.user}" if row.user else "")
    scopes = (
        f"{scope.access.name.lower().replace('_', ' and ')} {scope.bucket}/{scope.prefix}" for scope in row.scopes
    )
    return Entry(holder=f"token/{row.token}", created=row.created, rights=(role, *scopes))


def _list_grants(bucket: str, rules: BucketRules) -> Iterator[tuple[str, str]]:
    """Yields (holder, right) for each right that the bucket's ownership, ACL or policy grants.

    Policy conditions and Deny statements are ignored, so the actual access may be narrower.
    """
    yield f"user/{rules.owner}", f"owns {bucket}" if rules.is_owner_granted else f"created {bucket}"
    yield from ((holder, f"{bucket}: {what} via ACL") for holder, what in _list_acl(rules.acl, rules))
    for statement in rules.policy.statements if rules.policy else ():
        if statement.allows:
            principals, labels = statement.principals, sorted(action.label for action in statement.actions)
            actions = "s3:*" if statement.actions >= frozenset(match_actions("s3:*")) else ", ".join(labels)
            holders = (
                [EVERYONE] if principals.everyone or principals.others else list(map(_to_holder, principals.users))
            )
            yield from ((holder, f"{bucket}: {actions} via bucket policy") for holder in holders)


def _list_acl(acl: Acl, rules: BucketRules) -> Iterator[tuple[str, str]]:
    """Yields (holder, permission) for the grants to others than the bucket's owner."""
    for grant in acl:
        if not isinstance(grant.grantee, Group) and grant.grantee != rules.owner:
            yield _to_holder(grant.grantee), grant.permission.value
        elif grant.grantee in PUBLIC and not rules.block.ignore_public_acls:
            yield EVERYONE, grant.permission.value


def _to_holder(principal: str) -> str:
    return principal if principal.startswith(ROLE) else f"user/{principal}"
