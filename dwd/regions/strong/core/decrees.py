"""The Paxos proposer's rules: how a key's next value (`Decree`) is computed, and what a majority's votes prove.

Invariants: across a key's successive values, each pending write (draft) is accepted or rejected at most once. The ID of
the key's current write only increases.
Source: Rystsov 2018, "CASPaxos: replicated state machines without logs".
"""

from collections.abc import Sequence
from dataclasses import replace
from typing import assert_never

from dwd.base.crdt.clock import next_dot, region_of, vector_of
from dwd.base.crdt.register import NO_DOT
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.core.shard.commands import Precondition
from dwd.meta.core.shard.strong.rows import VERDICTS_MAX, Decree, DraftVerdict, Fate, KeyVote

BALLOT_RANDOM_BITS = 12
ANY = Precondition()


@frozen
class Motion:
    """A proposal to accept or reject the pending write `draft`.

    `etag` is None for a deletion. `seen`, if set, is the ID of the write that must still be the key's latest.
    """

    draft: Stamp
    etag: str | None = None
    condition: Precondition = ANY
    seen: Stamp = NO_DOT
    withdrawn: bool = False


def next_ballot(highest: int, lot: int, lost: int) -> int:
    """Returns a ballot number above `highest`. `lot` is a random tiebreaker.

    `lost` is the number of rounds that this proposer has lost. The ballot skips that many extra rounds.
    """
    return ((highest >> BALLOT_RANDOM_BITS) + 1 + lost) << BALLOT_RANDOM_BITS | lot


def newest(majority: Sequence[KeyVote]) -> KeyVote:
    """Returns the newest vote. Its value includes everything chosen before the majority answered."""
    return max(majority, key=lambda vote: (vote.accepted, vote.chosen))


def is_chosen(majority: Sequence[KeyVote]) -> bool:
    """Returns whether a majority's votes prove that their newest value is chosen.

    They do if the newest vote already records its value as chosen. They also do if all these voters accepted the same
    ballot, and none has promised a higher one.

    The last condition is needed because a voter that may have lost votes copies them from other voters. It can thus
    hold a value that it copied after promising a higher ballot. Paxos forbids accepting a value after such a promise,
    so that vote proves nothing.
    """
    top = newest(majority)
    return top.chosen == top.accepted or all(vote.promised == vote.accepted == top.accepted for vote in majority)


def amended(decree: Decree, motion: Motion) -> Decree:
    """Returns the key's Paxos value with the proposal's outcome applied.

    A rejection is recorded in the value too, so that the pending write can be discarded.
    """
    if decree.is_decided_or_expired(motion.draft):
        return decree
    outcome = evaluate_proposal(decree, motion)
    verdicts = (*decree.verdicts, DraftVerdict(draft=motion.draft, fate=outcome))
    floor = max((decree.floor, *(verdict.draft for verdict in verdicts[:-VERDICTS_MAX])))
    decree = replace(decree, verdicts=verdicts[-VERDICTS_MAX:], floor=floor)
    if not would_change(decree, motion):
        return decree
    seen = vector_of((decree.dot, *decree.vector) if decree.dot else ())
    dot = max(motion.draft, next_dot(max(seen, default=0), NO_DOT, region_of(motion.draft)))
    return replace(decree, dot=dot, vector=seen, etag=motion.etag, draft=motion.draft)


def would_change(decree: Decree, motion: Motion) -> bool:
    """Returns whether the proposal would write or delete an object, given the key's current value."""
    return outcome_error(evaluate_proposal(decree, motion)) is None and (
        motion.etag is not None or decree.etag is not None
    )


def evaluate_proposal(decree: Decree, motion: Motion) -> Fate:
    """Returns the proposal's outcome for the key's current value. Preconditions follow RFC 9110 section 13.2.2."""
    if motion.withdrawn:
        return Fate.WITHDRAWN
    if motion.seen not in {NO_DOT, decree.dot}:
        return Fate.NOT_AS_SEEN
    condition, names = motion.condition, {"*", decree.etag}
    if decree.etag is None:
        return Fate.NOTHING_TO_MATCH if condition.if_match else Fate.DONE_ON_NOTHING
    if condition.if_match and names.isdisjoint(condition.if_match):
        return Fate.NO_MATCH
    return Fate.DONE_ON_OBJECT if names.isdisjoint(condition.if_none_match) else Fate.UNWANTED_MATCH


def outcome_error(fate: Fate) -> DwError | None:
    """Returns the error that a shard would raise for this outcome, or None if the write took effect."""
    match fate:
        case Fate.DONE_ON_NOTHING | Fate.DONE_ON_OBJECT:
            return None
        case Fate.NOTHING_TO_MATCH:
            return NotFound("objects.no_such_key", "the object in the precondition does not exist")
        case Fate.NO_MATCH:
            return Conflict(
                "objects.precondition_failed", "the object does not match the precondition", condition="If-Match"
            )
        case Fate.UNWANTED_MATCH:
            return Conflict("objects.precondition_failed", "the object already exists", condition="If-None-Match")
        case Fate.NOT_AS_SEEN:
            return Conflict("meta.object_changed", "the object changed after it was selected for deletion")
        case Fate.WITHDRAWN:
            return Conflict("geo.write_withdrawn", "the write is too old to be completed", hint="start the write again")
        case _:
            assert_never(fate)
