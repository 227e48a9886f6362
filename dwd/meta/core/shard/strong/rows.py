"""Defines the Paxos values and acceptor state of strong buckets, whose keys are linearizable across regions."""

from enum import IntEnum

from dwd.base.crdt.clock import Vector
from dwd.base.crdt.register import NO_DOT
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp

VERDICTS_MAX = 64


class Fate(IntEnum):
    """The outcome of a draft, which is a write that awaited a Paxos decision."""

    WITHDRAWN = 0
    """The write was abandoned, because its writer stopped responding."""
    DONE_ON_NOTHING = 1
    DONE_ON_OBJECT = 2
    NOTHING_TO_MATCH = 3
    NO_MATCH = 4
    UNWANTED_MATCH = 5
    NOT_AS_SEEN = 6


@frozen
class DraftVerdict:
    """The outcome of one write that awaited a Paxos decision. `draft` is the write's ID."""

    draft: Stamp
    fate: Fate


@frozen
class Decree:
    """A Paxos value: the state of one key.

    `dot` is a write ID, and `vector` is a version vector. A region that makes the value visible stores both in the
    key's CRDT state, which ordinary replication uses.
    """

    dot: Stamp = NO_DOT
    vector: Vector = ()
    etag: str | None = None
    """The object's ETag, or None if the key has no object."""
    draft: Stamp = NO_DOT
    """The ID of the write that produced this state, or NO_DOT if there was none since the bucket became strong."""
    verdicts: tuple[DraftVerdict, ...] = ()
    """The outcomes of the last VERDICTS_MAX drafts, oldest first."""
    floor: Stamp = NO_DOT
    """The highest write ID whose outcome has been dropped from `verdicts`.

    A pending write with this ID or a lower one can no longer be decided.
    """

    def outcome_of(self, draft: int) -> Fate | None:
        """Returns the draft's outcome, or None if it is undecided or no longer recorded."""
        return next((verdict.fate for verdict in self.verdicts if verdict.draft == draft), None)

    def is_decided_or_expired(self, draft: int) -> bool:
        """Returns whether the draft is decided, or too old to be decided."""
        return draft <= self.floor or self.outcome_of(draft) is not None


@frozen
class KeyVote:
    """An acceptor's state for one key. The numbers are ballots, with promised >= accepted >= chosen >= shown."""

    promised: int = 0
    accepted: int = 0
    """The ballot under which `decree` was accepted."""
    chosen: int = 0
    """The highest ballot known to be accepted by a majority."""
    shown: int = 0
    """The highest ballot whose value, or a later one, is visible to clients in this region."""
    decree: Decree = Decree()


@frozen
class KeyNews:
    """A notice that a value for the key was accepted under this ballot."""

    key: str
    ballot: int


@frozen
class OldDraft:
    """Identifies a write that has been waiting a long time for a Paxos decision."""

    bucket: str
    key: str
    draft: Stamp


@frozen
class NamedVote:
    """An object key with the Paxos acceptor's state for that key."""

    key: str
    vote: KeyVote


class PactMark(IntEnum):
    """A flag by which a region's nodes coordinate on a strong bucket. The bucket's first shard stores it."""

    DOUBTED = 0
    """Set by a node that has just started, and cannot tell whether the region has lost any Paxos votes."""
    VOUCHED = 1
    """Set by a running node to confirm that the region has lost no Paxos votes."""
    RECOUNT = 2
    """Set when another acceptor may have lost votes that this region's proposers are counting toward a majority."""
    FOUNDED = 3
    """Set once this region has the objects that were written before the bucket became strongly consistent."""


@frozen
class PactMarks:
    """The log index at which each coordination flag (`PactMark`) was last set, or 0 if it never was."""

    doubted: int
    vouched: int
    recount: int
    founded: int
