"""Turns a copy of a closed shard into one of the two children of a split.

The rows of the other child (the sibling) stay at first, and the module `trim` deletes them later. The only full scan
here recounts the usage of the bucket that contains the split point.

Invariant: every replica gets the same result.
"""

from typing import LiteralString

from dwd.meta.core.shard.changelog.schema import INHERITED_VERSION
from dwd.meta.core.shard.outbox import schema as outbox
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.shard.usage import schema as usage
from dwd.meta.core.tx import Tx, has_version

_INSIDE = "bucket = ?1 AND key >= ?2 AND key < ?3"
_RECOUNT = f"""
UPDATE buckets SET
    (objects, bytes) = (
        SELECT sum(found), sum(size) FROM (
            SELECT count(*) AS found, coalesce(sum(size), 0) AS size FROM versions WHERE {_INSIDE}
            UNION ALL SELECT count(*), coalesce(sum(size), 0) FROM objects WHERE {_INSIDE}
                AND (?4 OR NOT EXISTS (SELECT 1 FROM versions WHERE bucket = ?1 AND key = objects.key)))),
    uploads = (SELECT count(*) FROM uploads WHERE {_INSIDE})
WHERE bucket = ?1
"""
_BY_BUCKET = {"shares": "own != 0", "feeds": "TRUE", "cursors": "TRUE"}
"""The per-bucket tables from which a split deletes the rows of buckets outside the child's key range.

Each table maps to an extra SQL condition that a row must meet to be deleted. Both children keep the rows of the bucket
that contains the split point, and resume from them.

The table `shares` has one row for each replicated bucket. A row with `own` = 0 means that the bucket's replication
state is partly deleted, and the row stays until that deletion ends. Such a bucket's Merkle leaves no longer match its
replication entries. The module `trim` could not correctly subtract the entries from the leaves.
"""


def become_child(tx: Tx, bounds: Bounds, cut: bytes) -> None:
    """Narrows the shard's key range to `bounds`, and schedules the deletion of the rows outside that range.

    `cut` is the split point, which is either the start or the end of `bounds`.
    """
    tx.run("DELETE FROM closing")
    tx.run("UPDATE bounds SET start = ?, end = ?", bounds)
    tx.run(
        "INSERT INTO trimming VALUES (1, ?, ?, ?, ?, 0, 0, NULL, NULL, NULL, NULL)",
        bounds.as_columns(),
    )
    if not has_version(tx, INHERITED_VERSION):
        tx.run("UPDATE holds SET broken = 1")
    for table, condition in _BY_BUCKET.items():
        tx.run_many(f"DELETE FROM {table} WHERE bucket = ? AND {condition}", _find_buckets_outside(tx, table, bounds))
    if outbox.is_supported(tx):
        tx.run_many("DELETE FROM subscriptions WHERE bucket = ?", _find_buckets_outside(tx, "subscriptions", bounds))
    tx.run_many(
        "UPDATE buckets SET epoch = 0, sealed = 0, objects = 0, bytes = 0, uploads = 0 WHERE bucket = ?",
        _find_buckets_outside(tx, "buckets", bounds),
    )
    bucket = cut.partition(b"\0")[0].decode()
    unversioned = tx.row("SELECT 1 FROM versions WHERE bucket = ?", (bucket,)) is None
    tx.run(_RECOUNT, (bucket, *bounds.bucket_key_range(bucket), unversioned))
    usage.narrow_totals(tx, bounds, bucket)
    tx.run("DELETE FROM buckets WHERE NOT (epoch OR objects OR bytes OR uploads OR packed OR stored)")


def _find_buckets_outside(tx: Tx, table: LiteralString, bounds: Bounds) -> list[tuple[str]]:
    """Returns the table's buckets that lie outside `bounds`.

    Rows without a bucket, such as webhook cursors, are skipped.
    """
    buckets = tx.rows(f"SELECT DISTINCT bucket FROM {table} WHERE bucket != ''")
    return [(bucket,) for (bucket,) in buckets if not bounds.overlaps_bucket(bucket)]
