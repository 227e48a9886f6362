"""Serves the Ldap service of the admin API, which can also explain a person's sign-in without changing anything."""

from collections.abc import AsyncIterator, Sequence
from dataclasses import asdict, replace
from functools import partial

from dwd.api.admin.rpc.base import Context
from dwd.base.errors import Busy, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.seen import hash_seen, require_seen
from dwd.base.units import counted, join_first_few
from dwd.features.context import FeatureContext
from dwd.features.ldap.accounts import Account
from dwd.features.ldap.client import LdapClient
from dwd.features.ldap.groups import compute_dn_key
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.rights import RightsMapper, entity_exists
from dwd.features.ldap.settings import SYNC_SECONDS_DEFAULT, LdapSettings, check_role_rules, check_settings
from dwd.features.ldap.sign_in import confirm_memberships, get_sign_in, is_valid_login
from dwd.features.ldap.store import LdapConfig, LdapStore
from dwd.features.ldap.verification import Findings, list_warnings, verify_config
from dwd.meta.core.control.iam.table import not_found_error
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import ldap_pb2 as pb
from dwd.runtime.concurrency import run_all

_WHAT = "the directory's configuration"
OK, WARNING, FAILED, SKIPPED = "ok", "warning", "failed", "skipped"


@frozen(kw_only=False)
class Step:
    name: str
    result: str
    detail: str


class LdapServicer:
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._store = context, LdapStore(context)

    async def GetLdap(self, request: pb.GetLdapRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        return self._describe()

    async def SetLdap(self, request: pb.SetLdapRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        fields = {name: getattr(request.settings, name) for name in LdapSettings.model_fields}
        fields["sync_seconds"] = request.settings.sync_seconds or SYNC_SECONDS_DEFAULT
        try:
            settings = LdapSettings(**fields)
        except ValueError:
            raise InvalidArgument("config.invalid", "the sync interval is too long", hint="try 60s") from None
        old, password = self._store.find(), request.secret
        if old is None or old.settings != settings:
            require_seen(old.settings.format_seen() if old else "", request.seen_sha256, _WHAT)
        is_same = old is not None and old.settings.compute_fingerprint() == settings.compute_fingerprint()
        if not password and old and (is_same or request.keep_secret):
            if not settings.may_keep_password(old.settings):
                message = "the stored password is not sent to a new server, or with other TLS settings"
                raise InvalidArgument("config.invalid", message, hint="give it again with --password-file")
            password = old.password
        check_settings(settings, password)
        for kind, name, _ in set(settings.list_grants()) - set(old.settings.list_grants() if old else ()):
            if not entity_exists(self._context.meta.view, kind, name):
                raise not_found_error(kind, name)
        config = self._store.preview(settings, password)
        rebound = _select_mapped(config, request.rebind)
        released = set(map(compute_dn_key, rebound))
        config = replace(config, group_ids={key: uuid for key, uuid in config.group_ids.items() if key not in released})
        added = config.list_added_groups(old) | rebound | _select_mapped(config, request.verify_groups)
        findings, is_strict = Findings(), request.verify or bool(rebound)
        if is_strict or added:
            has_new_groups = is_strict and old is not None and _locate_groups(old.settings) != _locate_groups(settings)
            checked = config.list_mapped_groups() if has_new_groups else added
            findings = await verify_config(
                self._context.clock,
                config,
                checked,
                must_answer=is_strict,
                must_exist=is_strict,
                is_new_connection=config.is_new_connection(old),
            )
        await self._store.save(settings, password, partial(self._require_unchanged, old))
        await self._store.bind_groups(findings.survey, overwrite=rebound)
        await self._store.refresh()
        return self._describe(findings.warnings)

    async def DeleteLdap(self, request: pb.DeleteLdapRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        is_finished = self._store.find() is None and await self._store.unmap_people()  # an earlier deletion left some
        if not is_finished:
            self._store.require()
            await self._store.delete(by=str(peer_of(context)))
        await self._store.refresh()
        return self._describe()

    async def SetLdapSignOn(self, request: pb.SetLdapSignOnRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        check_role_rules(request.rules)
        findings, added = Findings(), set[str]()
        if request.rules:
            config = replace(old := self._store.require(), role_rules=tuple(request.rules))
            added = config.list_added_groups(old)
            findings = await verify_config(self._context.clock, config, added)
        await self._store.set_role_rules(request.rules, by=str(peer_of(context)))
        await self._store.bind_groups(findings.survey, overwrite=added)
        await self._store.refresh()
        return self._describe(findings.warnings)

    async def TestLdap(self, request: pb.TestLdapRequest, context: Context) -> pb.TestLdapReply:
        if not is_valid_login(login := request.name.strip()):
            raise InvalidArgument("ldap.login", "the login name is invalid", hint="give it as the person types it")
        await self._store.refresh()
        config, password = self._store.require(), request.secret if request.HasField("secret") else None
        mapper = RightsMapper(self._context.meta.view, config)
        explainer = SignInExplainer(get_sign_in(self._context).client, config, mapper)
        steps = [pb.LdapStep(**asdict(step)) async for step in explainer.explain(login, password)]
        return pb.TestLdapReply(steps=steps, allowed=all(step.result != FAILED for step in steps))

    def _require_unchanged(self, old: LdapConfig | None) -> None:
        """Raises Conflict if the settings or the password have changed since `old` was read."""
        read, stored = (
            config.settings.format_seen() + config.password if config else "" for config in (old, self._store.find())
        )
        require_seen(stored, hash_seen(read), _WHAT)

    def _describe(self, warnings: Sequence[str] = ()) -> pb.LdapStatus:
        if (config := self._store.find()) is None:
            return pb.LdapStatus()
        failure, sign_on = self._store.find_failure(), self._store.find_sign_on()
        moves, dns = self._store.read_regional().moves, sorted(config.list_mapped_groups())
        return pb.LdapStatus(
            configured=True,
            settings=pb.LdapSettings(**dict(config.settings)),
            sha256=hash_seen(config.settings.format_seen()),
            rules=config.role_rules,
            rules_outdated=sign_on is not None and sign_on.rules != config.role_rules,
            sync_error=failure.message if failure else "",
            failing_since_unix_ms=failure.since_unix_ms if failure else 0,
            warnings=warnings,
            moved_groups=[
                pb.LdapMovedGroup(mapped_dn=dn, dn=new) for dn in dns if (new := moves.get(compute_dn_key(dn)))
            ],
        )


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


def _locate_groups(settings: LdapSettings) -> tuple[object, ...]:
    """Returns the settings that decide which groups are visible."""
    return settings.servers, settings.bind_dn, settings.group_base or settings.user_base


def _select_mapped(config: LdapConfig, dns: Sequence[str]) -> set[str]:
    """Returns the DNs as the settings spell them. Raises NotFound."""
    mapped = {compute_dn_key(dn): dn for dn in config.list_mapped_groups()}
    for dn in dns:
        if compute_dn_key(dn) not in mapped:
            hint = "see `dwctl ldap show`; if the group was renamed, map its current DN and detach the old one"
            raise NotFound("ldap.not_attached", f"nothing is attached to {dn!r:.200}", hint=hint)
    return {mapped[compute_dn_key(dn)] for dn in dns}


def _read_groups(account: Account, reader: DirectoryReader) -> tuple[set[str], frozenset[str]]:
    groups, deny_only = reader.search_groups(account)
    return groups, reader.select_mapped(groups, deny_only)
