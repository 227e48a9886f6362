"""Remembers completed uploads, so that a client can retry after a lost response. Needs shard version 5.

The command ExpireAbandoned deletes these records, using the same age limit as for abandoned uploads.
"""

from dwd.base.ids import Stamp
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import versions
from dwd.meta.core.shard.queries import CompletedAnswer, FindCompleted
from dwd.meta.core.shard.rows import CompletedRow
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Reader, Tx, has_table

_TABLE = """
CREATE TABLE completed_uploads (
    upload TEXT PRIMARY KEY,
    bucket TEXT NOT NULL,
    key BLOB NOT NULL,
    etag TEXT NOT NULL,
    checksum TEXT NOT NULL,
    size INTEGER NOT NULL,
    version INTEGER NOT NULL,          -- the name of the version it became
    stamp INTEGER NOT NULL
) STRICT, WITHOUT ROWID
"""


def upgrade(tx: Tx) -> None:
    """Creates the table `completed_uploads`. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        tx.run(_TABLE)
        tx.run("CREATE INDEX completed_uploads_stamp ON completed_uploads (stamp)")


def record_completion(shard: Shard, row: CompletedRow) -> None:
    """Records the result of a completed upload."""
    if versions.supports_versioning(shard.tx):
        shard.tx.run(
            "INSERT INTO completed_uploads VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (row.upload, row.bucket, row.key.encode(), row.etag, row.checksum, row.size, row.version, row.stamp),
        )


def find(reader: Reader, query: FindCompleted) -> CompletedAnswer:
    """Looks up a completed upload. The result holds None if the upload never completed, or its record expired."""
    if not versions.supports_versioning(reader):
        return CompletedAnswer(completed=None)
    row = reader.row(
        "SELECT etag, checksum, size, version, stamp FROM completed_uploads"
        " WHERE upload = ? AND bucket = ? AND key = ?",
        (query.upload, query.bucket, query.key.encode()),
    )
    if row is None:
        return CompletedAnswer(completed=None)
    return CompletedAnswer(
        completed=CompletedRow(
            upload=query.upload,
            bucket=query.bucket,
            key=query.key,
            etag=row[0],
            checksum=row[1],
            size=row[2],
            version=row[3],
            stamp=Stamp(row[4]),
        )
    )


def find_retry_receipt(shard: Shard, query: FindCompleted, etag: str, at: At) -> Receipt | None:
    """Returns the receipt for a retried completion, or None unless the upload was completed with this ETag."""
    completed = find(shard.tx, query).completed
    if completed is None or completed.etag != etag:
        return None
    return Receipt(index=at.index, stamp=at.stamp, existed=True, size=completed.size, count=completed.version)


def delete_expired(shard: Shard, before: Stamp, limit: int) -> int:
    """Deletes up to `limit` rows older than `before`, oldest first, and returns their number."""
    if limit <= 0 or not versions.supports_versioning(shard.tx):
        return 0
    shard.tx.run(
        "DELETE FROM completed_uploads WHERE upload IN"
        " (SELECT upload FROM completed_uploads WHERE stamp < ? ORDER BY stamp, upload LIMIT ?)",
        (before, limit),
    )
    return shard.tx.changed()
