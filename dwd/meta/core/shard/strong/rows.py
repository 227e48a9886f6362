"""What regions vote on, and what a voter remembers."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.crdt.clock import Vector
from dwd.base.crdt.register import NO_DOT
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp

VERDICTS_MAX = 64


class Fate(IntEnum):
    """What became of a draft."""

    WITHDRAWN = 0
    """Its writer was not heard of again."""
    DONE_ON_NOTHING = 1
    DONE_ON_OBJECT = 2
    NOTHING_TO_MATCH = 3
    NO_MATCH = 4
    UNWANTED_MATCH = 5
    NOT_AS_SEEN = 6


@frozen
class DraftVerdict:
    """The fate of the draft of that dot."""

    draft: Stamp
    fate: Fate


@frozen
class Decree:
    """The state of one key. `dot` and `vector` are those of the register that shows it, alike in every region."""

    dot: Stamp = NO_DOT
    vector: Vector = ()
    etag: str | None = None
    """None: there is no object."""
    draft: Stamp = NO_DOT
    """The draft that made it so. NO_DOT: the key is as it was before the bucket became strong."""
    verdicts: tuple[DraftVerdict, ...] = ()
    """The last VERDICTS_MAX, oldest first."""
    floor: Stamp = NO_DOT
    """The highest draft whose outcome is forgotten. No draft up to it is judged any more."""

    def fate_of(self, draft: int) -> Fate | None:
        """Returns the draft's fate while that is remembered."""
        return next((verdict.fate for verdict in self.verdicts if verdict.draft == draft), None)

    def is_done_with(self, draft: int) -> bool:
        """Returns whether no later decree can judge the draft."""
        return draft <= self.floor or self.fate_of(draft) is not None


@frozen
class KeyVote:
    """What one voter has of one key. The numbers are ballots, and none is above the one before it."""

    promised: int = 0
    accepted: int = 0
    """That of `decree`."""
    chosen: int = 0
    """The highest that it knows a majority to have accepted."""
    shown: int = 0
    """The highest whose decree, or a later one, clients see in this region."""
    decree: Decree = Decree()


@frozen
class KeyNews:
    """A decree about the key was accepted under this ballot."""

    key: str
    ballot: int


@frozen
class OldDraft:
    """A draft that has waited long for its outcome."""

    bucket: str
    key: str
    draft: Stamp


@frozen
class NamedVote:
    """A voter's row with its key."""

    key: str
    vote: KeyVote


class PactMark(IntEnum):
    """What one region's nodes tell each other about a strong bucket's config, through its first shard."""

    DOUBTED = 0
    """A node has started, and does not know whether the region has kept its votes."""
    VOUCHED = 1
    """A running node knows that it has."""
    RECOUNT = 2
    """Another voter may have forgotten the answers that proposers here are counting."""
    FOUNDED = 3
    """This holder has the objects from before the bucket became strong."""


@frozen
class PactMarks:
    """The log index at which each mark was last set, or 0."""

    doubted: int
    vouched: int
    recount: int
    founded: int
