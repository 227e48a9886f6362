"""Defines the tables in which a shard stores undelivered bucket notifications, and the migration that creates them."""

from dwd.base.migrations import Scope
from dwd.base.notifications import OUTBOX_VERSION
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.tx import Reader, has_version

TABLES = ("subscriptions", "outbox", "outbox_queues", "outbox_drafts")

_SUBSCRIPTIONS = """
CREATE TABLE subscriptions (
    bucket TEXT PRIMARY KEY,
    revision INTEGER NOT NULL,         -- a log index of control at which the bucket had these rules
    since_index INTEGER NOT NULL,      -- earlier changes of the bucket are only in the change feed
    since_stamp INTEGER NOT NULL,
    owner TEXT NOT NULL,
    rules BLOB NOT NULL,               -- empty once they have ended; the revision still refuses late commands
    cursors TEXT NOT NULL              -- JSON: the cursors of their webhooks in the change feed, for a rollback
) STRICT, WITHOUT ROWID
"""
_OUTBOX = """
CREATE TABLE outbox (
    bucket TEXT NOT NULL,
    webhook TEXT NOT NULL,
    position INTEGER NOT NULL,         -- the log index, and below it the event's number within its entry
    key BLOB NOT NULL,                 -- after a merge, two keys may have one position
    stamp INTEGER NOT NULL,
    details TEXT NOT NULL,             -- JSON: dwd.meta.core.shard.outbox.rows.Details
    PRIMARY KEY (bucket, webhook, position, key)
) STRICT, WITHOUT ROWID
"""
_QUEUES = """
CREATE TABLE outbox_queues (           -- the sums of outbox; an empty queue has no row
    bucket TEXT NOT NULL,
    webhook TEXT NOT NULL,
    cursor TEXT NOT NULL,              -- the name of the webhook's cursor in the change feed, for a rollback
    events INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    PRIMARY KEY (bucket, webhook)
) STRICT, WITHOUT ROWID
"""
_DRAFTS = """
CREATE TABLE outbox_drafts (           -- events of strong buckets that wait for a verdict
    bucket TEXT NOT NULL,
    key BLOB NOT NULL,
    replicated INTEGER NOT NULL,       -- 0: a draft of this region; 1: a write that replication has brought
    dot INTEGER NOT NULL,
    change TEXT NOT NULL,              -- JSON
    PRIMARY KEY (bucket, key, replicated, dot)
) STRICT, WITHOUT ROWID
"""
_CURSORS_OF_QUEUES = """
INSERT OR IGNORE INTO cursors
SELECT '', cursor, CAST(((min(position) >> 16) - 1) || ' ' || (min(stamp) - 1) AS BLOB)
FROM outbox JOIN outbox_queues USING (bucket, webhook) GROUP BY cursor
"""
# The table `position` is of no use here: it is written once a batch, and replicas cut their batches differently.
_CURSORS_AT_THE_END = """
WITH ends (log_index, stamp) AS (
    SELECT since_index, since_stamp FROM subscriptions
    UNION ALL SELECT value, 0 FROM counters WHERE name = 'feed_start'
    UNION ALL SELECT * FROM (SELECT changed, modified FROM objects ORDER BY changed DESC, modified DESC LIMIT 1)
    UNION ALL SELECT * FROM (SELECT changed, stamp FROM versions ORDER BY changed DESC, stamp DESC LIMIT 1)
    UNION ALL SELECT * FROM (SELECT changed, stamp FROM tombstones ORDER BY changed DESC, stamp DESC LIMIT 1)
)
INSERT OR IGNORE INTO cursors
SELECT '', names.value, (SELECT CAST(max(log_index) || ' ' || max(stamp) AS BLOB) FROM ends)
FROM subscriptions, json_each(subscriptions.cursors) AS names
"""

MIGRATION = Migration(
    number=2,
    name="outbox-of-notifications",
    version=OUTBOX_VERSION,
    scopes=(Scope.SHARD,),
    forward=(_SUBSCRIPTIONS, _OUTBOX, _QUEUES, _DRAFTS),
    holds="NOT EXISTS (SELECT 1 FROM outbox)",
    backward=(_CURSORS_OF_QUEUES, _CURSORS_AT_THE_END, *(f"DROP TABLE {table}" for table in TABLES)),
)


def is_supported(reader: Reader) -> bool:
    """Returns whether the shard's current schema version has the outbox tables."""
    return has_version(reader, OUTBOX_VERSION)
