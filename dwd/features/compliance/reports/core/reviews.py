"""Access reviews as values. A review lists who had which access when it was opened, and what became of each line."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum

from dwd.base.formats.compliance import CheckFinding, State
from dwd.base.frozen import frozen
from dwd.base.units import format_time
from dwd.features.compliance.enforcement.core.catalogue import violation

EVERYONE = "everyone"
"""The holder of what buckets grant to the public, or to all users."""


class Decision(StrEnum):
    PENDING = "pending"
    ATTESTED = "attested"
    EXPIRING = "expiring"
    """It is decided, and the access is about to be taken away."""
    EXPIRED = "expired"
    GONE = "gone"
    """Somebody had ended the access already."""
    SPARED = "spared"
    """Nobody attested it in time, but it may not expire. It still waits for a decision."""


UNDECIDED = frozenset({Decision.PENDING, Decision.SPARED})
UNSETTLED = UNDECIDED | {Decision.EXPIRING}


class Stage(StrEnum):
    OPEN = "open"
    FINISHED = "finished"
    CANCELLED = "cancelled"


@frozen
class Entry:
    """The access of one holder: "operator/NAME", "user/NAME", "token/ID" or EVERYONE.

    `created` tells it from a later holder of the same name.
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


def reason_to_spare(entry: Entry, staying: Iterable[Entry]) -> str:
    """Says why an access may not expire, given all that stay. It is empty where it may.

    Admins of one kind expire only while another stays. Choosing one survivor among them could keep the wrong one.
    """
    if entry.holder == EVERYONE:
        return "it can only be removed by changing the bucket policy or ACL"
    if entry.admin and not any(one.admin and one.kind == entry.kind and one.holder != entry.holder for one in staying):
        return f"no other admin {entry.kind} would remain"
    return ""


def decisions_when_due(entries: Sequence[Entry], accounts: Iterable[Entry]) -> dict[str, tuple[Decision, str]]:
    """Returns what becomes of each undecided holder, and why. `accounts` are those in force now."""
    leaving = {(one.holder, one.created) for one in entries if one.decision in UNSETTLED}
    admins = [one for one in accounts if one.admin and (one.holder, one.created) not in leaving]
    reasons = {one.holder: reason_to_spare(one, admins) for one in entries if one.decision in UNDECIDED}
    return {
        holder: (Decision.SPARED, why) if why else (Decision.EXPIRING, "not attested in time")
        for holder, why in reasons.items()
    }


def finding_of(reviews: Iterable[Review], *, interval_ms: int, now_ms: int) -> CheckFinding | None:
    """Judges whether access is reviewed in time. The reviews come oldest first."""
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
