"""Makes the copy of a closed shard one of its two children. All rows stay for now, and `trim` does the rest.

Invariant: every replica makes the same of it. Nothing here goes over all rows but one count of the bucket that is cut.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.meta.core.shard.changelog.schema import INHERITED_VERSION
from dwd.meta.core.shard.outbox import schema as outbox
from dwd.meta.core.shard.resharding.bounds import Bounds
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
"""Both children keep these rows of a bucket that is cut, and go on from where their parent stood.

Of other buckets, the rows go that meet the condition. A share that is half forgotten stays until that is done, because
its leaves no longer add up to the entries that the trim takes out of them.
"""


def become_child(tx: Tx, bounds: Bounds, cut: bytes) -> None:
    """`cut` is the one of the bounds that the parent did not have."""
    tx.run("DELETE FROM closing")
    tx.run("UPDATE bounds SET start = ?, end = ?", bounds)
    tx.run(
        "INSERT INTO trimming VALUES (1, ?, ?, ?, ?, 0, 0, NULL, NULL, NULL, NULL)",
        bounds.as_columns(),
    )
    if not has_version(tx, INHERITED_VERSION):
        tx.run("UPDATE holds SET broken = 1")
    for table, goes in _BY_BUCKET.items():
        tx.run_many(f"DELETE FROM {table} WHERE bucket = ? AND {goes}", _outside(tx, table, bounds))
    if outbox.exists(tx):
        tx.run_many("DELETE FROM subscriptions WHERE bucket = ?", _outside(tx, "subscriptions", bounds))
    tx.run_many(
        "UPDATE buckets SET epoch = 0, sealed = 0, objects = 0, bytes = 0, uploads = 0 WHERE bucket = ?",
        _outside(tx, "buckets", bounds),
    )
    bucket = cut.partition(b"\0")[0].decode()
    unversioned = tx.row("SELECT 1 FROM versions WHERE bucket = ?", (bucket,)) is None
    tx.run(_RECOUNT, (bucket, *bounds.keys_of(bucket), unversioned))
    tx.run("DELETE FROM buckets WHERE NOT (epoch OR objects OR bytes OR uploads OR packed OR stored)")


def _outside(tx: Tx, table: LiteralString, bounds: Bounds) -> list[tuple[str]]:
    """Returns the buckets of which the child has no key. Cursors of no bucket, those of webhooks, stay."""
    found = tx.rows(f"SELECT DISTINCT bucket FROM {table} WHERE bucket != ''")
    return [(bucket,) for (bucket,) in found if not bounds.meets(bucket)]
