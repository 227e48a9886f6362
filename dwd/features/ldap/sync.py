"""Keeps users and operator tokens in step with the directory. It runs on the leader of each region's control group.

A pass first suspends the accounts that are gone or disabled, which needs no groups. It compares the others with one
bulk read of the mapped groups. That read may be outdated, so whoever differs is looked up again as at a sign-in.
If the bulk read fails, everybody is looked up that way.
"""

import math
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

import structlog

from dwd.api.admin import iam
from dwd.api.admin.tokens import revoke_sign_ins
from dwd.base.errors import DwError, Unavailable
from dwd.base.formats.audit.events import AuditEvent, Kind, Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import join_first_few
from dwd.features.context import FeatureContext
from dwd.features.ldap.accounts import Account
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.groups import Survey, compute_dn_key
from dwd.features.ldap.guessing import REFUSED
from dwd.features.ldap.reader import DirectoryReader, Parents
from dwd.features.ldap.rights import MISSING, STALE_BEFORE, RightsMapper, entity_exists
from dwd.features.ldap.settings import SYNC_SECONDS_DEFAULT
from dwd.features.ldap.store import USERS_PER_PAGE, LdapConfig, LdapStore
from dwd.meta.core.control.iam.entities import (
    LDAP_SUSPENDED,
    LDAP_USER_PREFIX,
    Attributes,
    Entity,
    build_edit,
    is_ldap_user,
)
from dwd.meta.core.control.queries import ListUsers
from dwd.objects.iam.directory import SIGN_ON_PREFIX
from dwd.objects.revoked_links import list_sign_ins
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.worker import Progress

USERS_PER_LOOKUP = 50
LOOKUP_SECONDS = 300.0
UPDATE_SECONDS = 30.0
"""How long one pass applies changed memberships, so that a mass change does not hold up suspensions."""
FAILING = gauge(
    "dwd.ldap.sync_failing",
    "1 while the LDAP directory cannot be read completely; reported by the control group leader",
    needed_by=Audience.ON_CALL,
)
_log = structlog.get_logger("dwd.ldap")


@frozen
class _Answer:
    accounts: Mapping[str, Account]
    groups: Mapping[str, frozenset[str]]
    """The mapped groups of each user whose account is in good standing, if they could be read."""
    is_from_first_server: bool


class SyncWorker:
    name, idle_seconds = "ldap.sync", 1.0

    def __init__(self, context: FeatureContext) -> None:
        self._context, self._store = context, LdapStore(context)
        self._client = LdapClient(context.clock, threads=1, timeout_seconds=LOOKUP_SECONDS)
        self._config: LdapConfig | None = None
        self._due = -math.inf
        REFUSED.add(0)  # an increase needs an earlier sample
        context.stack.callback(self._client.close)
        context.stack.callback(FAILING.watch(self._read_gauge))

    async def work(self) -> Progress:
        if self._context.meta.leads(CONTROL_GROUP):
            try:
                await self._check_if_due()
            except Exception as error:
                await self._store.record_failure(f"the check stopped with {type(error).__name__}: see the leader's log")
                raise
        return Progress.IDLE

    async def _check_if_due(self) -> None:
        context, config = self._context, self._store.find()
        if config == self._config and context.clock.monotonic() < self._due:
            return
        if config is None or not config.role_rules:
            await self._sign_out_operators()
        failure, is_complete = "", True
        if config is not None:
            sync, started = SyncPass(context, self._client, config), context.clock.monotonic()
            try:
                is_complete = await sync.run()
                failure = sync.failure
                _log.debug("checked the directory", seconds=round(context.clock.monotonic() - started, 1))
            except DwError as error:
                failure = error.message
            if self._store.find() == config:
                await self._store.bind_groups(sync.survey)
        if failure:
            _log.warning("cannot check all people against the directory", error=failure, hint="see `dwctl ldap show`")
        await self._store.record_failure(failure)
        pause = config.settings.sync_seconds if config else SYNC_SECONDS_DEFAULT
        self._config, self._due = config, context.clock.monotonic() + (pause if is_complete else 0)

    async def _sign_out_operators(self) -> None:
        context = self._context
        await revoke_sign_ins(context, await list_sign_ins(context.meta, context.clock, SIGN_ON_PREFIX), by=self.name)

    def _read_gauge(self) -> int:
        return int(self._context.meta.leads(CONTROL_GROUP) and self._store.find_failure() is not None)


