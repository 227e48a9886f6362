"""Builds resolutions: the writes with which a bucket's conflict strategy replaces the winner of a conflict.

Two regions may write a key concurrently. Last-writer-wins then picks a winner, but the strategy may prefer the losing
version or a merge of both. It stores its choice as a new write, the resolution.

A resolution has its own timestamp (dot), but it ranks like the winner that it replaces, however late it is made. Every
write or deletion that beats the winner therefore also beats the resolution, even one that is still in flight from
another region.

A resolution must not bring back a version that a client deleted. A client may delete the losing version, and that
deletion may itself lose to the winner. The deletion is then kept as a tombstone, called a trace, among the key's
conflict records. A resolution never restores a version that is in a trace's version vector. If the trace arrives only
after such a resolution, the resolution is retracted.
"""

from dataclasses import replace

from dwd.base.crdt.clock import covers, dot_at, region_of, vector_of
from dwd.base.crdt.register import Register, Ruling, overwrite
from dwd.base.ids import RegionId, Stamp

_DELETIONS = RegionId(0)
"""The reserved region ID whose vector entry holds the time of the newest deleted write.

Earlier releases pass this entry on like any other.
"""


def build_resolution(
    current: Register, dot: Stamp, *, restored: Register | None = None, deleted: bool = False
) -> Register:
    """Builds the write with which a conflict strategy replaces `current`.

    The result represents the content of `restored` if that is given, and otherwise that of the winning write.
    """
    origin, resolution = (
        current.client_dot if restored is None else origin_of(restored),
        overwrite(current, dot, deleted=deleted),
    )
    return replace(
        resolution, vector=vector_of((*resolution.vector, origin)), ruling=replace(_get_ruling(current), origin=origin)
    )


def build_expiry_tombstone(current: Register, dot: Stamp) -> Register:
    """Returns a tombstone that expires `current`.

    Like a client's deletion, it records `current` as seen. But it loses to every write that is newer than `current`.
    """
    tombstone = overwrite(current, dot, deleted=True)
    return replace(tombstone, ruling=Ruling(winner=current.client_dot, seen=tombstone.vector, origin=dot))


def mark_for_deletion(current: Register) -> Register:
    """Returns `current` with a version vector entry that marks this write as being deleted.

    Call it before the deletion. The tombstone and all later writes inherit the entry.
    """
    return replace(current, vector=vector_of((*current.vector, dot_at(current.dot, _DELETIONS))))


def follows_deletion(register: Register, dot: Stamp) -> bool:
    """Returns whether the key was deleted between the write `dot` and the write in this register."""
    return has_seen(register, dot) and has_seen(register, dot_at(dot, _DELETIONS))


def mark_conditional(register: Register, *, follows: Stamp) -> Register:
    """Returns the register of a conditional write. Unlike that of any other write, its vector includes its own dot.

    `follows` is the newest version that it had seen, or 0. A version has a register of its own, which replaces no
    deleted write, so the reserved vector entry is free to hold that time.
    """
    before = (dot_at(follows, _DELETIONS),) if follows else ()
    return replace(register, vector=vector_of((*register.vector, *before, register.dot)))


def is_conditional(register: Register) -> bool:
    """Returns whether a client made this write under a condition, such as If-Match."""
    return register.dot in register.vector


def have_raced(earlier: Register, later: Register) -> bool:
    """Returns whether two versions are conditional writes of different regions, and `later` missed `earlier`."""
    return (
        is_conditional(earlier)
        and is_conditional(later)
        and region_of(earlier.dot) != region_of(later.dot)
        and read_followed_version(later) < dot_at(earlier.dot, _DELETIONS)
    )


def read_followed_version(register: Register) -> Stamp:
    """Returns the time of the newest version that a conditional write had seen, or 0."""
    return next((dot for dot in register.vector if region_of(dot) == _DELETIONS), Stamp(0))


def build_deletion_trace(deletion: Register, winner: Register) -> Register | None:
    """Returns the tombstone that records a deletion which lost a conflict.

    Returns None if the winner had already seen every write that the deletion had seen.
    """
    seen = _get_ruling(deletion).seen
    if all(has_seen(winner, dot) for dot in seen):
        return None
    return Register(dot=deletion.dot, vector=seen, deleted=True)


def has_seen(register: Register, dot: Stamp) -> bool:
    """Returns whether the client write behind this register was made with knowledge of the write `dot`."""
    return covers(_get_ruling(register).seen, dot)


def holds_restored_version(register: Register) -> bool:
    """Returns whether the register is a resolution that restored a conflict's losing version in place of the winner."""
    return not register.deleted and origin_of(register) != register.client_dot


def replaces_client_write(ruling: Register, current: Register) -> bool:
    """Returns whether the resolution `ruling` replaces `current` with the content of a different client write."""
    return not ruling.deleted and ruling.client_dot == current.client_dot and origin_of(ruling) != origin_of(current)


def has_missed_edits(ruling: Register, winner: Register) -> bool:
    """Returns whether the resolution `ruling` replaced `winner` without having seen all its tag and access edits."""
    replaces = not ruling.deleted and ruling.client_dot == winner.client_dot
    return replaces and not all(covers(ruling.vector, dot) for dot in winner.notes.seen)


def origin_of(register: Register) -> Stamp:
    """Returns the timestamp of the client write whose content the register represents."""
    return _get_ruling(register).origin


def is_settled_by_client(loser: Register, current: Register) -> bool:
    """Returns whether a client wrote or deleted the key after seeing either of the conflicting writes."""
    return any(has_seen(current, dot) for dot in (loser.lost_to, loser.client_dot, origin_of(loser)))


def _get_ruling(register: Register) -> Ruling:
    return register.ruling or Ruling(winner=register.dot, seen=register.vector, origin=register.dot)
