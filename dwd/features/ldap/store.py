"""Stores the directory's settings.

The settings and the lookup password are one replicated record, so both change atomically.

The IDs of mapped groups are a record of their own, so that the periodic check never overwrites an admin's settings.

Operator roles are not replicated. They are bound to a fingerprint of the settings, so that the admin of another region
cannot become an operator here by naming another server. For the same reason, each region keeps the IDs of their groups.
"""

import asyncio
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import field, replace
from functools import lru_cache, partial

from dwd.api.admin import iam
from dwd.api.admin.context import AdminContext
from dwd.api.admin.single_sign_on import SignOn, SingleSignOn
from dwd.base.errors import NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.features.ldap.groups import Survey, compute_dn_key
from dwd.features.ldap.settings import LdapSettings, check_role_rules, split_rule
from dwd.meta.core.control.api_tokens import SIGN_ON_RECORDS
from dwd.meta.core.control.iam.entities import (
    FROM_LDAP,
    LDAP_LOGIN,
    LDAP_SUSPENDED,
    Attributes,
    Entity,
    IamEdit,
    build_edit,
)
from dwd.meta.records import Records, retry_on_conflict
from dwd.meta.replicated.records import DEFAULT, RecordKind, ReplicatedRecords
from dwd.objects.iam.directory import (
    DIRECTORY,
    NO_DIRECTORY,
    ORIGIN,
    SIGN_ON_NAME,
    Origin,
    remove_directory,
    store_directory,
)

REGIONAL_RECORDS = "ldap.regional"
USERS_PER_PAGE = 250
MOVES_MAX = 200
"""How many new DNs are kept for display. Mappings follow their groups regardless."""


@frozen
class Identities:
    id_attribute: str = ""
    """It is chosen once, because people's user names derive from it."""
    group_ids: dict[str, str] = field(default_factory=dict)
    """The groups that have policies or dwd groups, by `compute_dn_key`."""


@frozen
class RegionalGroups:
    role_ids: dict[str, str] = field(default_factory=dict)
    """The groups that have operator roles, by `compute_dn_key`."""
    moves: dict[str, str] = field(default_factory=dict)
    """The last known DNs of the groups that were moved or renamed, by `compute_dn_key`."""
    incomplete: frozenset[str] = frozenset()


IDENTITIES = RecordKind(
    name="ldap.identities",
    shape=Identities,
    merge=lambda earlier, later: Identities(
        id_attribute=earlier.id_attribute or later.id_attribute, group_ids=earlier.group_ids | later.group_ids
    ),
)


