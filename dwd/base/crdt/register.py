"""Implements the last-writer-wins register of an object version. Each write records which earlier writes it had seen.

The write with the highest `Register.rank`, normally the latest write, wins. Version vectors do not choose the winner.
They only show whether the winner had seen the write that it replaces. If it had not, the two writes conflict, and the
loser's data is kept in a conflict record.

Invariant: a write keeps the vector that it was made with, and merging never combines vectors. Otherwise the winner
would arrive in the loser's region with a vector that includes the loser. That region would see no conflict, and would
drop the loser's data without a conflict record.
Source: Shapiro et al. 2011, "A comprehensive study of convergent and commutative replicated data types", 3.2.1.
"""

from dataclasses import replace

from dwd.base.crdt.clock import Vector, covers, lowest_dot, region_of, vector_of
from dwd.base.crdt.notes import UNEDITED, Notes, merge_notes
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp

NO_DOT = Stamp(0)


@frozen
class Ruling:
    """Links a conflict resolution to the client writes that it is based on.

    A resolution is a write with which a bucket's conflict strategy replaces the winner of a conflict. See
    `dwd.base.crdt.resolutions`.
    """

    winner: Stamp
    """The timestamp of the client write that won the conflict under last-writer-wins."""
    seen: Vector
    """The version vector of the winning write."""
    origin: Stamp
    """The write whose content the resolution represents."""


@frozen
class Replacement:
    """Identifies the write that preserves a losing version's content after its conflict record is deleted.

    That write's key is the record's key followed by `suffix`.
    """

    suffix: str
    dot: Stamp


@frozen
class Register:
    """The replication state of one write. `dot` is its unique timestamp. If `deleted` is set, it is a tombstone."""

    dot: Stamp
    vector: Vector = ()
    """The version vector of the writes and edits that this write replaced, directly or indirectly."""
    deleted: bool = False
    notes: Notes = UNEDITED
    lost_to: Stamp = NO_DOT
    """The timestamp of the first client write that beat this write. It is set in conflict records."""
    ruling: Ruling | None = None
    replacement: Replacement | None = None
    """The write that now holds the losing version's content. It is set in the tombstone of a conflict record.

    A region must have received that write before it drops the record.
    """

    @property
    def client_dot(self) -> Stamp:
        """The timestamp of the client write behind this register.

        For a conflict resolution, that is the winning write which the resolution replaced.
        """
        return self.dot if self.ruling is None else self.ruling.winner

    @property
    def rank(self) -> tuple[Stamp, Stamp]:
        """The sort key that decides which of two competing writes wins.

        A conflict resolution ranks just above the winning write that it replaces, and below later client writes.
        """
        return self.client_dot, self.dot

    @property
    def lacked_quorum(self) -> bool:
        """Whether this conflict record exists because its write lacked a quorum, and not because another write won.

        This happens if a region runs on disks that were rolled back, and so accepts a write to a strongly consistent
        bucket without a vote of the regions.
        """
        return self.lost_to == lowest_dot(region_of(self.dot))

    @property
    def newest(self) -> Stamp:
        """The latest timestamp (dot) of the write and its metadata edits."""
        return max((self.dot, *self.notes.seen))


def overwrite(old: Register | None, dot: Stamp, *, deleted: bool = False) -> Register:
    """Returns the register after a write in this region."""
    seen = () if old is None else vector_of((old.dot, *old.vector, *old.notes.seen))
    return Register(dot=dot, vector=seen, deleted=deleted)


def merge(here: Register | None, there: Register) -> Register:
    """Returns the higher-ranked register. If both hold the same write, their metadata edits are merged."""
    if here is None or here.rank < there.rank:
        return there
    if here.rank > there.rank or here == there:
        return here
    return replace(here, notes=merge_notes(here.notes, there.notes), lost_to=min(here.lost_to, there.lost_to))


def needs_content(here: Register | None, there: Register) -> bool:
    """Returns whether the remote write wins and has content that must be fetched."""
    return not there.deleted and (here is None or here.rank < there.rank)


def overwrites_unseen(winner: Register, loser: Register) -> bool:
    """Returns whether two writes conflict, which means that `winner` outranks `loser` without having seen it.

    A deletion that loses does not count as a conflict.
    """
    return not loser.deleted and winner.rank > loser.rank and not covers(winner.vector, loser.dot)
