"""Stores the reservations that let one region at a time write a key conditionally (`dwd.regions.conditional`).

A key has two hidden tombstones for this, so they replicate, move between shards and expire like any other:

    RESERVED   the newest reservation: its dot, and as its vector the holder's region with the time of its base
    REVOKED    the dot of the newest reservation that its holder has given up

The *base* is the newest change of the key that the holder had when it asked.

Invariant: a write commits under a reservation only if its own shard has no change of the key after the base, and has
not revoked the reservation. So whoever has a later change by the holder knows that no more writes will follow under it.
"""

from dwd.base.crdt import merkle
from dwd.base.crdt.clock import dot_at, region_of
from dwd.base.crdt.register import NO_DOT, Register
from dwd.base.crdt.resolutions import mark_conditional
from dwd.base.errors import Conflict
from dwd.base.ids import Stamp
from dwd.base.versions import CURRENT, LATEST, NULL_VERSION, RESERVED, REVOKED
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.replication.commands import RESERVATION_LOST, ReserveKey
from dwd.meta.core.shard.replication.queries import GetKeyState
from dwd.meta.core.shard.replication.read import read_key_state
from dwd.meta.core.shard.replication.rows import Reservation, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

_PREVIOUS = f"SELECT max(slot) FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot > {LATEST} AND slot < ?"


def reserve_key(shard: Shard, command: ReserveKey, at: At) -> Receipt:
    """Applies ReserveKey, or raises one of its errors before the first write."""
    shard.check_local_write(command.bucket, command.key.encode(), command.bucket_epoch)
    if shard.tx.row("SELECT 1 FROM write_gate WHERE revision > ?", (command.revision,)):
        raise _make_lost_error()  # a failover may have moved the role meanwhile
    slot, base = Slot(key=command.key, name=RESERVED), dot_at(command.base, command.holder)
    old = entries.find(shard.tx, command.bucket, slot)
    if old is not None:
        (held,) = old.register.vector
        is_open = old.register.dot != command.settled
        if region_of(held) == command.holder:
            if is_open and held >= base:
                return Receipt(index=at.index, stamp=at.stamp, count=old.register.dot)
            base = max(base, held)  # a late request must not make a usable reservation look spent
        elif is_open:
            raise _make_lost_error()
    register = Register(dot=entries.next_change_id(shard, command.bucket, at), vector=(base,), deleted=True)
    entries.put(shard, command.bucket, slot, register, at, old=old)
    return Receipt(index=at.index, stamp=at.stamp, count=register.dot)


def check(shard: Shard, bucket: str, key: str, reservation: Reservation | None) -> None:
    """Raises Conflict geo.reservation_lost if the write has a reservation, and may no longer use it."""
    if reservation is None:
        return
    revoked = entries.find(shard.tx, bucket, Slot(key=key, name=REVOKED))
    if reservation.dot <= (NO_DOT if revoked is None else revoked.register.dot):
        raise _make_lost_error()
    (identity,) = shard.tx.row("SELECT identity FROM shares WHERE bucket = ?", (bucket,)) or (0,)
    state = read_key_state(shard.tx, GetKeyState(bucket=bucket, identity=identity, key=key, version=CURRENT, floor=0))
    if state.newest > reservation.base:
        raise _make_lost_error()


def mark_write(shard: Shard, bucket: str, key: str, name: int, at: At) -> None:
    """Marks the version that this command has just written as a conditional write."""
    slot, raw = Slot(key=key, name=NULL_VERSION if name == CURRENT else name), key.encode()
    if (old := entries.find(shard.tx, bucket, slot)) is None:
        return
    (previous,) = shard.tx.row(_PREVIOUS, (bucket, merkle.leaf_of(raw), raw, slot.name)) or (NO_DOT,)
    register = mark_conditional(old.register, follows=Stamp(previous or NO_DOT))
    entries.put(shard, bucket, slot, register, at, old=old, size=old.size, etag=old.etag)


def _make_lost_error() -> Conflict:
    return Conflict(RESERVATION_LOST, "the key or its reservation has changed")
