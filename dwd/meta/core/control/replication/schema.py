"""Creates the tables for replication between the regions of a federation.

The control Raft group has these tables from its schema version 12 on.
"""

from dwd.base import gates
from dwd.meta.core.tx import Reader, Tx, has_table, has_version

VERSION = gates.REGIONS
_STATEMENTS = (
    "CREATE TABLE outlook (only INTEGER PRIMARY KEY CHECK (only = 1), outlook BLOB NOT NULL) STRICT",
    """
CREATE TABLE charter (
    only INTEGER PRIMARY KEY CHECK (only = 1),
    federation TEXT NOT NULL,
    own INTEGER NOT NULL,              -- the number of this region
    revision INTEGER NOT NULL,
    charter BLOB NOT NULL,             -- JSON
    promised INTEGER NOT NULL,         -- ballots for the next revision
    accepted INTEGER NOT NULL,
    proposal BLOB NOT NULL
) STRICT
""",
    """
CREATE TABLE account_sums (
    only INTEGER PRIMARY KEY CHECK (only = 1),    -- a witness has no such row
    own INTEGER NOT NULL,
    head INTEGER NOT NULL,             -- the newest position
    digest BLOB NOT NULL
) STRICT
""",
    """
CREATE TABLE accounts (
    kind INTEGER NOT NULL,
    name TEXT NOT NULL,
    identity INTEGER NOT NULL,
    changed INTEGER NOT NULL,          -- position, a stamp
    revoked INTEGER NOT NULL,          -- 1: a user or key that is disabled or deleted
    unsettled INTEGER NOT NULL,        -- 1: a bucket that is yet to be made or deleted here
    notes TEXT NOT NULL,               -- dwd.crdt.notes
    PRIMARY KEY (kind, name, identity)
) STRICT, WITHOUT ROWID
""",
    "CREATE INDEX accounts_changed ON accounts (revoked, changed)",
    "CREATE INDEX accounts_unsettled ON accounts (changed) WHERE unsettled = 1",
    "CREATE TABLE bucket_identities (name TEXT PRIMARY KEY, identity INTEGER NOT NULL) STRICT, WITHOUT ROWID",
)


def upgrade(tx: Tx) -> None:
    """Creates the federation tables in the control group. Does nothing in other groups."""
    if has_table(tx, "users"):
        for statement in _STATEMENTS:
            tx.run(statement)


def is_supported(reader: Reader) -> bool:
    """Returns whether the control group's schema version has the federation tables."""
    return has_version(reader, VERSION)
