"""Defines the tables for buckets that are replicated between regions. A shard has them from version 12 on."""

from dwd.base import gates
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.REGIONS
_STATEMENTS = (
    """
CREATE TABLE write_gate (
    only INTEGER PRIMARY KEY CHECK (only = 1),
    revision INTEGER NOT NULL,         -- of the charter that it follows
    refusal TEXT NOT NULL              -- what writers are told; empty: it is open
) STRICT
""",
    """
CREATE TABLE shares (
    bucket TEXT PRIMARY KEY,
    created INTEGER NOT NULL,          -- of its row in control: tells it from an earlier bucket of that name
    identity INTEGER NOT NULL,         -- what all regions know it by
    own INTEGER NOT NULL,              -- the number of this region; 0 while the bucket is being forgotten
    head INTEGER NOT NULL,             -- the newest position of its feed, above every dot in it
    horizon INTEGER NOT NULL,          -- the newest tombstone that was collected
    walk_key BLOB,                     -- how far older objects got entries; NULL: all did
    walk_stamp INTEGER NOT NULL
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE entries (
    bucket TEXT NOT NULL,
    leaf INTEGER NOT NULL,             -- dwd.crdt.merkle
    key BLOB NOT NULL,
    slot INTEGER NOT NULL,             -- the name of a version: dwd.base.versions
    dot INTEGER NOT NULL,              -- dwd.crdt.register
    deleted INTEGER NOT NULL,
    history TEXT NOT NULL,             -- the rest of the register as JSON; empty for a first write
    size INTEGER NOT NULL,
    etag TEXT NOT NULL,
    changed INTEGER NOT NULL,          -- position in the feed, a stamp
    since INTEGER NOT NULL,            -- its oldest change that some region has not acknowledged
    source INTEGER NOT NULL,           -- the region that sent it as it is; 0: it was made here
    PRIMARY KEY (bucket, leaf, key, slot)
) STRICT, WITHOUT ROWID
""",
    "CREATE INDEX entries_feed ON entries (bucket, changed, source, size, since)",
    "CREATE INDEX entries_deleted ON entries (bucket, changed) WHERE deleted = 1",
    """
CREATE TABLE decisions (
    bucket TEXT NOT NULL,
    number INTEGER NOT NULL,           -- counts the bucket's conflicts that were closed here; the latest are kept
    key BLOB NOT NULL,
    dot INTEGER NOT NULL,              -- of the write that had lost
    keep INTEGER NOT NULL,             -- conflict_commands.Keep
    who TEXT NOT NULL,
    decided INTEGER NOT NULL,
    suffix TEXT NOT NULL,
    loser_region INTEGER NOT NULL,     -- where clients had written the two sides; 0: a deletion long past
    current_region INTEGER NOT NULL,
    PRIMARY KEY (bucket, number)
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE leaves (
    bucket TEXT NOT NULL,
    leaf INTEGER NOT NULL,
    digest BLOB NOT NULL,
    versions INTEGER NOT NULL,
    PRIMARY KEY (bucket, leaf)
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE feeds (
    bucket TEXT NOT NULL,
    region INTEGER NOT NULL,
    cursor INTEGER NOT NULL,           -- up to here the region has every entry, or it stands in `debts`
    filters TEXT NOT NULL,             -- Replication.filters
    sifted INTEGER NOT NULL,           -- up to here earlier filters may have left entries out
    PRIMARY KEY (bucket, region)
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE debts (
    bucket TEXT NOT NULL,
    key BLOB NOT NULL,
    slot INTEGER NOT NULL,
    region INTEGER NOT NULL,
    changed INTEGER NOT NULL,          -- the region needs the entry as of this position, or a later one
    since INTEGER NOT NULL,
    size INTEGER NOT NULL,
    large INTEGER NOT NULL,            -- 1: more than a block
    due INTEGER NOT NULL,              -- Unix ms of the next try
    reason TEXT NOT NULL,              -- why the last one failed
    parked INTEGER NOT NULL,           -- 1: the region refused it, a dead letter
    forced INTEGER NOT NULL,
    PRIMARY KEY (bucket, key, slot, region)
) STRICT, WITHOUT ROWID
""",
    "CREATE INDEX debts_due ON debts (bucket, region, large, due)",
)


def upgrade(tx: Tx) -> None:
    """Creates the replication tables. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        for statement in _STATEMENTS:
            tx.run(statement)


def is_supported(reader: Reader) -> bool:
    """Returns whether the shard's current schema version has the replication tables."""
    return has_version(reader, VERSION)
