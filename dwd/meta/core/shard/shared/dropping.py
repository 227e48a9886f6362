"""DropCopies: versions of a bucket that this region has left go, and leave no tombstones."""

from __future__ import annotations

from dwd.base.versions import Versioning
from dwd.crdt import merkle
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.shared import entries, slots
from dwd.meta.core.shard.shared.commands import STEP_ROWS, DropCopies
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At

_OWED = "SELECT 1 FROM debts WHERE bucket = ? AND key = ? AND slot = ?"
_VERSIONED = "SELECT 1 FROM versions WHERE bucket = ? AND key = ?"


def drop_copies(shard: Shard, command: DropCopies, at: At) -> Receipt:
    """Carries out DropCopies."""
    tx, bucket, dropped = shard.tx, command.bucket, 0
    for copy in command.copies:
        shard.require_own(bucket, copy.slot.key.encode())
    for copy in command.copies[:STEP_ROWS]:
        key, entry = copy.slot.key.encode(), entries.find(tx, bucket, copy.slot)
        if entry is None or entry.changed != copy.changed or tx.row(_OWED, (bucket, key, copy.slot.name)):
            continue
        if not entry.register.deleted:
            versioning = Versioning.ENABLED if tx.row(_VERSIONED, (bucket, key)) else Versioning.OFF
            slots.refill(shard, bucket, copy.slot, None, at, versioning=versioning, keep_as=0)
        entries.uncount(tx, bucket, entry)
        which = (bucket, merkle.leaf_of(key), key, copy.slot.name)
        tx.run("DELETE FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot = ?", which)
        dropped += 1
    return Receipt(index=at.index, stamp=at.stamp, count=dropped)
