"""Merges the notification outboxes of two shards into the child shard.

The left parent's database is `main`, and the right parent's is `other`.
"""

from dwd.meta.core.shard.outbox import schema
from dwd.meta.core.tx import At, Tx

TABLES = schema.TABLES

_SUBSCRIPTIONS = """
INSERT INTO main.subscriptions SELECT * FROM other.subscriptions WHERE TRUE ON CONFLICT DO UPDATE SET
    revision = max(revision, excluded.revision),
    since_index = max(since_index, excluded.since_index),
    since_stamp = max(since_stamp, excluded.since_stamp),
    owner = iif(revision > excluded.revision, owner, excluded.owner),
    rules = iif(revision > excluded.revision, rules, excluded.rules),
    cursors = iif(revision > excluded.revision, cursors, excluded.cursors)
"""
_QUEUES = """
INSERT INTO main.outbox_queues SELECT * FROM other.outbox_queues WHERE TRUE
ON CONFLICT DO UPDATE SET events = events + excluded.events, bytes = bytes + excluded.bytes
"""


def merge_tables(tx: Tx, cut: bytes, at: At) -> None:
    """Merges both parents' notification rules and queued events into the database `main`.

    `at` is the child's first log index and timestamp.
    """
    if not schema.is_supported(tx):
        return
    bucket = cut.partition(b"\0")[0].decode()
    in_both = all(
        tx.row(f"SELECT 1 FROM {side}.subscriptions WHERE bucket = ?", (bucket,)) for side in ("main", "other")
    )
    tx.run(_SUBSCRIPTIONS)
    if not in_both:  # one parent has its changes of the bucket only in the change feed
        statement = "UPDATE main.subscriptions SET since_index = ?, since_stamp = ? WHERE bucket = ?"
        tx.run(statement, (at.index, at.stamp, bucket))
    tx.run(_QUEUES)
    tx.run("INSERT INTO main.outbox SELECT * FROM other.outbox")
    tx.run("INSERT INTO main.outbox_drafts SELECT * FROM other.outbox_drafts")
