"""Schedules one retry of a storage class change that may have skipped some blocks.

A class change skips blocks that have other references. Such a reference may be temporary: the changelog for backups
keeps the blocks of deleted versions until it is trimmed. A later retry can then move the block.

The retry is stored as a row in the table `restores`. Its `until` column holds the negated timestamp of the class
change. The retry becomes due once the changelog has released all data that was deleted before that time. It is then
handled like an expired restore, which also moves a version's blocks to the version's class.

Releases that do not support shard version 19 treat the row as an expired restore, and remove it.
"""

from dwd.base import gates
from dwd.meta.core.shard.drain import DrainKind
from dwd.meta.core.tx import INTEGER_MAX, At, Reader, Tx, has_version

VERSION = gates.DEFERRED_MOVES
_OLDEST = "SELECT min((SELECT min(stamp) FROM history WHERE hold = holds.hold)) FROM holds"


def schedule_retry(tx: Tx, bucket: str, key: bytes, version: int, at: At) -> None:
    """Schedules a retry of a storage class change that may have skipped shared blocks.

    It does nothing unless some deleted version still references its blocks.
    """
    held = "SELECT 1 FROM history INDEXED BY history_inline WHERE bucket IS NULL AND inline_id IS NULL LIMIT 1"
    if has_version(tx, VERSION) and (tx.row(held) or _has_pending_manifest_deletion(tx)):
        tx.run("INSERT OR REPLACE INTO restores VALUES (?, ?, ?, ?)", (bucket, key, version, -at.stamp))


def read_due_threshold(reader: Reader) -> int:
    """Returns the value of `restores.until` above which a scheduled retry is due.

    Retries store a negated timestamp in that column, so older retries have higher values.
    """
    if not has_version(reader, VERSION):
        return -INTEGER_MAX
    return 0 if _has_pending_manifest_deletion(reader) else -int((reader.row(_OLDEST) or (0,))[0] or INTEGER_MAX)


def _has_pending_manifest_deletion(reader: Reader) -> bool:
    """Returns whether a manifest (the part list of a large object) is queued for deletion and not yet freed."""
    return reader.row("SELECT 1 FROM drains WHERE kind = ? LIMIT 1", (DrainKind.MANIFEST,)) is not None
