"""Decides how a person's dwd user must change to match the directory.

Invariant: nothing here deletes a user, key or bucket, or undoes what an admin has set. A user is only suspended, so a
wrong answer from the directory is repaired by the next right one.

Invariant: a group that cannot be read allows nothing, and its Deny stays with everybody who may be a member.
"""

from collections import defaultdict
from collections.abc import Collection

from dwd.api.admin.single_sign_on import RANKED_ROLES
from dwd.api.admin.tokens import ROLES
from dwd.base.errors import InvalidArgument
from dwd.base.units import DAY_MS
from dwd.base.work import run_to_completion
from dwd.features.ldap.accounts import Account, format_ldap_time
from dwd.features.ldap.groups import Memberships
from dwd.features.ldap.settings import split_rule
from dwd.features.ldap.store import LdapConfig, plan_unmapping
from dwd.meta.core.control.iam.details import INLINE, select_prefixed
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
from dwd.objects.access.document import read_policy
from dwd.objects.iam.logins import plan_login
from dwd.objects.iam.policies import read_policy_document
from dwd.objects.iam.stand_in import stands_in_for_minio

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
        self._effects: dict[tuple[Entity, str], set[str]] = {}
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

    def list_kept_denials(self, user: str, groups: Collection[str]) -> list[tuple[Entity, str]]:
        """Returns the grants with a Deny that bind the person, although their groups allow the person nothing.

        Those of a group that cannot be read do so unless the person is known to lack them.
        """
        if not (isinstance(groups, Memberships) and (groups.unknown or groups.deny_only)):
            return []
        old = self._read(user)
        is_known = LDAP_LOGIN in old and LDAP_SUSPENDED not in old
        possible = {
            (kind, name)
            for kind, name in self.list_grants(groups.unknown)
            if not is_known or old.get(kind.reference(name)) == FROM_LDAP
        }
        binding = possible.union(self.list_grants(groups.deny_only)).difference(self.list_grants(groups))
        return [grant for grant in sorted(binding) if "Deny" in self._read_effects(*grant)]

    def list_denying_groups(self, user: str, groups: Collection[str]) -> set[str]:
        """Returns the mapped groups whose Deny the person escapes only if all their members can be read."""
        doubted = Memberships(groups)
        doubted.unknown = frozenset(self._grants)
        denials = set(self.list_kept_denials(user, doubted)) - set(self.list_kept_denials(user, groups))
        return {dn for dn, grants in self._grants.items() if denials.intersection(grants)}

    def explain_no_access(self, user: str, groups: Collection[str]) -> str:
        """Returns why the groups give no S3 access. Grants apply together or not at all, as one may hold a Deny."""
        if not (grants := self.list_grants(groups)):
            return UNMAPPED
        for kind, name in self.list_kept_denials(user, groups):
            if "Allow" in self._read_effects(kind, name):
                return f"the {kind.label} {name} has a Deny, and its directory group cannot be read or allows nothing"
            grants.append((kind, name))
        for kind, name in grants:
            if not entity_exists(self._view, kind, name):
                return f"the mapped {kind.label} {name} does not exist"
        own = {key: value for key, value in self._read(user).items() if value != FROM_LDAP}
        wanted = own | {kind.reference(name): FROM_LDAP for kind, name in grants}
        for kind in (Entity.POLICY, Entity.GROUP):
            if len(kind.list_referenced(wanted)) > REFERENCES_MAX[kind]:
                return f"more than {REFERENCES_MAX[kind]} {kind.label} mappings apply to the account"
        return ""

    def plan_suspension(self, user: str, account: Account | None) -> Attributes:
        """Returns the attribute changes for an account that is missing, disabled or expired.

        The user loses the mapped policies and groups, so that these can be deleted. `plan_update` gives them back.
        """
        unmapped = plan_unmapping(self._read(user))
        if account is None:
            return self._drop_unchanged(user, unmapped | {LDAP_SUSPENDED: MISSING})
        disabled_at = max(account.changed, self._read(user).get(LDAP_DISABLED_AT, "0"))
        if not account.changed and STALE_BEFORE not in self._read(user):  # only a new value ends the sessions
            disabled_at = f"{int(disabled_at) + 1:014}"
        wanted = {LDAP_SUSPENDED: account.refusal, LDAP_DISABLED_AT: disabled_at, STALE_BEFORE: disabled_at}
        return self._drop_unchanged(user, unmapped | wanted)

    def plan_update(self, account: Account, groups: Collection[str]) -> Attributes:
        """Returns the attribute changes for an account that is in good standing."""
        if self.is_stale(account):
            return {}
        old, reason = self._read(account.user), self.explain_no_access(account.user, groups)
        wanted = plan_unmapping(old)
        for kind, name in () if reason else self.list_grants(groups) + self.list_kept_denials(account.user, groups):
            wanted[kind.reference(name)] = old.get(kind.reference(name), FROM_LDAP)
        if LDAP_LOGIN not in old:
            wanted[NO_NEW_BUCKETS] = YES
        wanted |= {LDAP_LOGIN: account.login, LDAP_SUSPENDED: reason, STALE_BEFORE: ""}
        wanted |= plan_login(self._view, account.user, account.login)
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

    def _read_effects(self, kind: Entity, name: str) -> set[str]:
        """Returns the effects of all statements that a policy or dwd group brings."""
        if (kind, name) not in self._effects:
            group = self._view.iam_attributes(kind, name) if kind is Entity.GROUP else {kind.reference(name): YES}
            documents = [read_policy_document(self._view, policy) for policy in Entity.POLICY.list_referenced(group)]
            documents += select_prefixed(group, INLINE).values()
            self._effects[kind, name] = {
                effect for text in documents if text for effect in _list_effects(self._view, text)
            }
        return self._effects[kind, name]

    def _drop_unchanged(self, user: str, wanted: Attributes) -> Attributes:
        old = self._read(user)
        return {key: value for key, value in wanted.items() if old.get(key, "") != value}

    def _read(self, user: str) -> Attributes:
        return self._view.iam_attributes(Entity.USER, user)


def entity_exists(view: ControlView, kind: Entity, name: str) -> bool:
    return (kind is Entity.POLICY and name in BUILT_IN_POLICIES) or bool(view.iam_attributes(kind, name))


def _list_effects(view: ControlView, document: str) -> list[str]:
    try:
        statements = run_to_completion(
            read_policy(document.encode(), None, as_minio=stands_in_for_minio(view))
        ).statements
    except InvalidArgument:  # a later release has written it, and requests take it for a Deny
        return ["Deny"]
    return ["Allow" if statement.allows else "Deny" for statement in statements]
