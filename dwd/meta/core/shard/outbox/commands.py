"""Commands and queries of the outbox. A *queue* holds the events of one bucket for one webhook."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.ids import LogIndex, Stamp
from dwd.meta.core.query import ShardQuery

PAGE_MAX = 1_000
"""No command removes more events, and no answer has more rows."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SetSubscription:
    """Gives the shard the notification rules of a bucket, unless it has those of a later `revision` of control."""

    bucket: str
    revision: int
    owner: str
    rules: bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class RemoveEvents:
    """Removes the oldest events of a queue, up to and including (position, key). Receipt.count says how many."""

    bucket: str
    webhook: str
    position: int
    key: str = ""
    limit: int = PAGE_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class Subscription:
    """The shard has recorded the bucket's events since that entry. `digest` is the SHA-256 of the rules."""

    bucket: str
    owner: str
    digest: bytes
    since_index: LogIndex
    since_stamp: Stamp


@dataclass(frozen=True, slots=True, kw_only=True)
class SubscriptionsPage:
    """Is sorted by bucket. More may follow a page of PAGE_MAX."""

    subscriptions: tuple[Subscription, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ListSubscriptions(ShardQuery[SubscriptionsPage]):
    """Asks for the buckets whose events the shard records."""

    after: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class EventQueue:
    """While a shard trims, the sums include the events of its sibling."""

    bucket: str
    webhook: str
    events: int
    size_bytes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class QueuesPage:
    """Is sorted by bucket and webhook. More may follow a page of PAGE_MAX."""

    queues: tuple[EventQueue, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class ListQueues(ShardQuery[QueuesPage]):
    """Asks for the queues that have events."""

    after_bucket: str = ""
    after_webhook: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class QueuedEvent:
    """`dwd.meta.core.shard.outbox.rows` decodes the `details`."""

    position: int
    key: str
    stamp: Stamp
    details: str


@dataclass(frozen=True, slots=True, kw_only=True)
class QueueHead:
    """Has the oldest event first."""

    events: tuple[QueuedEvent, ...]
    more: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class PeekQueue(ShardQuery[QueueHead]):
    """Asks for the oldest events of a queue."""

    bucket: str
    webhook: str
    limit: int


OutboxCommand = SetSubscription | RemoveEvents
OutboxQuery = ListSubscriptions | ListQueues | PeekQueue
