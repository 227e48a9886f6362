"""Remembers the versions that changed their storage class while other keys shared their data.

Each has a row in the table `restores`. Its `until` is a time that never comes, derived from the version's first block,
so the index on that column finds the copies of an object. When the data loses a reference, the rows become retries
(`deferred_moves`). A row is only a hint: readers check the version that it names.
"""

import hashlib

from dwd.base.ids import BlockId
from dwd.meta.core.shard.commands import REVERT_VERSION
from dwd.meta.core.tx import Reader, Tx, has_version

COPIES_MAX = 100
_NEVER = 1 << 62


def add(tx: Tx, first: BlockId, bucket: str, key: bytes, version: int) -> None:
    """Records a version whose data begins with the block `first`, unless COPIES_MAX others do."""
    if len(list_versions(tx, first)) < COPIES_MAX:
        tx.run("INSERT OR REPLACE INTO restores VALUES (?, ?, ?, ?)", (bucket, key, version, _derive_until(first)))


def list_versions(reader: Reader, first: BlockId) -> list[tuple[str, bytes, int]]:
    """Returns the bucket, key and version ID of each version that was recorded for the block."""
    statement = "SELECT bucket, key, version FROM restores WHERE until = ? ORDER BY bucket, key, version LIMIT ?"
    return [(row[0], row[1], row[2]) for row in reader.rows(statement, (_derive_until(first), COPIES_MAX))]


def schedule_retries(tx: Tx, first: BlockId) -> None:
    """Makes the versions that were recorded for the block repeat their class changes."""
    if has_version(tx, REVERT_VERSION):
        tx.run("UPDATE restores SET until = -1 WHERE until = ?", (_derive_until(first),))


def _derive_until(first: BlockId) -> int:
    return _NEVER + int.from_bytes(hashlib.sha256(first).digest()[:7], "big")
