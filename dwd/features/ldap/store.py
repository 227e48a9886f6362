"""Stores the directory's settings.

The settings and the lookup password are one replicated record, so both change atomically.

Operator roles are not replicated. They are bound to a fingerprint of the settings, so that the admin of another region
cannot become an operator here by naming another server.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import field
from functools import lru_cache

from dwd.api.admin.context import AdminContext
from dwd.api.admin.kinds.fields import require_version
from dwd.api.admin.single_sign_on import SignOn, SingleSignOn
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.features.ldap.settings import LdapSettings, check_role_rules, split_rule
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.iam.entities import LDAP_VERSION
from dwd.meta.records import Records
from dwd.meta.replicated.records import DEFAULT, ReplicatedRecords
from dwd.objects.iam.directory import DIRECTORY, SIGN_ON_NAME, StoredDirectory


@frozen
class LdapConfig:
    settings: LdapSettings
    password: str = field(repr=False)
    role_rules: tuple[str, ...] = ()
    """The rules ROLE:DN that are in force in this region."""

    def list_mapped_groups(self) -> set[str]:
        return {split_rule(rule)[1] for rule in (*self.settings.policies, *self.settings.groups, *self.role_rules)}


@frozen
class SyncFailure:
    message: str
    since_unix_ms: int


class LdapStore:
    """Reads from the local replica, and writes through the control group."""

    def __init__(self, context: AdminContext) -> None:
        self._context, self._meta = context, context.meta
        self._sign_ons = Records(SIGN_ON_RECORDS, SignOn, meta=context.meta, clock=context.clock)
        self._failures = Records("ldap.status", SyncFailure, meta=context.meta, clock=context.clock)

    def find(self) -> LdapConfig | None:
        stored, password = DIRECTORY.find_with_secret(self._meta.view, self._context.keyring(), DEFAULT)
        if stored is None:
            return None
        settings, sign_on = _decode_settings(stored.settings), self.find_sign_on()
        return LdapConfig(
            settings=settings,
            password=password.decode(),
            role_rules=sign_on.rules if sign_on and sign_on.issuer == settings.compute_fingerprint() else (),
        )

    def require(self) -> LdapConfig:
        if (config := self.find()) is None:
            raise NotFound("ldap.not_configured", "no directory is configured", hint="see `dwctl ldap set --help`")
        return config

    def find_sign_on(self) -> SignOn | None:
        return next((record.value for record in self._sign_ons.read_local(self._meta.view, SIGN_ON_NAME)), None)

    def find_failure(self) -> SyncFailure | None:
        return next((record.value for record in self._failures.read_local(self._meta.view)), None)

    async def refresh(self) -> None:
        await self._meta.refresh_view(deadline=self._context.deadline())

    async def save(self, settings: LdapSettings, password: str) -> None:
        """Stores validated settings. This region's operator roles stay in force."""
        context, old = self._context, self.find()
        require_version(context, "LDAP", LDAP_VERSION)
        stored = StoredDirectory(settings=settings.model_dump_json(exclude_defaults=True))
        await self._open_directory().put(DEFAULT, stored, secret=password.encode())
        if old and old.role_rules:
            await self._put_sign_on(settings, old.role_rules)

    async def delete(self, *, by: str) -> None:
        await self.set_role_rules((), by=by)
        await self._open_directory().remove(DEFAULT)

    async def set_role_rules(self, rules: Sequence[str], *, by: str) -> None:
        """Replaces the operator roles. Removing a rule signs out all operators from the directory."""
        check_role_rules(rules)
        if not rules or not set(self.require().role_rules) <= set(rules):
            await SingleSignOn(self._context).disable(SIGN_ON_NAME, by=by)
            await self.refresh()
        if rules:
            await self._put_sign_on(self.require().settings, rules)

    async def record_failure(self, message: str) -> None:
        """Stores why the last check failed, or with an empty message that it succeeded. Writes only changes."""
        old = self.find_failure()
        if message and (old is None or old.message != message):
            since = old.since_unix_ms if old else self._context.clock.unix_ms()
            await self._failures.put("failure", SyncFailure(message=message, since_unix_ms=since))
        elif old and not message:
            await self._failures.remove("failure")

    def _open_directory(self) -> ReplicatedRecords[StoredDirectory]:
        return ReplicatedRecords(DIRECTORY, meta=self._meta, clock=self._context.clock, ring=self._context.keyring())

    async def _put_sign_on(self, settings: LdapSettings, rules: Sequence[str]) -> None:
        sign_on = SignOn(issuer=settings.compute_fingerprint(), client_id="", rules=tuple(sorted(set(rules))))
        if sign_on != self.find_sign_on():
            await self._sign_ons.put(SIGN_ON_NAME, sign_on)
            await self.refresh()


@lru_cache(maxsize=1)
def _decode_settings(text: str) -> LdapSettings:
    return LdapSettings(**{key: value for key, value in json.loads(text).items() if key in LdapSettings.model_fields})
