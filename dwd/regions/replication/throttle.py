"""Keeps the bytes that this region sends to another within the limit that the control group names.

Nodes do not talk about it. Each takes the share of the limit that it leads of the shards with something to send.

Hazard: they learn of each other's backlogs a scan late (`dwd.regions.replication.lag_watch`), and may exceed the limit
for so long.
"""

from __future__ import annotations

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
"""How soon those who wait notice another limit."""

_WAITED = counter(
    "dwd.geo.throttled", "Time that replication waited for the bandwidth limit", "s", needed_by=Audience.PLANNERS
)


class Throttle:
    """Each node has one. The replicators' memory budget bounds its waiters, and the minimum rate bounds their wait."""

    def __init__(self, *, meta: MetaClient, lag: LagWatch, clock: Clock) -> None:
        self._meta, self._lag, self._clock = meta, lag, clock
        self._tokens: dict[RegionId, TokenBucket] = {}
        self._lines: defaultdict[RegionId, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._bulk_lines: defaultdict[RegionId, asyncio.Lock] = defaultdict(asyncio.Lock)

    def limit(self, region: RegionId) -> int:
        """Returns the bytes a second that all nodes together may send there now; 0 where there is no limit."""
        return rate_at(parse_schedule(BANDWIDTH.of(self._meta.view.topology(), region=region)), self._clock.unix_ms())

    def share(self, region: RegionId) -> float:
        """Returns this node's part of the limit. One that is not known to send counts as one more shard."""
        sending = [
            group
            for group, backlogs in self._lag.by_shard().items()
            if any(one.region == region and one.operations > one.parked for one in backlogs)
        ]
        led = sum(map(self._meta.leads, sending))
        return led / len(sending) if led else 1 / (len(sending) + 1)

    async def admit(self, region: RegionId, size: int) -> None:
        """Returns when so many bytes may be sent. Small requests overtake all large ones but the first."""
        if not size or not self.limit(region):
            return
        async with self._bulk_lines[region] if size > INLINE_BYTES_MAX else nullcontext(), self._lines[region]:
            while rate := self.limit(region) * self.share(region):
                tokens = self._tokens.setdefault(region, TokenBucket(self._clock, rate=rate, burst=rate))
                tokens.set_rate(rate=rate, burst=rate)
                pause = min(tokens.take(size), LOOK_SECONDS)
                if not pause:
                    return
                await asyncio.sleep(pause)
                _WAITED.add(pause)
