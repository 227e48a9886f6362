"""Applies DropCopies, which removes object versions of a replicated bucket from this region only."""

from dwd.base.crdt import merkle
from dwd.base.crdt.clock import lowest_dot
from dwd.base.crdt.register import Register
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.versions import Versioning, is_hidden_version
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.replication import conflict_records, entries, slots
from dwd.meta.core.shard.replication.commands import STEP_ROWS, DropCopies
from dwd.meta.core.shard.replication.rows import SharedEntry
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

_OWED = "SELECT 1 FROM debts WHERE bucket = ? AND key = ? AND slot = ?"
_VERSIONED = "SELECT 1 FROM versions WHERE bucket = ? AND key = ?"


def drop_copies(shard: Shard, command: DropCopies, at: At) -> Receipt:
    tx, bucket, dropped = shard.tx, command.bucket, 0
    for copy in command.copies:
        shard.require_key_in_shard(bucket, copy.slot.key.encode())
    for copy in command.copies[:STEP_ROWS]:
        key, entry = copy.slot.key.encode(), entries.find(tx, bucket, copy.slot)
        if entry is None or entry.changed != copy.changed:
            continue
        if copy.withdrawn:
            dropped += _replace_with_tombstone(shard, bucket, entry, copy.lost_to, at)
        elif not tx.row(_OWED, (bucket, key, copy.slot.name)):
            _remove_local_version(
                shard, bucket, entry, at, keep_as=0, notifies=False
            )  # the object lives on in other regions
            entries.subtract_from_leaf(tx, bucket, entry)
            primary_key = (bucket, merkle.leaf_of(key), key, copy.slot.name)
            tx.run("DELETE FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot = ?", primary_key)
            dropped += 1
    return Receipt(index=at.index, stamp=at.stamp, count=dropped)


def _replace_with_tombstone(shard: Shard, bucket: str, entry: SharedEntry, lost_to: Stamp, at: At) -> bool:
    """Replaces a local version with a tombstone that loses to every write. Returns False if the version is locked.

    The tombstone ensures that this region still accepts the version from other regions. If there were no entry at all,
    an incoming version older than the last collected tombstone would be rejected as possibly deleted.
    """
    slot, keep_as = entry.slot, 0
    if (version := slots.find(shard.tx, bucket, slot)) is not None:
        if version.lock.forbids_deletion(stamp_ms(at.stamp)):
            return False
        if lost_to and not version.marker and not is_hidden_version(slot.name):
            keep_as = conflict_records.add_record(
                shard, bucket, slot.key, entry.register, Register(dot=lost_to), version, at
            )
    _remove_local_version(shard, bucket, entry, at, keep_as=keep_as, notifies=True)
    entries.put(
        shard,
        bucket,
        slot,
        Register(dot=lowest_dot(shard.own_region_if_replicated(bucket)), deleted=True),
        at,
        old=entry,
    )
    return True


def _remove_local_version(
    shard: Shard, bucket: str, entry: SharedEntry, at: At, *, keep_as: int, notifies: bool
) -> None:
    if not entry.register.deleted:
        versioned = shard.tx.row(_VERSIONED, (bucket, entry.slot.key.encode()))
        versioning = Versioning.ENABLED if versioned else Versioning.OFF
        slots.replace_version(
            shard, bucket, entry.slot, None, at, versioning=versioning, keep_as=keep_as, notifies=notifies
        )
