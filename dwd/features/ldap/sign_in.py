"""Signs people in with their directory password."""

from contextlib import suppress
from functools import partial

import structlog

from dwd.api.admin import iam
from dwd.api.admin.single_sign_on import SingleSignOn
from dwd.base.errors import AlreadyExists, PermissionDenied, Unavailable
from dwd.base.validation.names import NAME_CHARACTERS_MAX
from dwd.features.context import FeatureContext, per_node
from dwd.features.ldap.accounts import Account
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.groups import Memberships
from dwd.features.ldap.guessing import GuessLimiter
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.rights import RightsMapper
from dwd.features.ldap.store import LdapConfig, LdapStore
from dwd.meta.core.control.commands import CreateUser
from dwd.meta.core.control.iam.entities import Attributes, Entity, build_edit
from dwd.meta.core.control.rows import ApiTokenRow
from dwd.net.http.limiter import grouped
from dwd.objects.iam.directory import Person

THREADS, SIGN_IN_SECONDS = 8, 20.0
LOGIN_CHARACTERS_MAX, PASSWORD_CHARACTERS_MAX = 256, 1_024
_HINT = "an admin can see why with `dwctl ldap test NAME`"
_log = structlog.get_logger("dwd.ldap")


class LdapSignIn:
    """Implements the methods of `dwd.objects.iam.directory.Directory` that need the directory."""

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._store = context, LdapStore(context)
        self.client = LdapClient(context.clock, threads=THREADS, timeout_seconds=SIGN_IN_SECONDS)
        context.stack.callback(self.client.close)
        self._accounts = GuessLimiter(context.clock)
        self._unknown_names = GuessLimiter(context.clock, limits_addresses=False)
        """Unknown names get the same answers as accounts, but cannot push those out of the bounded tables."""

    async def authenticate(self, name: str, password: str, address: str) -> Person:
        if not is_valid_login(name := name.strip()) or not _is_valid_password(password):
            raise _build_refusal()
        await self._context.meta.freshness.ensure()
        config = self._store.require()
        try:
            account, groups = await self.client.run(config, partial(self._verify, name, password, grouped(address)))
        except Unavailable as error:  # strangers must not learn the directory's addresses
            _log.warning("a sign-in cannot use the directory", error=error.message, hint="see `dwctl ldap show`")
            raise Unavailable("ldap.unavailable", "the directory is unavailable", hint=_HINT) from None
        mapper = RightsMapper(self._context.meta.view, config)
        if refusal := mapper.find_refusal(account):
            raise PermissionDenied("ldap.no_access", refusal, hint=_HINT, person=account.login)
        groups = await confirm_memberships(
            self.client, config, groups, mapper.list_denying_groups(account.user, groups)
        )
        role, no_access = mapper.choose_role(groups), mapper.explain_no_access(account.user, groups)
        if no_access and role is None:
            raise PermissionDenied("ldap.no_access", no_access, hint=_HINT, person=account.login)
        await self._save_user(account.user, mapper.plan_update(account, groups))
        return Person(user=account.user, login=account.login, has_s3_access=not no_access, operator_role=role)

    async def issue_operator_token(self, person: Person) -> tuple[ApiTokenRow, str]:
        if person.operator_role is None:
            raise PermissionDenied(
                "sign_on.no_role", f"the account {person.login} has no operator role", hint=_HINT, person=person.login
            )
        return await SingleSignOn(self._context).issue_token(
            person.operator,
            person.login[:NAME_CHARACTERS_MAX],
            person.operator_role,
            is_current=lambda: bool((config := self._store.find()) and config.role_rules),
        )

    def _verify(
        self, name: str, password: str, address: str, reader: DirectoryReader
    ) -> tuple[Account, frozenset[str]]:
        """Runs on a thread. Failures count against the account's ID, because a name has many spellings."""
        accounts = reader.find_by_login(name)
        if len(accounts) != 1:
            self._accounts.check_address(address)
            self._unknown_names.check(name.lower(), address)
            reader.require_people()
            self._unknown_names.record_failure(name.lower(), address)
            raise _build_refusal()
        (account,) = accounts
        self._accounts.check(account.user, address)
        if account.refusal or reader.check_password(account, password):
            self._accounts.record_failure(account.user, address)
            raise _build_refusal()
        self._accounts.record_success(account.user, address)
        return account, reader.select_mapped(*reader.search_groups(account))

    async def _save_user(self, user: str, changes: Attributes) -> None:
        context = self._context
        if context.meta.view.user(user) is None:
            with suppress(AlreadyExists):
                await context.meta.control(CreateUser(name=user), deadline=context.deadline())
        if changes:
            await iam.commit_iam_edits(context, build_edit(Entity.USER, user, changes))
            await context.meta.refresh_view(deadline=context.deadline())  # the session is issued from the view


get_sign_in = per_node(LdapSignIn)


async def confirm_memberships(
    client: LdapClient, config: LdapConfig, groups: frozenset[str], denying: set[str]
) -> frozenset[str]:
    """Marks as unknown those of the `denying` groups that have become unreadable since the last check."""
    if not (groups and denying):
        return groups
    confirmed = Memberships(groups)
    try:
        confirmed.unknown = await client.run(
            config.select_groups(denying), lambda reader: reader.list_incomplete_groups(reader.read_parents())
        )
    except Unavailable as error:
        _log.warning(
            "a sign-in cannot read the groups that have a Deny", error=error.message, hint="see `dwctl ldap show`"
        )
        confirmed.unknown = frozenset(denying)
    if isinstance(groups, Memberships):
        confirmed.unknown |= groups.unknown
        confirmed.deny_only = groups.deny_only
    return confirmed


def is_valid_login(name: str) -> bool:
    return 0 < len(name) <= LOGIN_CHARACTERS_MAX and name.isprintable()


def _is_valid_password(password: str) -> bool:
    """Some servers end a password at a NUL, and take an empty one for an anonymous bind."""
    is_unicode = password.encode(errors="replace").decode() == password
    return 0 < len(password) <= PASSWORD_CHARACTERS_MAX and "\0" not in password and is_unicode


def _build_refusal() -> PermissionDenied:
    """Unauthenticated would count toward a lockout of the caller's whole address."""
    return PermissionDenied("ldap.refused", "incorrect name or password, or the account is disabled", hint=_HINT)
