"""Limits a backup's bandwidth, and slows it down while clients are busy."""

from __future__ import annotations

import asyncio

from dwd.features.backup.context import DrContext
from dwd.runtime.observability.metrics import Counter, instruments
from dwd.runtime.pacing import Pacer, TokenBucket

LOOK_SECONDS = 0.25
BUSY_A_SECOND = 10
"""Clients count as busy at or above this total of requests and metadata writes per second."""
PACE = 3.0
_REQUESTS = frozenset({"dwd.gateway.requests", "dwd.rest.requests"})


class Pace:
    """Throttles a backup.

    With `gives_way`, the backup pauses three times as long as it worked while clients are busy. Client activity is the
    number of requests that this node answers, plus the Raft commands that its replicas of metadata shards apply.
    """

    def __init__(self, dr: DrContext, *, bytes_per_second: int, gives_way: bool) -> None:
        self.gentle = False
        """Whether clients are busy, so that work should be done serially and in small pieces."""
        self._dr, self._gives_way = dr, gives_way
        rate = bytes_per_second
        self._tokens = TokenBucket(dr.clock, rate=rate, burst=rate) if rate else None
        self._pacer = Pacer(PACE)
        self._counters = [
            metric for metric in instruments() if isinstance(metric, Counter) and metric.name in _REQUESTS
        ]
        self._rested_at = self._looked_at = dr.clock.monotonic()
        self._seen = self._count_activity()

    async def throttle(self, size: int) -> None:
        """Accounts for `size` bytes of work, and waits until more may begin."""
        now = self._dr.clock.monotonic()
        if self._gives_way and now - self._looked_at >= LOOK_SECONDS:
            seen = self._count_activity()
            self.gentle = seen - self._seen >= BUSY_A_SECOND * (now - self._looked_at)
            self._seen, self._looked_at = seen, now
        await asyncio.sleep(self._pacer.compute_pause(now - self._rested_at) if self.gentle else 0)
        while self._tokens is not None and (pause := self._tokens.take(size)):  # noqa: ASYNC110 - waits for time
            await asyncio.sleep(pause)
        self._rested_at = self._dr.clock.monotonic()

    def _count_activity(self) -> float:
        meta = self._dr.meta
        return sum(sum(counter.values().values()) for counter in self._counters) + sum(
            map(meta.position, meta.shards())
        )
