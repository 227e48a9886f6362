"""Serves the Ldap service of the admin API."""

from __future__ import annotations

from dataclasses import asdict

from dwd.api.admin.rpc.base import Context
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.units import join_first_few
from dwd.features.context import FeatureContext
from dwd.features.ldap.explain import FAILED, SignInExplainer, probe_server
from dwd.features.ldap.reader import DirectoryReader
from dwd.features.ldap.rights import RightsMapper, entity_exists
from dwd.features.ldap.settings import SYNC_SECONDS_DEFAULT, LdapSettings, check_settings
from dwd.features.ldap.sign_in import get_sign_in, is_valid_login
from dwd.features.ldap.store import LdapConfig, LdapStore
from dwd.meta.core.control.iam.table import not_found_error
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import ldap_pb2 as pb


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
        if not password and old and old.settings.compute_fingerprint() == settings.compute_fingerprint():
            password = old.password
        check_settings(settings, password)
        for kind, name, _ in set(settings.list_grants()) - set(old.settings.list_grants() if old else ()):
            if not entity_exists(self._context.meta.view, kind, name):
                raise not_found_error(kind, name)
        if request.verify:
            await self._verify(LdapConfig(settings=settings, password=password), old)
        await self._store.save(settings, password)
        return self._describe()

    async def DeleteLdap(self, request: pb.DeleteLdapRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        self._store.require()
        await self._store.delete(by=str(peer_of(context)))
        return self._describe()

    async def SetLdapSignOn(self, request: pb.SetLdapSignOnRequest, context: Context) -> pb.LdapStatus:
        await self._store.refresh()
        await self._store.set_role_rules(request.rules, by=str(peer_of(context)))
        return self._describe()

    async def TestLdap(self, request: pb.TestLdapRequest, context: Context) -> pb.TestLdapReply:
        if not is_valid_login(login := request.name.strip()):
            raise InvalidArgument("ldap.login", "the login name is invalid", hint="give it as the person types it")
        await self._store.refresh()
        config, password = self._store.require(), request.secret if request.HasField("secret") else None
        mapper = RightsMapper(self._context.meta.view, config)
        explainer = SignInExplainer(get_sign_in(self._context).client, config, mapper)
        steps = [pb.LdapStep(**asdict(step)) async for step in explainer.explain(login, password)]
        return pb.TestLdapReply(steps=steps, allowed=all(step.result != FAILED for step in steps))

    async def _verify(self, config: LdapConfig, old: LdapConfig | None) -> None:
        client, hint = (
            get_sign_in(self._context).client,
            "correct that, or pass --no-verify to save the settings anyway",
        )
        try:
            await client.run(config, probe_server)
            missing = set(await client.run(config, DirectoryReader.list_missing_groups))
        except Unavailable as error:
            raise InvalidArgument("ldap.unusable", error.message, hint=hint) from None
        if old and old.settings.compute_fingerprint() == config.settings.compute_fingerprint():
            missing -= old.list_mapped_groups()
        if missing:
            message = f"not found below the group base: {join_first_few(sorted(missing))}"
            raise InvalidArgument("ldap.no_group", message, hint=hint)

    def _describe(self) -> pb.LdapStatus:
        if (config := self._store.find()) is None:
            return pb.LdapStatus()
        failure = self._store.find_failure()
        return pb.LdapStatus(
            configured=True,
            settings=pb.LdapSettings(**dict(config.settings)),
            rules=config.role_rules,
            rules_outdated=self._store.find_sign_on() is not None and not config.role_rules,
            sync_error=failure.message if failure else "",
            failing_since_unix_ms=failure.since_unix_ms if failure else 0,
        )
