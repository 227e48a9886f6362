"""Uploads that were completed, remembered so that a client whose answer was lost can ask again: from version 5 on.

They are forgotten by the command that gives up abandoned uploads, after the same time.
"""

from __future__ import annotations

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
    """Make the table of a shard; control has none."""
    if has_table(tx, "objects"):
        tx.run(_TABLE)
        tx.run("CREATE INDEX completed_uploads_stamp ON completed_uploads (stamp)")


def remember(shard: Shard, row: CompletedRow) -> None:
    """What the upload became."""
    if versions.are_kept(shard.tx):
        shard.tx.run(
            "INSERT INTO completed_uploads VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (row.upload, row.bucket, row.key.encode(), row.etag, row.checksum, row.size, row.version, row.stamp),
        )


def find(reader: Reader, query: FindCompleted) -> CompletedAnswer:
    """None: it never was, or it was forgotten."""
    if not versions.are_kept(reader):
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


def answer_again(shard: Shard, query: FindCompleted, etag: str, at: At) -> Receipt | None:
    """The answer to a completion that is sent once more; None where it was none, or another one."""
    found = find(shard.tx, query).completed
    if found is None or found.etag != etag:
        return None
    return Receipt(index=at.index, stamp=at.stamp, existed=True, size=found.size, count=found.version)


def forget(shard: Shard, before: Stamp, limit: int) -> int:
    """Those stamped before `before`, oldest first. Returns how many went."""
    if limit <= 0 or not versions.are_kept(shard.tx):
        return 0
    shard.tx.run(
        "DELETE FROM completed_uploads WHERE upload IN"
        " (SELECT upload FROM completed_uploads WHERE stamp < ? ORDER BY stamp, upload LIMIT ?)",
        (before, limit),
    )
    return shard.tx.changed()
