"""Defines the tables that are used to split and merge shards. A shard has them from version 15 on."""

from dwd.base import gates
from dwd.meta.core.shard.ranges import LAST
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.RESHARDING

_STATEMENTS = (
    """
CREATE TABLE bounds (
    only INTEGER PRIMARY KEY CHECK (only = 1),
    start BLOB NOT NULL,               -- no row that counts lies outside [start, end)
    end BLOB NOT NULL,
    called_off INTEGER NOT NULL        -- reshardings up to this one close the shard no more
) STRICT
""",
    """
CREATE TABLE closing (                 -- it has a row once the shard is closed, which is for good
    only INTEGER PRIMARY KEY CHECK (only = 1),
    resharding INTEGER NOT NULL,
    log_index INTEGER NOT NULL,
    stamp INTEGER NOT NULL,
    configuration BLOB NOT NULL        -- the voters with data at that index
) STRICT
""",
    """
CREATE TABLE trimming (                -- it has a row while the shard holds rows of its sibling
    only INTEGER PRIMARY KEY CHECK (only = 1),
    start_bucket TEXT NOT NULL,        -- the bounds once more, for statements to compare with
    start_key BLOB NOT NULL,
    end_bucket ANY NOT NULL,           -- a blob, which sorts behind all text, where there is no end
    end_key BLOB NOT NULL,
    stage INTEGER NOT NULL,            -- dwd.meta.core.shard.resharding.trim.STAGES
    trimmed INTEGER NOT NULL,          -- rows so far
    after_1 ANY,                       -- the primary key up to which the stage is done; NULL at its beginning
    after_2 ANY,
    after_3 ANY,
    after_4 ANY
) STRICT
""",
    """
CREATE TABLE foreign_names (           -- blocks and members that extents here name, and whose rows another shard has
    name BLOB PRIMARY KEY,
    bucket TEXT NOT NULL,              -- the owner beside the fragments: its shard has the row
    key BLOB NOT NULL,
    length INTEGER NOT NULL,           -- plain bytes
    refs INTEGER NOT NULL              -- 0: that shard has yet to be told
) STRICT, WITHOUT ROWID
""",
    "CREATE INDEX foreign_names_unused ON foreign_names (name) WHERE refs = 0",
    """
CREATE TABLE claims (                  -- each holds one reference, for all other shards that use the name
    name BLOB PRIMARY KEY
) STRICT, WITHOUT ROWID
""",
)


def upgrade(tx: Tx) -> None:
    """Creates the tables. Does nothing in a database that is not a shard's.

    The shard's key range (`bounds`) starts out as all keys.
    """
    if has_table(tx, "objects"):
        for statement in _STATEMENTS:
            tx.run(statement)
        tx.run("INSERT INTO bounds VALUES (1, x'', ?, 0)", (LAST,))


def is_supported(reader: Reader) -> bool:
    """Returns whether the shard's current schema version has the tables for splits and merges."""
    return has_version(reader, VERSION)
