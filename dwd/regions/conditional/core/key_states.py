"""Compares what two regions have of a key, and tells whether a reservation can still lead to a write."""

from collections.abc import Iterable

from dwd.base.crdt.clock import region_of
from dwd.base.crdt.register import Register
from dwd.base.ids import Stamp
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard.replication.queries import KeyStateAnswer
from dwd.meta.core.shard.replication.rows import SharedEntry


def find_missing(own: KeyStateAnswer, other: KeyStateAnswer) -> tuple[SharedEntry, ...]:
    """Returns the writes and deletions in `other` that `own` lacks, and that could change its current object."""
    held = {entry.slot: entry.register for entry in own.entries}

    def is_missing(entry: SharedEntry) -> bool:
        name, register = entry.slot.name, entry.register
        if entry.slot in held:
            return held[entry.slot].rank < register.rank
        if register.deleted and register.dot <= own.horizon:  # it may have been collected, and would not be stored
            return False
        return name == NULL_VERSION or (own.floor <= name and (not own.next_floor or name < own.next_floor))

    return tuple(filter(is_missing, other.entries))


def predict_newest(own: KeyStateAnswer, other: KeyStateAnswer) -> Stamp:
    """Returns the time of the newest change that `own` has once it has fetched what it lacks of `other`."""
    return max([own.newest, *(entry.register.newest for entry in find_missing(own, other))])


def is_spent(reserved: Register, known: Iterable[SharedEntry], versioning: Versioning) -> bool:
    """Returns whether the entries include the write that was made under the reservation, or show that none will be.

    Any change by the holder after the reservation's base shows that. With versioning, a tombstone does not: it may be
    that of an old version, and have overtaken the write.
    """
    (base,) = reserved.vector
    registers = (entry.register for entry in known if versioning is Versioning.OFF or not entry.register.deleted)
    return any(region_of(dot) == region_of(base) and dot > base for one in registers for dot in (one.dot, *one.vector))
