"""Defines the tables `history` and `holds`, which exist from shard version 13 on.

`history` is the changelog that backups read. Each row of `holds` is a backup's request to retain the changes under a
bucket and prefix.
"""

from dwd.base import gates
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.CHANGELOG
INHERITED_VERSION = gates.INHERITED_CHANGELOG
"""The first version in which the shards made by a split or merge inherit their parents' changelog and holds."""
_CONTENT = "size, etag, headers, checksum, part_count, sealing, inline_id, blocks, manifest"
IMAGE = f"versioned, modified, marker, lock_mode, lock_until, held, {_CONTENT}"
"""The columns of `history` that describe a version. The OF_ constants select these values from other tables."""
OF_OBJECTS = f"0, modified, 0, 0, 0, 0, {_CONTENT}"
OF_VERSIONS = f"1, stamp, marker, lock_mode, lock_until, held, {_CONTENT}"
OF_DISPLACED = f"0, stamp, marker, lock_mode, lock_until, held, {_CONTENT}"
_STATEMENTS = (
    """
CREATE TABLE holds (
    hold TEXT PRIMARY KEY,
    bucket TEXT NOT NULL,              -- empty: all buckets
    prefix BLOB NOT NULL,
    bytes_max INTEGER NOT NULL,
    bytes_held INTEGER NOT NULL,       -- the weight of its rows in `history`
    since INTEGER NOT NULL,            -- every change after this stamp is there
    broken INTEGER NOT NULL            -- 1: it gets no more rows
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE history (
    hold TEXT NOT NULL,
    stamp INTEGER NOT NULL,            -- of the command
    number INTEGER NOT NULL,           -- counts the rows of one command
    weight INTEGER NOT NULL,
    bucket TEXT,                       -- NULL: the row is no change, but owns the bytes of a version that went
    key BLOB,
    version INTEGER,
    versioned INTEGER,                 -- NULL: the version was removed
    modified INTEGER,                  -- from here on as in objects and versions
    marker INTEGER,
    lock_mode INTEGER,
    lock_until INTEGER,
    held INTEGER,
    size INTEGER,
    etag TEXT,
    headers BLOB,
    checksum TEXT,
    part_count INTEGER,
    sealing BLOB,
    inline_id INTEGER,
    blocks BLOB,
    manifest INTEGER,
    PRIMARY KEY (hold, stamp, number)
) STRICT, WITHOUT ROWID
""",
    "CREATE INDEX history_inline ON history (inline_id) WHERE bucket IS NULL",
)


def upgrade(tx: Tx) -> None:
    """Creates the changelog tables. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        for statement in _STATEMENTS:
            tx.run(statement)


def is_supported(reader: Reader) -> bool:
    """Returns whether the shard's current schema version has the changelog tables."""
    return has_version(reader, VERSION)
