"""The tables for bundles, the blocks that several small objects share. Shards have them from version 14 on.

`members` has each member's position, reference count, owner, and the storage class it is moving to. `bundles` has the
number of live bytes in each bundle. `spent_bundles` has tombstones for recently released bundles. All three identify a
bundle by the original ID of its block.
"""

from dwd.base import gates
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.BUNDLES
SPARSE = "2 * live - length < 0"
"""The SQL condition for bundles that are less than half live, and so worth compacting.

SQLite would not use the partial index if the comparison had columns on both sides.
"""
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
    """Creates the bundle tables. Does nothing in a database that is not a shard's."""
    if has_table(tx, "blocks"):
        for statement in _STATEMENTS:
            tx.run(statement)


def is_supported(reader: Reader) -> bool:
    """Returns whether the shard's current schema version has the bundle tables."""
    return has_version(reader, VERSION)
