"""Reads and applies the sections `ldap` and `ldap_sign_on` of a cluster file."""

from collections.abc import Iterable
from dataclasses import replace
from importlib.util import find_spec
from typing import Any, ClassVar

from dwd.api.admin.kinds.fields import wrap_secret
from dwd.api.admin.kinds.handler import Call, Entry, Handler, InvalidField, Names, Reference, Secret, reveal_secret
from dwd.api.admin.kinds.iam import build_policy_references
from dwd.base.seen import hash_seen
from dwd.features.ldap.settings import LdapSettings, check_role_rules, check_settings, split_rule
from dwd.features.ldap.store import LdapConfig, LdapStore

_DEFAULT = "default"


class LdapEntry(LdapSettings):
    """Its name is `default`."""

    depends_on: ClassVar = {"plaintext": ("servers",)}

    secret: Secret = None
    """The lookup account's password."""


class LdapSignOnEntry(Entry):
    """Its name is `default`."""

    rules: Names
    """Each has the form ROLE:DN, and gives the members of that directory group an operator role."""


class LdapHandler(Handler[LdapEntry]):
    model, read_method = LdapEntry, "Ldap/GetLdap"

    async def read(self) -> dict[str, LdapEntry]:
        config = LdapStore(self.context).find()
        return {_DEFAULT: LdapEntry(**dict(config.settings), secret=wrap_secret(config.password))} if config else {}

    def normalize(self, name: str, wanted: LdapEntry, current: LdapEntry | None) -> LdapEntry:
        """Keeps the stored password only if it goes to the same servers, as safely as before."""
        is_same = current is not None and wanted.may_keep_password(current)
        return super().normalize(name, wanted, current if is_same else None)

    def list_references(self, _name: str, entry: LdapEntry) -> Iterable[Reference]:
        yield from build_policy_references(tuple(split_rule(rule)[0] for rule in entry.policies))
        yield from (Reference("groups", "groups", split_rule(rule)[0]) for rule in entry.groups)

    async def plan_put(self, name: str, wanted: LdapEntry, current: LdapEntry | None) -> list[Call]:
        if name != _DEFAULT:
            raise InvalidField("", "a cluster has only one directory", hint=f"name it {_DEFAULT}")
        check_settings(wanted, secret := reveal_secret(wanted.secret))
        if find_spec("ldap") is None:
            self.warnings.append("nobody can sign in through LDAP until the nodes have the extra dwd[ldap]")
        elif self.may_call("Ldap/SetLdap"):
            await _verify(self, LdapStore(self.context).preview(wanted, secret))
        settings, seen = wanted.model_dump(exclude={"secret"}), hash_seen(current.format_seen()) if current else ""
        return [Call("Ldap/SetLdap", {"settings": settings, "secret": secret, "seen_sha256": seen})]

    async def plan_removal(self, _name: str, _current: LdapEntry) -> list[Call]:
        return [Call("Ldap/DeleteLdap", {})]


class LdapSignOnHandler(Handler[LdapSignOnEntry]):
    model, read_method = LdapSignOnEntry, "Ldap/GetLdap"

    async def read(self) -> dict[str, LdapSignOnEntry]:
        config = LdapStore(self.context).find()
        return {_DEFAULT: LdapSignOnEntry(rules=config.role_rules)} if config and config.role_rules else {}

    def list_references(self, name: str, _entry: LdapSignOnEntry) -> Iterable[Reference]:
        return [Reference("", "ldap", name)]

    async def plan_put(self, _name: str, wanted: LdapSignOnEntry, _current: LdapSignOnEntry | None) -> list[Call]:
        if not wanted.rules:
            raise InvalidField("rules", "at least one rule is required", hint="add one, or remove the entry")
        check_role_rules(wanted.rules)
        store, planned = LdapStore(self.context), self.planned.get("ldap", {}).get(_DEFAULT)
        config = store.preview(planned, reveal_secret(planned.secret)) if planned else store.find()
        if config and self.may_call("Ldap/SetLdapSignOn"):
            await _verify(self, replace(config, role_rules=wanted.rules))
        return [Call("Ldap/SetLdapSignOn", {"rules": wanted.rules})]

    async def plan_removal(self, _name: str, _current: LdapSignOnEntry) -> list[Call]:
        return [Call("Ldap/SetLdapSignOn", {})]


async def _verify(handler: Handler[Any], config: LdapConfig) -> None:
    from dwd.features.ldap.verification import verify_config  # noqa: PLC0415 - it loads the LDAP library

    old = LdapStore(handler.context).find()
    findings = await verify_config(
        handler.context.clock, config, config.list_added_groups(old), is_new_connection=config.is_new_connection(old)
    )
    handler.warnings += findings.warnings
