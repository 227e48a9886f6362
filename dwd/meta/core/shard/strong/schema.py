"""The tables for strongly consistent buckets. A shard has them from version 12 on.

The table `drafts` is not defined here. It is created together with the other tables that store object versions.
"""

from dwd.meta.core.tx import Tx, has_table

_STATEMENTS = (
    """
CREATE TABLE pacts (
    era INTEGER PRIMARY KEY,
    bucket TEXT NOT NULL,
    identity INTEGER NOT NULL,
    holders BLOB NOT NULL,             -- a byte for each region
    state INTEGER,                     -- dwd.base.pacts.PactState; NULL: it has ended, and is being swept
    doubted INTEGER NOT NULL,          -- from here on as in rows.PactMarks
    vouched INTEGER NOT NULL,
    recount INTEGER NOT NULL,
    founded INTEGER NOT NULL
) STRICT
""",
    "CREATE INDEX pacts_bucket ON pacts (bucket)",
    """
CREATE TABLE votes (
    era INTEGER NOT NULL,
    key BLOB NOT NULL,
    promised INTEGER NOT NULL,         -- from here on as in rows.KeyVote
    accepted INTEGER NOT NULL,
    chosen INTEGER NOT NULL,
    shown INTEGER NOT NULL,
    decree TEXT NOT NULL,              -- JSON: [dot, vector, etag, draft, floor, [[draft, fate], ...]]
    PRIMARY KEY (era, key)
) STRICT, WITHOUT ROWID
""",
    """
CREATE TABLE news (
    era INTEGER NOT NULL,
    region INTEGER NOT NULL,           -- a holder that is not known to show what was accepted here
    key BLOB NOT NULL,
    ballot INTEGER NOT NULL,
    PRIMARY KEY (era, region, key)
) STRICT, WITHOUT ROWID
""",
)


def upgrade(tx: Tx) -> None:
    """Creates the tables for strongly consistent buckets. Does nothing in a database that is not a shard's."""
    if has_table(tx, "objects"):
        for statement in _STATEMENTS:
            tx.run(statement)
