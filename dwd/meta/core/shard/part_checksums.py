"""Stores the checksums of a multipart object's parts, from shard version 9 on.

They are a column of the object's manifest, which is the table row that lists its parts.

Invariant: a manifest has either no checksums, or one for each part in part order.
"""

from collections.abc import Sequence

from dwd.base import gates
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.PART_CHECKSUMS
"""The first shard version that stores part checksums."""


def upgrade(tx: Tx) -> None:
    """Adds the column `manifests.checksums`. Does nothing in a database that is not a shard's."""
    if has_table(tx, "manifests"):
        tx.run("ALTER TABLE manifests ADD COLUMN checksums BLOB NOT NULL DEFAULT x''")


def is_supported(reader: Reader) -> bool:
    return has_version(reader, VERSION)


def store_checksums(tx: Tx, manifest: int, checksums: Sequence[str]) -> None:
    if all(checksums) and is_supported(tx):
        tx.run("UPDATE manifests SET checksums = ? WHERE manifest = ?", ("\n".join(checksums).encode(), manifest))


def read(reader: Reader, manifest: int, count: int) -> list[str]:
    """Returns the checksums of all `count` parts, or empty strings if none are stored."""
    row = (
        reader.row("SELECT checksums FROM manifests WHERE manifest = ?", (manifest,)) if is_supported(reader) else None
    )
    return row[0].decode().split("\n") if row is not None and row[0] else [""] * count