class SyncPass:
    """One check of all people. `failure` says why some memberships could not be read."""

    def __init__(self, context: FeatureContext, client: LdapClient, config: LdapConfig) -> None:
        self._context, self._client, self._config = context, client, config
        self._view, self._mapper = context.meta.view, RightsMapper(context.meta.view, config)
        self.failure, self.survey = "", Survey()

    async def run(self) -> bool:
        """Returns false if changes remain for the next pass. Raises DwError."""
        await self._client.run(self._config, DirectoryReader.require_people)
        await self._check_operators()
        parents, differing, stale = await self._read_groups(), list[str](), list[str]()
        async for users in self._list_users():
            if parents is None:
                answer = await self._look_up(users)
            else:
                answer = await self._client.run(self._config, partial(self._read_in_bulk, users, parents))
            ended = (user for user in users if user not in answer.accounts or answer.accounts[user].refusal)
            await self._commit({user: self._mapper.plan_suspension(user, answer.accounts.get(user)) for user in ended})
            differing += [user for user, changes in self._plan_updates(answer).items() if changes]
            stale += [user for user in answer.groups if self._mapper.is_stale(answer.accounts[user])]
        differing += await self._confirm_enabled(stale) if stale else []
        deadline = self._context.clock.monotonic() + UPDATE_SECONDS
        for start in range(0, len(differing), USERS_PER_LOOKUP):
            if self._context.clock.monotonic() > deadline:
                return False
            await self._commit(self._plan_updates(await self._look_up(differing[start : start + USERS_PER_LOOKUP])))
        return True

    async def _read_groups(self) -> Parents | None:
        """Reads the members of the mapped groups, and reports every mapping that cannot be applied."""

        def read(reader: DirectoryReader) -> tuple[Survey, Parents, list[str]]:
            parents = reader.read_parents()
            incomplete = frozenset(map(compute_dn_key, reader.list_incomplete_groups(parents)))
            return replace(reader.survey_groups(), incomplete=incomplete), parents, reader.list_blind_spots(parents)

        try:
            self.survey, parents, problems = await self._client.run(self._config, read)
        except Unavailable as error:
            self.failure = error.message
            return None
        self._config = replace(self._config, incomplete=self.survey.incomplete or frozenset())
        grants = self._config.settings.list_grants()
        if gone := {f"{kind.label} {name}" for kind, name, _ in grants if not entity_exists(self._view, kind, name)}:
            problems.append(f"mapped, but deleted: {join_first_few(sorted(gone))}")
        self.failure = "; ".join(filter(None, (self.failure, self.survey.describe_problems(), *problems)))
        return parents

    async def _confirm_enabled(self, users: Sequence[str]) -> list[str]:
        """Asks every server about accounts that look stale. Returns those that are enabled, and trusts them again."""
        answers = []
        for server in self._config.settings.servers:
            config = replace(self._config, settings=self._config.settings.model_copy(update={"servers": (server,)}))
            with suppress(Unavailable):
                answers.append(await self._client.run(config, lambda reader: reader.find_by_user(users)))
        now_ms = self._context.clock.unix_ms()
        enabled = [
            user
            for user in users
            if self._mapper.is_enabled_again(user, [accounts.get(user) for accounts in answers], now_ms)
        ]
        for start in range(0, len(enabled), USERS_PER_PAGE):
            await self._commit({user: {STALE_BEFORE: ""} for user in enabled[start : start + USERS_PER_PAGE]})
        return enabled

    async def _check_operators(self) -> None:
        rows = await list_sign_ins(self._context.meta, self._context.clock, SIGN_ON_PREFIX)
        tokens, ended = [(row.created_by.removeprefix(SIGN_ON_PREFIX), row) for row in rows], []
        if not tokens:
            return
        answer = await self._look_up(sorted({user for user, _ in tokens}))
        for user, token in tokens:
            account = answer.accounts.get(user)
            has_ended = account is None or self._view.user(user) is None or self._mapper.find_refusal(account)
            if has_ended or (user in answer.groups and self._mapper.choose_role(answer.groups[user]) != token.role):
                ended.append(token)
        await revoke_sign_ins(self._context, ended, by=SyncWorker.name)
        for token in ended:
            self._audit(token.created_by.removeprefix(SIGN_ON_PREFIX), f"revoked token {token.token}")

    async def _list_users(self) -> AsyncIterator[list[str]]:
        after, more = LDAP_USER_PREFIX, True
        while more and after.startswith(LDAP_USER_PREFIX):
            query = ListUsers(after=after, limit=USERS_PER_PAGE)
            page = await self._context.meta.read(query, deadline=self._context.deadline())
            if users := [row.name for row in page.users if is_ldap_user(row.name)]:
                yield users
            after, more = page.users[-1].name if page.users else "", page.more

    async def _look_up(self, users: Sequence[str]) -> _Answer:
        """Reads each person's groups. If no server can tell them, it still reads the accounts."""

        def read(reader: DirectoryReader) -> _Answer:
            return _read_people(reader, users, reader.find_memberships)

        try:
            return await self._client.run(self._config, read)
        except Unavailable as error:
            self.failure = error.message
        return await self._client.run(self._config, partial(self._read_in_bulk, users, None))

    def _read_in_bulk(self, users: Sequence[str], parents: Parents | None, reader: DirectoryReader) -> _Answer:
        return _read_people(reader, users, None if parents is None else partial(reader.resolve_mapped, parents=parents))

    def _plan_updates(self, answer: _Answer) -> dict[str, Attributes]:
        """Only the first server brings back a missing account. Another may not have heard of its deletion."""
        return {
            user: self._mapper.plan_update(answer.accounts[user], groups)
            for user, groups in answer.groups.items()
            if answer.is_from_first_server
            or self._view.iam_attributes(Entity.USER, user).get(LDAP_SUSPENDED) != MISSING
        }

    async def _commit(self, planned: Mapping[str, Attributes]) -> None:
        planned = {user: changes for user, changes in planned.items() if changes and self._view.user(user)}
        if planned and LdapStore(self._context).find() == self._config:
            await iam.commit_iam_edits(self._context, *(build_edit(Entity.USER, *item) for item in planned.items()))
            for user, changes in planned.items():
                self._audit(user, ", ".join(f"{key}={value or '(removed)'}" for key, value in changes.items()))
            await LdapStore(self._context).refresh()  # the next page is planned from the view

    def _audit(self, user: str, detail: str) -> None:
        self._context.note_event(
            AuditEvent(
                at_ms=self._context.clock.unix_ms(),
                kind=Kind.SYSTEM,
                outcome=Outcome.OK,
                action="ldap:Sync",
                target=user,
                detail=detail,
            )
        )


def build_workers(context: FeatureContext) -> tuple[SyncWorker]:
    return (SyncWorker(context),)


def _read_people(
    reader: DirectoryReader, users: Sequence[str], find_groups: Callable[[Account], frozenset[str]] | None
) -> _Answer:
    accounts = reader.find_by_user(users)
    return _Answer(
        accounts=accounts,
        groups={
            user: find_groups(account) for user, account in accounts.items() if find_groups and not account.refusal
        },
        is_from_first_server=reader.connection.server == reader.config.settings.servers[0],
    )
