"""Explains one person's sign-in step by step, and changes nothing."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial

from dwd.base.errors import Busy, Unavailable
from dwd.base.frozen import frozen
from dwd.base.units import counted, join_first_few
from dwd.features.ldap.accounts import Account
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.rights import RightsMapper
from dwd.features.ldap.sign_in import confirm_memberships
from dwd.features.ldap.store import LdapConfig
from dwd.features.ldap.verification import list_warnings
from dwd.runtime.concurrency import run_all

OK, WARNING, FAILED, SKIPPED = "ok", "warning", "failed", "skipped"


@frozen(kw_only=False)
class Step:
    name: str
    result: str
    detail: str


def probe_server(reader: DirectoryReader) -> str:
    """Checks that the lookup account can do its work, and describes the server. Raises Unavailable."""
    reader.require_people()
    reader.require_groups()
    server, kind = reader.connection.server, "Active Directory" if reader.is_active_directory else "LDAP"
    return f"{server}: {kind} over {reader.config.settings.choose_transport(server)}"


class SignInExplainer:
    def __init__(self, client: LdapClient, config: LdapConfig, mapper: RightsMapper) -> None:
        self._client, self._config, self._mapper = client, config, mapper

    async def explain(self, login: str, password: str | None) -> AsyncIterator[Step]:
        """Yields the steps. The sign-in would succeed if none has failed."""
        servers = await run_all([self._check_server(server) for server in self._config.settings.servers])
        is_reachable = any(step.result == OK for step in servers)
        for step in servers:
            yield step if is_reachable else replace(step, result=FAILED)
        if is_reachable:
            try:
                async for step in self._explain_person(login, password):
                    yield step
            except Unavailable as error:
                yield Step("search", FAILED, error.message)

    async def _check_server(self, server: str) -> Step:
        config = replace(self._config, settings=self._config.settings.model_copy(update={"servers": (server,)}))
        try:
            return Step("server", OK, await self._client.run(config, probe_server))
        except (Busy, Unavailable) as error:
            return Step("server", WARNING, error.message)

    async def _explain_person(self, login: str, password: str | None) -> AsyncIterator[Step]:
        client, config = self._client, self._config
        try:
            warnings = await client.run(config, list_warnings)
        except Unavailable as error:
            warnings = [f"the periodic check cannot read the groups: {error.message}"]
        for warning in warnings:
            yield Step("mappings", WARNING, warning)
        accounts, names = await client.run(
            config, lambda reader: (reader.find_by_login(login), reader.login_attributes)
        )
        if len(accounts) != 1:
            where = f"{config.settings.user_base} {config.settings.user_filter}".strip()
            yield Step("search", FAILED, f"{len(accounts)} people in {where} have the {' or '.join(names)} {login!r}")
            return
        (account,) = accounts
        yield Step("search", OK, account.dn)
        yield Step("user", OK, account.user)
        refusal = self._mapper.find_refusal(account)
        yield Step("account", FAILED if refusal else OK, refusal or "enabled")
        if password is None:
            yield Step("password", SKIPPED, "none was given")
        else:
            refusal = await client.run(config, lambda reader: reader.check_password(account, password))
            yield Step("password", FAILED if refusal else OK, refusal or "accepted")
        groups, mapped = await client.run(config, partial(_read_groups, account))
        mapped = await confirm_memberships(
            client, config, mapped, self._mapper.list_denying_groups(account.user, mapped)
        )
        yield Step("groups", OK, f"{counted(len(groups), 'group')}: {join_first_few(sorted(groups)) or '-'}")
        for dn in sorted(mapped):
            yield Step("mapped", OK, dn)
        role, no_access = self._mapper.choose_role(mapped), self._mapper.explain_no_access(account.user, mapped)
        if no_access:
            yield Step("S3 access", FAILED if role is None else SKIPPED, no_access)
        else:
            grants = self._mapper.list_grants(mapped) + self._mapper.list_kept_denials(account.user, mapped)
            yield Step("S3 access", OK, ", ".join(f"{kind.label} {name}" for kind, name in grants))
        yield Step("operator", SKIPPED, "no role") if role is None else Step("operator", OK, role.name.lower())


def _read_groups(account: Account, reader: DirectoryReader) -> tuple[set[str], frozenset[str]]:
    groups, deny_only = reader.search_groups(account)
    return groups, reader.select_mapped(groups, deny_only)
