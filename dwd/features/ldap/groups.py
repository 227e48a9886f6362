"""Describes mapped groups. A mapped DN is bound to the ID of the group that had it first, and follows that group."""

import hashlib
import re
from collections.abc import Mapping
from dataclasses import field
from functools import lru_cache

from dwd.base.frozen import frozen
from dwd.base.units import join_first_few
from dwd.features.ldap.settings import ROLE_RULES_MAX, RULES_MAX

NOT_FOUND = "is not found below the group base"
NOT_A_GROUP = "is not a group"
DYNAMIC = "is a dynamic group, whose members dwd cannot check"
REPLACED = "is now another group than the one that was mapped"
DISTRIBUTION = "is a distribution group, which allows nothing"
_KEY_BYTES = 12


@frozen
class MappedGroup:
    """What the directory shows for one mapped DN."""

    dn: str = ""
    """Where the group is now. It is empty if there is no group to apply the mappings to."""
    id: str = ""
    problem: str = ""
    """Why its members are unknown."""
    has_moved: bool = False
    is_distribution: bool = False
    """Whether Active Directory gives no rights through it."""


@frozen
class Survey:
    """What the directory shows of all mappings."""

    id_attribute: str = ""
    """It is empty for Active Directory, which leaves no choice."""
    groups: Mapping[str, MappedGroup] = field(default_factory=dict)
    """By DN, as the settings spell it."""
    incomplete: frozenset[str] | None = None
    """The keys of the groups with hidden members or an unread nested group, if members were read."""

    def describe_problems(self) -> str:
        problems = [f"{dn} {group.problem}" for dn, group in sorted(self.groups.items()) if group.problem]
        problems += [f"{dn} {DISTRIBUTION}" for dn, group in sorted(self.groups.items()) if group.is_distribution]
        return f"some mappings cannot be applied: {join_first_few(problems)}" if problems else ""


class Memberships(frozenset[str]):
    """A person's mapped groups, as the settings spell them."""

    unknown: frozenset[str] = frozenset()
    """The mapped groups whose members cannot be read. The person may be one of them."""
    deny_only: frozenset[str] = frozenset()
    """The mapped groups that contain the person only through a distribution group, or as one of all users."""


@lru_cache(maxsize=2 * RULES_MAX + ROLE_RULES_MAX)
def compute_dn_key(dn: str) -> str:
    """Returns a short key for a DN. It ignores case, and spaces around separators, and needs no LDAP library."""
    return hashlib.sha256(re.sub(r" *([,=+]) *", r"\1", dn.strip().lower()).encode()).digest()[:_KEY_BYTES].hex()
