"""Commands and queries of a shard's outbox, which stores bucket notification events until they are delivered.

A *queue* holds the events of one bucket for one webhook.
"""

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, Stamp
from dwd.meta.core.query import ShardQuery

PAGE_MAX = 1_000
"""The most events that one command removes, and the most rows in one response."""


@frozen
class SetSubscription:
    """Stores a bucket's notification rules in the shard.

    `revision` is the log index of the control Raft group at which the bucket had these rules. The command never
    replaces rules of a newer revision.
    """

    bucket: str
    revision: int
    owner: str
    rules: bytes


@frozen
class RemoveEvents:
    """Removes at most `limit` of a queue's oldest events, up to and including the one at (position, key).

    Receipt.count is the number of events removed.
    """

    bucket: str
    webhook: str
    position: int
    key: str = ""
    limit: int = PAGE_MAX


@frozen
class Subscription:
    """Describes a bucket that has notification rules.

    The shard has recorded the bucket's events since the log index `since_index`. `digest` is the SHA-256 of the rules.
    """

    bucket: str
    owner: str
    digest: bytes
    since_index: LogIndex
    since_stamp: Stamp


@frozen
class SubscriptionsPage:
    """A page of subscriptions, sorted by bucket. If it has PAGE_MAX entries, there may be more."""

    subscriptions: tuple[Subscription, ...]


@frozen
class ListSubscriptions(ShardQuery[SubscriptionsPage]):
    """Asks for the buckets whose events the shard records."""

    after: str = ""


@frozen
class EventQueue:
    """The size of the queue of one bucket's events for one webhook.

    After a shard split, the size includes the events that went to the other shard, until this shard has removed them.
    """

    bucket: str
    webhook: str
    events: int
    size_bytes: int


@frozen
class QueuesPage:
    """A page of queues, sorted by bucket and webhook. If it has PAGE_MAX entries, there may be more."""

    queues: tuple[EventQueue, ...]


@frozen
class ListQueues(ShardQuery[QueuesPage]):
    """Asks for the queues that have events."""

    after_bucket: str = ""
    after_webhook: str = ""


@frozen
class QueuedEvent:
    """An event that awaits delivery. `dwd.meta.core.shard.outbox.rows` decodes its `details`."""

    position: int
    key: str
    stamp: Stamp
    details: str


@frozen
class QueueHead:
    """The first events of a queue, oldest first."""

    events: tuple[QueuedEvent, ...]
    more: bool


@frozen
class PeekQueue(ShardQuery[QueueHead]):
    """Asks for the oldest events of a queue."""

    bucket: str
    webhook: str
    limit: int


OutboxCommand = SetSubscription | RemoveEvents
OutboxQuery = ListSubscriptions | ListQueues | PeekQueue
