"""Counts each bucket's noncurrent versions and delete markers. The table `buckets` counts all versions together.

Triggers list every such row of `versions` in `old_versions`, and sum that table in `old_totals`. The list lets the
backfill tell which rows it has counted.

Invariant: the totals omit the sibling's rows that a shard still has after a split.
"""

from typing import LiteralString

from dwd.base import gates
from dwd.base.migrations import Scope
from dwd.meta.core.migrations.migration import ROWS, Migration, Walk
from dwd.meta.core.shard.resharding.bounds import OWN, Bounds
from dwd.meta.core.tx import Reader, Tx, has_table

TABLES = ("old_versions", "old_totals")
IS_OLD = """(versions.marker OR EXISTS (SELECT 1 FROM versions AS newer
    WHERE newer.bucket = versions.bucket AND newer.key = versions.key AND newer.stamp > versions.stamp))"""
"""Whether a row of `versions` is a delete marker or a noncurrent version."""

_LIST = """
CREATE TABLE old_versions (
    bucket TEXT NOT NULL, key BLOB NOT NULL, stamp INTEGER NOT NULL, marker INTEGER NOT NULL, size INTEGER NOT NULL,
    PRIMARY KEY (bucket, key, stamp)
) STRICT, WITHOUT ROWID
"""
_TOTALS = """
CREATE TABLE old_totals (              -- a bucket without old versions has no row
    bucket TEXT PRIMARY KEY, noncurrent INTEGER NOT NULL, markers INTEGER NOT NULL, size INTEGER NOT NULL
) STRICT, WITHOUT ROWID
"""
_COPY = "INSERT INTO old_versions SELECT bucket, key, stamp, marker, size FROM versions"
_VERSION_ADDED = f"""
CREATE TRIGGER version_added AFTER INSERT ON versions BEGIN
    {_COPY} WHERE bucket = new.bucket AND key = new.key AND {IS_OLD} AND stamp IN (
        SELECT stamp FROM versions WHERE bucket = new.bucket AND key = new.key AND stamp <= new.stamp
        ORDER BY stamp DESC LIMIT 2)
    ON CONFLICT DO NOTHING;
END
"""
_VERSION_REMOVED = """
CREATE TRIGGER version_removed AFTER DELETE ON versions BEGIN
    DELETE FROM old_versions WHERE bucket = old.bucket AND key = old.key AND stamp = old.stamp;
    DELETE FROM old_versions WHERE bucket = old.bucket AND key = old.key AND NOT marker AND stamp = (
        SELECT stamp FROM versions WHERE bucket = old.bucket AND key = old.key ORDER BY stamp DESC LIMIT 1);
END
"""
_RECOUNT = """
INSERT INTO old_totals SELECT bucket, sum(NOT marker), sum(marker), sum(size) FROM old_versions
WHERE bucket = ? AND key >= ? AND key < ? GROUP BY bucket
"""


def _build_summing_trigger(event: LiteralString, row: LiteralString, sign: LiteralString) -> LiteralString:
    is_own = OWN.format(bucket=f"{row}.bucket", key=f"{row}.key")
    return f"""
    CREATE TRIGGER old_version_{row} AFTER {event} ON old_versions
    WHEN NOT EXISTS (SELECT 1 FROM trimming) OR ({is_own}) BEGIN
        INSERT INTO old_totals VALUES ({row}.bucket, {sign}(NOT {row}.marker), {sign}{row}.marker, {sign}{row}.size)
        ON CONFLICT DO UPDATE SET noncurrent = noncurrent + excluded.noncurrent, markers = markers + excluded.markers,
            size = size + excluded.size;
        DELETE FROM old_totals WHERE bucket = {row}.bucket AND noncurrent = 0 AND markers = 0;
    END
    """


MIGRATION = Migration(
    number=5,
    name="old-versions",
    version=gates.OLD_VERSION_COUNTS,
    scopes=(Scope.SHARD,),
    forward=(
        _LIST,
        _TOTALS,
        _VERSION_ADDED,
        _VERSION_REMOVED,
        _build_summing_trigger("INSERT", "new", "+"),
        _build_summing_trigger("DELETE", "old", "-"),
    ),
    holds="NOT EXISTS (SELECT 1 FROM old_versions)",
    walk=Walk(
        table="versions",
        key=("bucket", "key", "stamp"),
        change=f"{_COPY} WHERE {ROWS}",
        done=f"""NOT {IS_OLD} OR EXISTS (SELECT 1 FROM old_versions AS listed
            WHERE (listed.bucket, listed.key, listed.stamp) = (versions.bucket, versions.key, versions.stamp))""",
    ),
    backward=("DROP TRIGGER version_added", "DROP TRIGGER version_removed", *(f"DROP TABLE {name}" for name in TABLES)),
)


def is_supported(reader: Reader) -> bool:
    return has_table(reader, "old_totals")


def narrow_totals(tx: Tx, bounds: Bounds, cut_bucket: str) -> None:
    """Removes the sibling's share from the totals of a split's child. `cut_bucket` contains the split point."""
    if is_supported(tx):
        buckets = [bucket for (bucket,) in tx.rows("SELECT bucket FROM old_totals")]
        changed = [(bucket,) for bucket in buckets if bucket == cut_bucket or not bounds.overlaps_bucket(bucket)]
        tx.run_many("DELETE FROM old_totals WHERE bucket = ?", changed)
        tx.run(_RECOUNT, (cut_bucket, *bounds.bucket_key_range(cut_bucket)))
