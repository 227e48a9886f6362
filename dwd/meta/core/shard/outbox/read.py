"""Answers the queries of a shard's outbox, which stores bucket notification events until they are delivered."""

from hashlib import sha256
from typing import assert_never

from dwd.base.errors import Conflict
from dwd.base.notifications import OUTBOX_VERSION
from dwd.base.units import KIB
from dwd.meta.core.shard.outbox import commands, schema
from dwd.meta.core.shard.outbox.commands import PAGE_MAX, EventQueue, QueuedEvent, QueueHead, Subscription
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.tx import Reader

HEAD_BYTES_MAX = 128 * KIB


def answer(reader: Reader, query: commands.OutboxQuery) -> object:
    """Runs an outbox query. Raises Conflict if the shard was downgraded to a version without the outbox."""
    if not schema.is_supported(reader):
        raise Conflict("meta.version_needed", f"the outbox needs version {OUTBOX_VERSION} of its shard")
    match query:
        case commands.ListSubscriptions():
            return _list_subscriptions(reader, query)
        case commands.ListQueues():
            return _list_queues(reader, query)
        case commands.PeekQueue():
            return _peek_queue(reader, query)
        case _:
            assert_never(query)


def _list_subscriptions(reader: Reader, query: commands.ListSubscriptions) -> commands.SubscriptionsPage:
    rows = reader.rows(
        "SELECT bucket, owner, rules, since_index, since_stamp FROM subscriptions"
        " WHERE bucket > ? AND length(rules) > 0 ORDER BY bucket LIMIT ?",
        (query.after, PAGE_MAX),
    )
    subscriptions = (
        Subscription(bucket=bucket, owner=owner, digest=sha256(rules).digest(), since_index=index, since_stamp=stamp)
        for bucket, owner, rules, index, stamp in rows
    )
    return commands.SubscriptionsPage(subscriptions=tuple(subscriptions))


def _list_queues(reader: Reader, query: commands.ListQueues) -> commands.QueuesPage:
    rows = reader.rows(
        "SELECT bucket, webhook, events, bytes FROM outbox_queues"
        " WHERE (bucket, webhook) > (?, ?) ORDER BY bucket, webhook LIMIT ?",
        (query.after_bucket, query.after_webhook, PAGE_MAX),
    )
    queues = (EventQueue(bucket=row[0], webhook=row[1], events=row[2], size_bytes=row[3]) for row in rows)
    return commands.QueuesPage(queues=tuple(queues))


def _peek_queue(reader: Reader, query: commands.PeekQueue) -> QueueHead:
    limit, size, events = max(1, min(query.limit, PAGE_MAX)), 0, list[QueuedEvent]()
    statement = (
        "SELECT position, key, stamp, details FROM outbox WHERE bucket = ? AND webhook = ?"
        f" AND {bounds.own_rows_sql(reader)} ORDER BY position, key LIMIT ?"
    )
    for position, key, stamp, details in list(reader.rows(statement, (query.bucket, query.webhook, limit + 1))):
        if len(events) == limit or size >= HEAD_BYTES_MAX:
            return QueueHead(events=tuple(events), more=True)
        events.append(QueuedEvent(position=position, key=key.decode(), stamp=stamp, details=details))
        size += len(key) + len(details)
    return QueueHead(events=tuple(events), more=False)
