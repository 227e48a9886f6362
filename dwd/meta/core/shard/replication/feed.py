"""Tracks which of a bucket's changes each other region has acknowledged.

The bucket's feed lists one replication entry per version, in the order of their last changes. Each region has a cursor
in that feed, and a retry queue (`Debt`) of the entries that the cursor passed without delivering them.

Invariants:
* a region has received every entry up to its cursor, except those in its retry queue. One command updates the cursor
  and the queue atomically;
* every item in a retry queue refers to an existing entry;
* a tombstone is collected only once every region has acknowledged it (causal stability), never by its age alone.
"""

from dwd.base.errors import Conflict
from dwd.base.ids import RegionId, Stamp
from dwd.base.limits import BLOCK_BYTES
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.replication import entries
from dwd.meta.core.shard.replication.commands import STEP_ROWS, AdvanceFeed, CollectTombstones, SettleDebts
from dwd.meta.core.shard.replication.rows import Debt, Slot
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import INTEGER_MAX, At, Reader, Row, Tx

_DEBT = "bucket = ? AND key = ? AND slot = ? AND region = ?"
_TOMBSTONES = "FROM entries INDEXED BY entries_deleted WHERE bucket = ?1 AND deleted = 1"
_IS_OWED = "EXISTS (SELECT 1 FROM debts WHERE bucket = ?1 AND key = entries.key AND slot = entries.slot)"


def advance(tx: Tx, command: AdvanceFeed, at: At) -> Receipt:
    bucket, region = command.bucket, command.region
    if _read_cursor(tx, bucket, region) != command.after:
        raise Conflict("geo.cursor_moved", "another sender has moved the cursor meanwhile")
    if tx.row("SELECT 1 FROM debts WHERE bucket = ? AND region = ?", (bucket, region)):
        owed = {(debt.slot.key.encode(), debt.slot.name) for debt in command.owed}
        passed = tx.rows(
            "SELECT key, slot FROM entries WHERE bucket = ? AND changed > ? AND changed <= ?",
            (bucket, command.after, command.until),
        )
        for key, name in [slot for slot in passed if slot not in owed]:
            tx.run(f"DELETE FROM debts WHERE {_DEBT}", (bucket, key, name, region))
    for debt in command.owed:
        _queue_retry(tx, bucket, region, debt, not_before=command.after)
    tx.run("UPDATE feeds SET cursor = ? WHERE bucket = ? AND region = ?", (command.until, bucket, region))
    return Receipt(index=at.index, stamp=at.stamp)


def update_retry_queue(tx: Tx, command: SettleDebts, at: At) -> Receipt:
    """Removes delivered versions from a region's retry queue, and adds the undelivered ones.

    A delivered version stays in the queue if a later change to it is now pending.
    """
    bucket, region = command.bucket, command.region
    if _read_cursor(tx, bucket, region) is not None:
        for debt in command.paid:
            row_key = (bucket, debt.slot.key.encode(), debt.slot.name, region)
            tx.run(f"DELETE FROM debts WHERE {_DEBT} AND changed <= ?", (*row_key, debt.changed))
            tx.run(f"UPDATE debts SET since = max(since, ?) WHERE {_DEBT}", (debt.changed, *row_key))
        for debt in command.owed:
            _queue_retry(tx, bucket, region, debt, not_before=debt.changed)
    return Receipt(index=at.index, stamp=at.stamp)


def collect_tombstones(shard: Shard, command: CollectTombstones, at: At) -> Receipt:
    """Deletes a batch of old tombstones that every region has acknowledged.

    If a key has an unresolved conflict, its tombstone moves to the end of the feed instead, because resolving the
    conflict needs it.
    """
    tx, bucket = shard.tx, command.bucket
    expired = [row for row in list_acked_tombstones(tx, bucket, STEP_ROWS) if row[0] < command.before]
    for changed, leaf, key, name in expired:
        contested = tx.row("SELECT 1 FROM displaced WHERE bucket = ? AND key = ?", (bucket, key))
        if contested and (old := entries.find(tx, bucket, Slot(key=key.decode(), name=name))):
            entries.put(shard, bucket, old.slot, old.register, at, old=old, source=old.source)
            continue
        tx.run("DELETE FROM entries WHERE bucket = ? AND leaf = ? AND key = ? AND slot = ?", (bucket, leaf, key, name))
        tx.run("UPDATE shares SET horizon = max(horizon, ?) WHERE bucket = ?", (changed, bucket))
    return Receipt(index=at.index, stamp=at.stamp, count=len(expired))


def list_acked_tombstones(reader: Reader, bucket: str, limit: int) -> list[Row]:
    """Returns the oldest tombstones that every region has acknowledged.

    Each row is (feed position, Merkle tree leaf, key, version ID).
    """
    statement = f"SELECT changed, leaf, key, slot {_TOMBSTONES} AND changed <= ?2 AND NOT {_IS_OWED}"
    return list(
        reader.rows(f"{statement} ORDER BY changed LIMIT ?3", (bucket, _read_slowest_cursor(reader, bucket), limit))
    )


def has_unsent_deletions(reader: Reader, bucket: str) -> bool:
    """Returns whether some region has not acknowledged a deletion that was made in this region."""
    statement = f"SELECT 1 {_TOMBSTONES} AND source = 0"
    if reader.row(f"{statement} AND changed > ?2", (bucket, _read_slowest_cursor(reader, bucket))):
        return True
    owing = reader.row("SELECT 1 FROM debts WHERE bucket = ?", (bucket,))
    return bool(owing and reader.row(f"{statement} AND {_IS_OWED}", (bucket,)))


def _queue_retry(tx: Tx, bucket: str, region: RegionId, debt: Debt, *, not_before: Stamp) -> None:
    entry = entries.find(tx, bucket, debt.slot)
    if entry is None:
        return
    tx.run(
        "INSERT INTO debts VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11, ?12) ON CONFLICT DO UPDATE SET"
        " changed = ?5, size = ?7, large = ?8, due = ?9, reason = ?10, parked = ?11, forced = max(forced, ?12)"
        " WHERE changed <= ?5",
        (
            *(bucket, debt.slot.key.encode(), debt.slot.name, region),
            *(debt.changed, max(entry.since, not_before), entry.size, int(entry.size > BLOCK_BYTES)),
            *(debt.due_unix_ms, debt.reason, int(debt.parked), int(debt.forced)),
        ),
    )


def _read_cursor(reader: Reader, bucket: str, region: RegionId) -> Stamp | None:
    row = reader.row("SELECT cursor FROM feeds WHERE bucket = ? AND region = ?", (bucket, region))
    return None if row is None else Stamp(row[0])


def _read_slowest_cursor(reader: Reader, bucket: str) -> int:
    """Returns the feed cursor of the region that is furthest behind, or INTEGER_MAX if the bucket has no feeds."""
    cursors: list[int] = [row[0] for row in reader.rows("SELECT cursor FROM feeds WHERE bucket = ?", (bucket,))]
    return min(cursors, default=INTEGER_MAX)
