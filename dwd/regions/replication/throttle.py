"""Enforces the configured bandwidth limit for replication to each region.

Nodes do not coordinate, and each takes a share of the limit. A node that leads a third of the shards with a backlog
gets a third of the limit.

Hazard: the shares are computed from cached backlogs (`dwd.regions.replication.lag_watch`). Until that cache is
refreshed, the nodes together may exceed the limit.
"""

import asyncio
from collections import defaultdict
from contextlib import nullcontext

from dwd.base.clock import Clock
from dwd.base.ids import RegionId
from dwd.base.limits import INLINE_BYTES_MAX
from dwd.meta.client import MetaClient
from dwd.regions.replication.lag_watch import LagWatch
from dwd.regions.replication.schedule import BANDWIDTH, parse_schedule, rate_at
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.pacing import TokenBucket

LOOK_SECONDS = 0.25
"""How often waiters check whether the limit has changed."""

_WAITED = counter(
    "dwd.geo.throttled", "Time that replication waited for the bandwidth limit", "s", needed_by=Audience.PLANNERS
)


class Throttle:
    """One node's rate limiter for replication.

    It has no queue limit or timeout. Callers reserve memory first, which bounds the number of waiting requests. The
    lowest configurable rate bounds how long they wait.
    """

    def __init__(self, *, meta: MetaClient, lag: LagWatch, clock: Clock) -> None:
        self._meta, self._lag, self._clock = meta, lag, clock
        self._tokens: dict[RegionId, TokenBucket] = {}
        self._locks: defaultdict[RegionId, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._bulk_locks: defaultdict[RegionId, asyncio.Lock] = defaultdict(asyncio.Lock)

    def limit(self, region: RegionId) -> int:
        """Returns the current limit for all nodes together in bytes per second, or 0 if there is none."""
        return rate_at(
            parse_schedule(BANDWIDTH.effective_value(self._meta.view.topology(), region=region)), self._clock.unix_ms()
        )

    def share(self, region: RegionId) -> float:
        """Returns this node's fraction of the limit, in proportion to the shards with a backlog that it leads.

        A node that leads no shard with a known backlog is treated as the leader of one additional such shard.
        """
        sending = [
            group
            for group, backlogs in self._lag.by_shard().items()
            if any(backlog.region == region and backlog.operations > backlog.parked for backlog in backlogs)
        ]
        led = sum(map(self._meta.leads, sending))
        return led / len(sending) if led else 1 / (len(sending) + 1)

    async def admit(self, region: RegionId, size: int) -> None:
        """Waits until `size` bytes may be sent. A small request waits behind at most one large request."""
        if not size or not self.limit(region):
            return
        async with self._bulk_locks[region] if size > INLINE_BYTES_MAX else nullcontext(), self._locks[region]:
            while rate := self.limit(region) * self.share(region):
                tokens = self._tokens.setdefault(region, TokenBucket(self._clock, rate=rate, burst=rate))
                tokens.set_rate(rate=rate, burst=rate)
                pause = min(tokens.take(size), LOOK_SECONDS)
                if not pause:
                    return
                await asyncio.sleep(pause)
                _WAITED.add(pause)
