"""Starts and stops the replication of a bucket between regions, in one shard.

Starting creates a replication entry (a CRDT register) for each existing object version. Stopping deletes the bucket's
replication state.
"""

from itertools import chain, repeat

from dwd.base.crdt.clock import REGION_ID_MAX, dot_at
from dwd.base.crdt.register import Register
from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.replication import entries, slots
from dwd.meta.core.shard.replication.commands import (
    DROP_COPIES_VERSION,
    STEP_ROWS,
    AdoptVersions,
    ForgetBucket,
    ShareBucket,
)
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, has_version

_WALK = """
SELECT key, stamp, is_null, size, etag FROM versions WHERE bucket = ?1 AND key = ?2 AND stamp < ?3
UNION ALL
SELECT key, stamp, is_null, size, etag FROM versions WHERE bucket = ?1 AND key > ?2
UNION ALL
SELECT key, modified, NOT EXISTS (
    SELECT 1 FROM versions WHERE bucket = ?1 AND key = shown.key AND stamp = modified AND NOT is_null
), size, etag FROM (
    SELECT key, modified, size, etag FROM objects WHERE bucket = ?1 AND key > ?2 ORDER BY key LIMIT ?4
) AS shown
ORDER BY 1, 2 DESC LIMIT ?4
"""
_SENT = """
SELECT coalesce(max(min(cursor, coalesce(
    (SELECT min(changed) - 1 FROM debts WHERE bucket = ?1 AND region = feeds.region), cursor
))), 0) FROM feeds WHERE bucket = ?1 AND filters = ''
"""
"""The SQL for the position in the replication feed up to which at least one other region has received every entry."""
_KEYS = {"debts": "key, slot, region", "entries": "leaf, key, slot", "leaves": "leaf", "decisions": "number"}
"""The tables that are cleared when a bucket's replication ends, each with its primary key columns after `bucket`."""


def start_replication(shard: Shard, command: ShareBucket, at: At) -> Receipt:
    """Starts replicating a bucket, or updates its peer regions and their filters.

    `command.identity` identifies the bucket across all regions. If it has changed, all the bucket's replication entries
    are offered to all regions again.
    """
    tx, bucket = shard.tx, command.bucket
    if command.own in command.peers or not all(0 < number <= REGION_ID_MAX for number in (command.own, *command.peers)):
        raise InvalidArgument("geo.malformed", f"regions have different numbers from 1 to {REGION_ID_MAX}")
    row = tx.row("SELECT created, own, identity FROM shares WHERE bucket = ?", (bucket,))
    if row is not None and (row[0] != command.created or not row[1]):
        raise Conflict("geo.other_bucket", f"an earlier bucket named {bucket} is not forgotten yet")

    tx.run(
        "INSERT INTO shares VALUES (?1, ?2, ?3, ?4, 0, 0, x'', 0) ON CONFLICT DO UPDATE SET identity = ?3, own = ?4",
        (bucket, command.created, command.identity, command.own),
    )
    staying = command.peers if row is not None and row[2] == command.identity else ()
    ((start,),) = tx.rows(_SENT, (bucket,)) if command.stale and staying else [(0,)]
    for (region,) in list(tx.rows("SELECT region FROM feeds WHERE bucket = ?", (bucket,))):
        if region not in staying:
            tx.run("DELETE FROM feeds WHERE bucket = ? AND region = ?", (bucket, region))
            tx.run("DELETE FROM debts WHERE bucket = ? AND region = ?", (bucket, region))
    ((head,),) = tx.rows("SELECT head FROM shares WHERE bucket = ?", (bucket,))
    added = command.added if has_version(tx, DROP_COPIES_VERSION) else ()
    for region, filters in zip(command.peers, chain(command.filters, repeat("")), strict=False):
        # The log index lies before every entry. Unlike 0 it is new, so a page that the old filters made is refused.
        tx.run(
            "UPDATE feeds SET sifted = max(sifted, cursor), cursor = ?"
            " WHERE bucket = ? AND region = ? AND filters NOT IN ('', ?)",
            (max(at.index, start), bucket, region, filters),
        )
        tx.run(
            "INSERT INTO feeds VALUES (?1, ?2, ?4, ?3, ?5) ON CONFLICT DO UPDATE SET filters = ?3",
            (bucket, region, filters, start, head if region in added else 0),
        )
    shard.invalidate_region(bucket)
    return Receipt(index=at.index, stamp=at.stamp)


def initial_register(shard: Shard, bucket: str, stamp: int) -> Register:
    """Returns the initial CRDT state for a version written at `stamp`, before its bucket was replicated."""
    return Register(dot=dot_at(stamp, shard.own_region_if_replicated(bucket)))


def backfill_entries(shard: Shard, command: AdoptVersions, at: At) -> Receipt:
    tx, bucket = shard.tx, command.bucket
    walk = tx.row("SELECT walk_key, walk_stamp FROM shares WHERE bucket = ? AND walk_key IS NOT NULL", (bucket,))
    rows = [] if walk is None else list(tx.rows(_WALK, (bucket, *walk, STEP_ROWS)))
    for key, stamp, is_null, size, etag in rows:
        slot = Slot(key=key.decode(), name=NULL_VERSION if is_null else stamp)
        if shard.bounds().contains(bucket, key) and entries.find(tx, bucket, slot) is None:
            entries.put(shard, bucket, slot, initial_register(shard, bucket, stamp), at, old=None, size=size, etag=etag)
    more = len(rows) == STEP_ROWS
    reached = rows[-1][:2] if more else (None, 0)
    tx.run("UPDATE shares SET walk_key = ?, walk_stamp = ? WHERE bucket = ?", (*reached, bucket))
    return Receipt(index=at.index, stamp=at.stamp, more=more)


def delete_replication_state(shard: Shard, command: ForgetBucket, at: At) -> Receipt:
    tx, bucket = shard.tx, command.bucket
    tx.run("UPDATE shares SET own = 0 WHERE bucket = ? AND created = ?", (bucket, command.created))
    if not tx.changed():
        return Receipt(index=at.index, stamp=at.stamp)
    shard.invalidate_region(bucket)
    tx.run("DELETE FROM feeds WHERE bucket = ?", (bucket,))
    records = list(
        tx.rows(
            "SELECT key, stamp FROM displaced WHERE bucket = ? AND key >= ? AND key < ?"
            " ORDER BY key, stamp DESC LIMIT ?",
            (bucket, *bounds.read_own_key_range(tx, bucket), STEP_ROWS),
        )
    )
    for key, name in records:
        slot = Slot(key=key.decode(), name=name)
        if version := slots.find(tx, bucket, slot):
            slots.remove_version(shard, bucket, slot, version, at)
    more = len(records) == STEP_ROWS
    for table, rest in _KEYS.items():
        first = f"SELECT bucket, {rest} FROM {table} WHERE bucket = ? ORDER BY {rest} LIMIT ?"
        # SQLite 3.55 scans the whole table if the subquery of a row-value IN has the LIMIT itself.
        tx.run(f"DELETE FROM {table} WHERE (bucket, {rest}) IN (SELECT * FROM ({first}))", (bucket, STEP_ROWS))
        more = more or tx.changed() == STEP_ROWS
    if not more:
        tx.run("DELETE FROM shares WHERE bucket = ?", (bucket,))
    return Receipt(index=at.index, stamp=at.stamp, more=more)
