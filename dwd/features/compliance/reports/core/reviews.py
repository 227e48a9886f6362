"""Defines access reviews. A review lists who had which access when it was opened, and the decision on each entry."""

from collections.abc import Iterable, Sequence
from enum import StrEnum

from dwd.base.formats.compliance import CheckFinding, State
from dwd.base.frozen import frozen
from dwd.base.units import format_time
from dwd.features.compliance.enforcement.core.catalogue import violation

EVERYONE = "everyone"
"""The `Entry.holder` value for access that buckets grant to the public or to all users."""


class Decision(StrEnum):
    PENDING = "pending"
    ATTESTED = "attested"
    EXPIRING = "expiring"
    """The access is about to be revoked."""
    EXPIRED = "expired"
    GONE = "gone"
    """The access had already been removed."""
    SPARED = "spared"
    """Nobody confirmed the access in time, but it must not be revoked automatically. It still needs a decision."""


UNDECIDED = frozenset({Decision.PENDING, Decision.SPARED})
UNSETTLED = UNDECIDED | {Decision.EXPIRING}


class Stage(StrEnum):
    OPEN = "open"
    FINISHED = "finished"
    CANCELLED = "cancelled"


@frozen
class Entry:
    """The rights of one account in an access review, and the decision on them.

    `holder` is "operator/NAME", "user/NAME", "role/NAME", "token/ID" or EVERYONE. `created` distinguishes the account
    from a later one with the same name.
    """

    holder: str
    created: int = 0
    admin: bool = False
    rights: tuple[str, ...]
    decision: Decision = Decision.PENDING
    by: str = ""
    decided_unix_ms: int = 0
    note: str = ""

    @property
    def kind(self) -> str:
        return self.holder.partition("/")[0]

    @property
    def name(self) -> str:
        return self.holder.partition("/")[2]


@frozen
class Review:
    id: str
    stage: Stage = Stage.OPEN
    by: str
    opened_unix_ms: int
    due_unix_ms: int
    ended_unix_ms: int = 0
    holders: int


def find_reason_to_keep(entry: Entry, staying: Iterable[Entry]) -> str:
    """Returns why the access must not be revoked, or "" if it may be.

    `staying` lists the accounts that keep their access. An admin is revoked only if another admin of the same kind
    (operator or user) stays. If none would stay, all admins of that kind keep their access, because an automatic choice
    could keep the wrong admin.
    """
    if entry.holder == EVERYONE:
        return "it can only be removed by changing the bucket policy or ACL"
    if entry.admin and not any(
        peer.admin and peer.kind == entry.kind and peer.holder != entry.holder for peer in staying
    ):
        return f"no other admin {entry.kind} would remain"
    return ""


def decide_overdue_entries(entries: Sequence[Entry], accounts: Iterable[Entry]) -> dict[str, tuple[Decision, str]]:
    """Returns the decision and reason for each undecided holder. `accounts` are the currently active accounts."""
    leaving = {(entry.holder, entry.created) for entry in entries if entry.decision in UNSETTLED}
    admins = [entry for entry in accounts if entry.admin and (entry.holder, entry.created) not in leaving]
    reasons = {entry.holder: find_reason_to_keep(entry, admins) for entry in entries if entry.decision in UNDECIDED}
    return {
        holder: (Decision.SPARED, why) if why else (Decision.EXPIRING, "not attested in time")
        for holder, why in reasons.items()
    }


def check_review_schedule(reviews: Iterable[Review], *, interval_ms: int, now_ms: int) -> CheckFinding | None:
    """Returns a finding unless access is reviewed on time. `reviews` must be sorted oldest first."""
    last = None
    for review in reviews:
        if review.stage is Stage.OPEN and now_ms >= review.due_unix_ms:
            why = f"access review {review.id} is overdue"
            return violation(why, "see `dwctl compliance review list`")
        last = review if review.stage is Stage.FINISHED else last
    hint = "start one with `dwctl compliance review open`"
    if last is None:
        return CheckFinding(state=State.NOT_ASSESSED, why="no access review has been completed", hint=hint)
    if now_ms - last.ended_unix_ms > interval_ms:
        why = f"no access review has been completed since {format_time(last.ended_unix_ms)}"
        return violation(why, hint)
    return None