@frozen
class LdapConfig:
    settings: LdapSettings
    password: str = field(repr=False)
    role_rules: tuple[str, ...] = ()
    """The rules ROLE:DN that are in force in this region."""
    id_attribute: str = ""
    """If it is empty, each connection finds out which attribute the server shows."""
    group_ids: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The ID that each mapped DN is bound to, by `compute_dn_key`."""
    incomplete: frozenset[str] = field(default=frozenset(), compare=False)
    """The keys of the mapped groups in which the last check found members that it could not read."""

    def list_added_groups(self, old: LdapConfig | None) -> set[str]:
        """Returns the DNs of the mappings that `old` lacks."""
        grants = set(self.settings.list_grants()) - set(old.settings.list_grants() if old else ())
        roles = set(self.role_rules) - set(old.role_rules if old else ())
        return {dn for _, _, dn in grants} | {split_rule(rule)[1] for rule in roles}

    def is_new_connection(self, old: LdapConfig | None) -> bool:
        """Returns whether other servers, another lookup account or other people would be used than with `old`."""
        names = ("servers", "bind_dn", "user_base")
        return old is None or any(getattr(self.settings, name) != getattr(old.settings, name) for name in names)

    def select_groups(self, dns: Collection[str]) -> LdapConfig:
        """Returns a configuration that maps only these groups, and no operator roles."""
        rules = {"policies": self.settings.policies, "groups": self.settings.groups}
        kept = {name: tuple(rule for rule in texts if split_rule(rule)[1] in dns) for name, texts in rules.items()}
        return replace(self, settings=self.settings.model_copy(update=kept), role_rules=())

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
        self._regional = Records(REGIONAL_RECORDS, RegionalGroups, meta=context.meta, clock=context.clock)
        self._origin = ReplicatedRecords(ORIGIN, meta=context.meta, clock=context.clock)
        self._identities = ReplicatedRecords(IDENTITIES, meta=context.meta, clock=context.clock)

    def find(self) -> LdapConfig | None:
        stored, password = DIRECTORY.find_with_secret(self._meta.view, self._context.keyring(), DEFAULT)
        if stored is None:
            return None
        settings, sign_on = _decode_settings(stored.settings), self.find_sign_on()
        shared, regional = self._read_identities(), self.read_regional()
        own = regional.role_ids
        rules = sign_on.rules if sign_on and sign_on.issuer == settings.compute_fingerprint() else ()
        ids = _keep_mapped(own, sign_on.rules if sign_on else ()) | _keep_mapped(
            shared.group_ids, (*settings.policies, *settings.groups)
        )
        rebound_elsewhere = {key for key, uuid in own.items() if ids.get(key) != uuid}
        return LdapConfig(
            settings=settings,
            password=password.decode(),
            role_rules=tuple(rule for rule in rules if _compute_rule_key(rule) not in rebound_elsewhere),
            id_attribute=shared.id_attribute,
            group_ids=ids,
            incomplete=regional.incomplete,
        )

    def preview(self, settings: LdapSettings, password: str) -> LdapConfig:
        """Returns the configuration that saving these settings would give."""
        if old := self.find():
            return replace(old, settings=settings, password=password)
        return LdapConfig(settings=settings, password=password, id_attribute=self._read_identities().id_attribute)

    def read_regional(self) -> RegionalGroups:
        return next((record.value for record in self._regional.read_local(self._meta.view)), RegionalGroups())

    async def bind_groups(self, survey: Survey, *, overwrite: Collection[str] = ()) -> None:
        """Binds the mapped DNs that are unbound or in `overwrite`, and forgets those that are no longer mapped."""
        if (config := self.find()) is None:
            return
        grants, sign_on = (*config.settings.policies, *config.settings.groups), self.find_sign_on()
        seen = {compute_dn_key(dn): group for dn, group in survey.groups.items()}
        ids = {key: group.id for key, group in seen.items() if group.id}
        forced = {key: ids.get(key, "") for key in map(compute_dn_key, overwrite) if key in seen}

        def update_shared(old: Identities | None) -> Identities:
            old = old or Identities()
            group_ids = _keep_mapped(ids | old.group_ids | forced, grants)
            return Identities(id_attribute=old.id_attribute or survey.id_attribute, group_ids=group_ids)

        def update_regional(old: RegionalGroups | None) -> RegionalGroups:
            old, roles = old or RegionalGroups(), sign_on.rules if sign_on else ()
            moves = old.moves | {key: group.dn if group.has_moved else "" for key, group in seen.items() if group.dn}
            return RegionalGroups(
                role_ids=_keep_mapped(ids | old.role_ids | forced, roles),
                moves=dict(sorted(_keep_mapped(moves, (*grants, *roles)).items())[:MOVES_MAX]),
                incomplete=old.incomplete if survey.incomplete is None else survey.incomplete,
            )

        if update_shared(shared := self._read_identities()) != shared:
            await self._identities.update(DEFAULT, update_shared)
        if update_regional(regional := self.read_regional()) != regional:
            await self._regional.update(DEFAULT, update_regional)
            await self.refresh()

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

    async def save(self, settings: LdapSettings, password: str, check: Callable[[], None] | None = None) -> None:
        """Stores validated settings, unless `check` raises. This region's operator roles stay in force."""
        old, sign_on = self.find(), self.find_sign_on()
        text = settings.model_dump_json(exclude_defaults=True)
        if old is None:
            await self._origin.put(DEFAULT, Origin(version=self._meta.version(CONTROL_GROUP)))
        await store_directory(self._meta, self._context.clock, self._context.keyring(), text, password, check)
        await self.refresh()
        if old:
            outdated = set(sign_on.rules if sign_on else ()) - set(old.role_rules)
            await retry_on_conflict(SIGN_ON_NAME, partial(self._carry_over_roles, old.settings, settings, outdated))

    async def delete(self, *, by: str) -> None:
        await self.set_role_rules((), by=by)
        await remove_directory(self._meta, self._context.clock)
        await self._regional.remove(DEFAULT)
        await self._identities.remove(DEFAULT)
        await self._origin.remove(DEFAULT)
        await self.unmap_people()

    async def unmap_people(self) -> bool:
        """Takes the mapped policies and groups from all people, and returns whether anybody had some.

        They stay suspended until a directory confirms them, because a mapping may have held a Deny.
        """
        view, edits = self._meta.view, list[IamEdit]()
        users = view.iam_names(Entity.USER, LDAP_LOGIN)
        has_changed = False
        for start in range(0, len(users), USERS_PER_PAGE):
            for user in users[start : start + USERS_PER_PAGE]:
                attributes = view.iam_attributes(Entity.USER, user)
                if changes := plan_unmapping(attributes):
                    reason = attributes.get(LDAP_SUSPENDED, NO_DIRECTORY)
                    edits.append(build_edit(Entity.USER, user, changes | {LDAP_SUSPENDED: reason}))
            if edits:
                await iam.commit_iam_edits(self._context, *edits)
                await self.refresh()  # the next page is planned from the view
                has_changed, edits = True, []
            await asyncio.sleep(0)
        return has_changed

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

    def _read_identities(self) -> Identities:
        return IDENTITIES.find(self._meta.view, DEFAULT) or Identities()

    async def _carry_over_roles(self, old: LdapSettings, settings: LdapSettings, outdated: set[str]) -> None:
        """Binds the operator roles that are in force to new settings. Roles that were changed meanwhile stay so."""
        kept = await self._sign_ons.find(SIGN_ON_NAME)
        if kept and kept.value.issuer == old.compute_fingerprint():
            rules = tuple(rule for rule in kept.value.rules if rule not in outdated)
            sign_on = replace(kept.value, issuer=settings.compute_fingerprint(), rules=rules)
            if rules and sign_on != kept.value:
                await self._sign_ons.put(SIGN_ON_NAME, sign_on, expected=kept.revision)
                await self.refresh()

    async def _put_sign_on(self, settings: LdapSettings, rules: Sequence[str]) -> None:
        sign_on = SignOn(issuer=settings.compute_fingerprint(), client_id="", rules=tuple(sorted(set(rules))))
        if sign_on != self.find_sign_on():
            await self._sign_ons.put(SIGN_ON_NAME, sign_on)
            await self.refresh()


def plan_unmapping(user: Attributes) -> dict[str, str]:
    """Returns the attribute changes that remove the policies and groups that a user has from the directory."""
    return {key: "" for key, value in user.items() if value == FROM_LDAP and ":" in key}


def _compute_rule_key(rule: str) -> str:
    return compute_dn_key(split_rule(rule)[1])


def _keep_mapped(by_key: Mapping[str, str], rules: Sequence[str]) -> dict[str, str]:
    return {key: by_key[key] for key in map(_compute_rule_key, rules) if by_key.get(key)}


@lru_cache(maxsize=1)
def _decode_settings(text: str) -> LdapSettings:
    return LdapSettings(**{key: value for key, value in json.loads(text).items() if key in LdapSettings.model_fields})
