"""Reads the outboxes of the metadata shards that this node leads.

An outbox holds a shard's undelivered bucket notifications, in one queue for each bucket and webhook.
"""

from collections.abc import Mapping, Sequence

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.outbox.commands import PAGE_MAX, EventQueue, ListQueues, ListSubscriptions, Subscription
from dwd.runtime.observability.metrics import Audience, counter

TOLD = counter("dwd.notifying.told", "Events delivered to webhooks", "{event}", needed_by=Audience.OWNERS)
DROPPED = counter("dwd.notifying.dropped", "Events dropped from an outbox", "{event}", needed_by=Audience.OWNERS)
_log = structlog.get_logger("dwd.notifying")


class Outboxes:
    """Reads each shard's event queues, and caches them until the shard changes.

    Without the cache, the periodic reads would keep the Raft group of an idle shard from hibernating.
    """

    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._queue_cache: dict[GroupId, tuple[LogIndex, Sequence[EventQueue]]] = {}

    async def read_all_queues(self) -> Mapping[GroupId, Sequence[EventQueue]]:
        """Returns the queues of each locally led shard.

        A shard that does not respond keeps its cached value, and the others are still read.
        """
        meta = self._meta
        led = [group for group in meta.shards() if meta.leads(group)]
        self._queue_cache = {group: self._queue_cache.get(group, (LogIndex(0), ())) for group in led}
        for group in led:
            if self._queue_cache[group][0] != (position := meta.position(group)):
                try:
                    self._queue_cache[group] = (position, await self.read_shard_queues(group))
                except DwError as error:
                    _log.info("cannot read outbox", group=group, error=error.message)
        return {group: queues for group, (_, queues) in self._queue_cache.items()}

    async def read_shard_queues(self, group: GroupId) -> list[EventQueue]:
        """Reads the queues of one shard, without the cache."""
        queues, query = list[EventQueue](), ListQueues()
        while True:
            page = await self._meta.read_group(group, query, deadline=self._clock.monotonic() + CALL_SECONDS)
            queues += page.queues
            if len(page.queues) < PAGE_MAX:
                return queues
            query = ListQueues(after_bucket=queues[-1].bucket, after_webhook=queues[-1].webhook)


async def read_subscriptions(meta: MetaClient, group: GroupId, *, deadline: float) -> dict[str, Subscription]:
    """Returns, by bucket, the shard's record of which notification rules it applies to that bucket."""
    by_bucket: dict[str, Subscription] = {}
    while True:
        page = await meta.read_group(group, ListSubscriptions(after=next(reversed(by_bucket), "")), deadline=deadline)
        by_bucket |= {subscription.bucket: subscription for subscription in page.subscriptions}
        if len(page.subscriptions) < PAGE_MAX:
            return by_bucket
