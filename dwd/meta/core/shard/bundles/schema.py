"""The tables of bundles, from version 14 of a shard on.

`members` says where each member lies, how many extents name it, who stored it, and for which storage class it is to
leave. `bundles` says how many bytes of a bundle are alive. `spent_bundles` has tombstones of recently released ones.
All three identify a bundle by the original ID of its block.
"""

from __future__ import annotations

from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = 14
SPARSE = "2 * live - length < 0"
"""Selects the bundles worth compacting. With columns on both sides, SQLite would not use the partial index."""
_STATEMENTS = (
    (
        "CREATE TABLE members (name BLOB PRIMARY KEY, start INTEGER NOT NULL, length INTEGER NOT NULL,"
        " crc32c INTEGER NOT NULL, plain INTEGER NOT NULL, packing INTEGER NOT NULL, bundle BLOB NOT NULL,"
        " refs INTEGER NOT NULL, bucket TEXT NOT NULL, key BLOB NOT NULL, class TEXT) STRICT, WITHOUT ROWID"
    ),
    "CREATE INDEX members_bundle ON members (bundle)",
    "CREATE INDEX members_leaving ON members (bundle) WHERE class IS NOT NULL",
    (
        "CREATE TABLE bundles (bundle BLOB PRIMARY KEY, length INTEGER NOT NULL, live INTEGER NOT NULL)"
        " STRICT, WITHOUT ROWID"
    ),
    f"CREATE INDEX bundles_sparse ON bundles (bundle) WHERE {SPARSE}",
    "CREATE TABLE spent_bundles (bundle BLOB PRIMARY KEY) STRICT, WITHOUT ROWID",
)


def upgrade(tx: Tx) -> None:
    """Creates the tables, in shards only."""
    if has_table(tx, "blocks"):
        for statement in _STATEMENTS:
            tx.run(statement)


def is_supported(reader: Reader) -> bool:
    """Returns whether the active version has the tables."""
    return has_version(reader, VERSION)
