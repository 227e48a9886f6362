"""Defines grants, which let a person access regulated data, and decides whether a grant covers a request.

A grant is an additional requirement, and never adds permissions. The bucket's ownership, policy and ACLs must allow the
request too.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import StrEnum

from dwd.base.escaping import quote_for_shell
from dwd.base.formats.compliance import CheckId, Framework
from dwd.base.frozen import frozen
from dwd.base.units import DAY_MS, join_first_few
from dwd.features.compliance.enforcement.core.switches import refusal
from dwd.net.middleware.request import OF_OBJECTS, Effect

EMERGENCY_SECONDS_MAX = 4 * 3_600
REVIEW_MS = 3 * DAY_MS
"""The time allowed for reviewing an emergency access, counted from when the access ends."""


class Purpose(StrEnum):
    """Why somebody uses health information. Source: 45 CFR 164.502(a), 164.506 and 164.512."""

    TREATMENT = "treatment"
    PAYMENT = "payment"
    OPERATIONS = "operations"
    RESEARCH = "research"
    PUBLIC_HEALTH = "public-health"
    LEGAL = "legal"
    PATIENT = "patient"
    """The patient asked for their own records."""
    EMERGENCY = "emergency"
    """The purpose of break-glass access. Ordinary grants cannot use it."""


class GrantRole(StrEnum):
    READER = "reader"
    WRITER = "writer"
    EDITOR = "editor"
    CUSTODIAN = "custodian"


EFFECTS = {
    GrantRole.READER: frozenset({Effect.LIST, Effect.READ}),
    GrantRole.WRITER: frozenset({Effect.WRITE}),
    GrantRole.EDITOR: OF_OBJECTS - {Effect.DELETE},
    GrantRole.CUSTODIAN: OF_OBJECTS,
}


@frozen
class Holder:
    """The person to whom an access key or token is assigned. `purpose` is the default for their requests."""

    person: str
    purpose: Purpose | None = None
    by: str = ""
    since_ms: int = 0


@frozen
class Review:
    justified: bool
    note: str
    by: str
    at_ms: int


@frozen
class Grant:
    """Lets a person access the object keys under a prefix.

    Break-glass access is also stored as a grant, with a reason and a review.
    """

    id: str = ""
    bucket: str
    bucket_created: int = 0
    """When the bucket was created. A later bucket of the same name therefore does not inherit the grant."""
    person: str
    role: GrantRole
    purpose: Purpose
    prefix: str = ""
    from_ms: int = 0
    until_ms: int = 0
    """When the grant expires, in Unix ms. 0 means that it lasts until it is revoked."""
    by: str = ""
    reason: str = ""
    review: Review | None = None

    @property
    def name(self) -> str:
        """The name of the record in which the grant is stored."""
        return f"{self.bucket}/{self.person}/{self.id}"

    def is_over(self, now_ms: int) -> bool:
        return 0 < self.until_ms <= now_ms

    def state(self, now_ms: int) -> str:
        if self.review is not None:
            return "justified" if self.review.justified else "unjustified"
        if not self.is_over(now_ms):
            return "active"
        return "unreviewed" if self.purpose is Purpose.EMERGENCY else "ended"

    def covers(self, effect: Effect, key: str) -> bool:
        """Returns whether the grant allows this kind of access to `key`. For a listing, `key` is the prefix."""
        return effect in EFFECTS[self.role] and key.startswith(self.prefix)


@dataclass(slots=True)
class Need:
    """The access that a person requests. `purpose` is empty if the request states none."""

    person: str
    bucket: str
    effect: Effect
    key: str
    purpose: str
    directory_user: str = ""
    """The caller's user, if it is from the directory. Its grants also count for a key that is assigned to a name."""


def choose_grant(need: Need, grants: Sequence[Grant], emergencies: Callable[[], Sequence[Grant]]) -> Grant:
    """Returns the active grant that authorizes the request. Raises PermissionDenied.

    Emergency access is used only if no ordinary grant fits the request.
    """
    covering = [grant for grant in grants if grant.covers(need.effect, need.key)]
    fitting = [grant for grant in covering if grant.purpose == need.purpose] if need.purpose else covering
    if fitting and all(grant.purpose is fitting[0].purpose for grant in fitting):
        return fitting[0]
    held = list(grants)
    for grant in () if fitting else emergencies():
        if grant.covers(need.effect, need.key):
            return grant
        held.append(grant)
    if covering:
        why = f"has no grant for the purpose {need.purpose[:32]!r} here" if need.purpose else "must state a purpose"
        purposes = join_first_few(sorted({grant.purpose.value for grant in covering}))
        where = "in the header x-dwd-purpose (psql: SET dwd.purpose; dwctl sql: --purpose)"
        hint = f"send one of {purposes} {where}, or use a key that was assigned for it"
        raise refusal(CheckId.PURPOSE, Framework.HIPAA, f"{need.person} {why}", hint=hint)
    ask = f"ask an admin to run `dwctl compliance grant add {quote_for_shell(need.person)} --bucket {need.bucket} ...`"
    if held:
        have = join_first_few((f"{grant.role} of {grant.prefix or 'all keys'}" for grant in held), 3)
        what = f"{need.person} is {have}, and is not allowed to {need.effect} this"
        raise refusal(CheckId.MINIMUM_NECESSARY, Framework.HIPAA, what, hint=f"a wider grant is required; {ask}")
    hint = f"{ask}; in an emergency, run `dwctl compliance break-glass open`"
    raise refusal(CheckId.PURPOSE, Framework.HIPAA, f"{need.person} has no grant for {need.bucket}", hint=hint)
