"""Decides how a person's dwd user must change to match the directory.

Invariant: nothing here deletes a user, key or bucket, or undoes what an admin has set. A user is only suspended, so a
wrong answer from the directory is repaired by the next right one.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection

from dwd.api.admin.single_sign_on import RANKED_ROLES
from dwd.api.admin.tokens import ROLES
from dwd.base.units import DAY_MS
from dwd.features.ldap.accounts import Account, format_ldap_time
from dwd.features.ldap.settings import split_rule
from dwd.features.ldap.store import LdapConfig
from dwd.meta.core.control.iam.entities import (
    BUILT_IN_POLICIES,
    FROM_LDAP,
    LDAP_DISABLED_AT,
    LDAP_LOGIN,
    LDAP_SUSPENDED,
    NO_NEW_BUCKETS,
    YES,
    Attributes,
    Entity,
)
from dwd.meta.core.control.iam.table import REFERENCES_MAX
from dwd.meta.core.control.rows import Standing, TokenRole
from dwd.meta.view import ControlView

MISSING = "the account is not in the directory"
UNMAPPED = "none of the account's groups is mapped to a policy"
STALE_BEFORE = "ldap-stale-before"
"""The user attribute with the time before which a copy of the account is distrusted. Enabling it removes this.

Hazard: each domain controller dates a change by when it heard of it. A copy that looks older may thus be the newer one.
"""
_STALE = "the account was disabled, and this server has an older copy of it; if that lasts, edit the account once"


class RightsMapper:
    """Applies the mappings of one configuration. `groups` are always a person's mapped groups."""

    def __init__(self, view: ControlView, config: LdapConfig) -> None:
        self._view, self._role_rules = view, [split_rule(rule) for rule in config.role_rules]
        self._servers = len(config.settings.servers)
        self._grants = defaultdict[str, list[tuple[Entity, str]]](list)
        for kind, name, dn in config.settings.list_grants():
            self._grants[dn].append((kind, name))

    def find_refusal(self, account: Account) -> str:
        """Returns why the person may not sign in, whatever their groups are."""
        if (user := self._view.user(account.user)) and user.standing is Standing.DISABLED:
            return "an admin has disabled the user"
        return account.refusal or (_STALE if self.is_stale(account) else "")

    def choose_role(self, groups: Collection[str]) -> TokenRole | None:
        roles = {role for role, dn in self._role_rules if dn in groups}
        return next((ROLES[role] for role in RANKED_ROLES if role in roles), None)

    def list_grants(self, groups: Collection[str]) -> list[tuple[Entity, str]]:
        return sorted({grant for dn in groups for grant in self._grants.get(dn, ())})

    def explain_no_access(self, user: str, groups: Collection[str]) -> str:
        """Returns why the groups give no S3 access. Grants apply together or not at all, as one may hold a Deny."""
        grants = self.list_grants(groups)
        for kind, name in grants:
            if not entity_exists(self._view, kind, name):
                return f"the mapped {kind.label} {name} does not exist"
        own = {key: value for key, value in self._read(user).items() if value != FROM_LDAP}
        wanted = own | {kind.reference(name): FROM_LDAP for kind, name in grants}
        for kind in (Entity.POLICY, Entity.GROUP):
            if len(kind.list_referenced(wanted)) > REFERENCES_MAX[kind]:
                return f"more than {REFERENCES_MAX[kind]} {kind.label} mappings apply to the account"
        return "" if grants else UNMAPPED

    def plan_suspension(self, user: str, account: Account | None) -> Attributes:
        """Returns the attribute changes for an account that is missing, disabled or expired."""
        if account is None:
            return self._drop_unchanged(user, {LDAP_SUSPENDED: MISSING})
        disabled_at = max(account.changed, self._read(user).get(LDAP_DISABLED_AT, "0"))
        wanted = {LDAP_SUSPENDED: account.refusal, LDAP_DISABLED_AT: disabled_at, STALE_BEFORE: disabled_at}
        return self._drop_unchanged(user, wanted)

    def plan_update(self, account: Account, groups: Collection[str]) -> Attributes:
        """Returns the attribute changes for an account that is in good standing."""
        if self.is_stale(account):
            return {}
        old, reason = self._read(account.user), self.explain_no_access(account.user, groups)
        wanted = {key: "" for key, value in old.items() if value == FROM_LDAP and ":" in key}
        for kind, name in () if reason else self.list_grants(groups):
            wanted[kind.reference(name)] = old.get(kind.reference(name), FROM_LDAP)
        if LDAP_LOGIN not in old:
            wanted[NO_NEW_BUCKETS] = YES
        wanted |= {LDAP_LOGIN: account.login, LDAP_SUSPENDED: reason, STALE_BEFORE: ""}
        return self._drop_unchanged(account.user, wanted)

    def is_stale(self, account: Account) -> bool:
        return "" < account.changed < self._read(account.user).get(STALE_BEFORE, "")

    def is_enabled_again(self, user: str, copies: Collection[Account | None], now_ms: int) -> bool:
        """Judges an account that looks stale by its copies on all servers that answer.

        One copy must be newer than the disabling. The server that reported it may be gone, so after a day it is enough
        that all servers agree.
        """
        enabled = [copy for copy in copies if copy and not copy.refusal]
        if len(enabled) == self._servers and self._read(user).get(STALE_BEFORE, "") < format_ldap_time(now_ms - DAY_MS):
            return True
        return len(enabled) == len(copies) and not all(map(self.is_stale, enabled))

    def _drop_unchanged(self, user: str, wanted: Attributes) -> Attributes:
        old = self._read(user)
        return {key: value for key, value in wanted.items() if old.get(key, "") != value}

    def _read(self, user: str) -> Attributes:
        return self._view.iam_attributes(Entity.USER, user)


def entity_exists(view: ControlView, kind: Entity, name: str) -> bool:
    return (kind is Entity.POLICY and name in BUILT_IN_POLICIES) or bool(view.iam_attributes(kind, name))
