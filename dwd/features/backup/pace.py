"""Limits the bandwidth of a backup or a restore, and slows a backup down where that makes clients faster.

A backup competes with clients for disks and for the node's processor. Each device throttles the backup's reads itself
(`dwd.blocks.devices.pacing`). This module covers the processor and the metadata, with an `AdaptivePacer` that watches
the latency of this node's S3 requests.
"""

import asyncio

from dwd.base.estimates import Speed, Work
from dwd.base.units import KIB, MIB
from dwd.blocks.devices.fragments import Purpose
from dwd.features.backup.context import DrContext
from dwd.runtime.observability.metrics import Histogram, instruments
from dwd.runtime.pacing import LOOK_SECONDS, SAMPLES_MAX, AdaptivePacer, TokenBucket

BACKUP_SPEED = Speed(objects_per_second=5_000, bytes_per_second=100 * MIB)
"""The nominal speed of one node. The pacer's unit is one second of work at this speed."""
SHARE_MIN, SHARE_MAX = 0.05, 1_000.0
"""The bounds of the rate, as multiples of BACKUP_SPEED. The upper one is never reached."""
BURST_SECONDS = 0.1
ACCEPTABLE_SECONDS = 0.05
"""The client latency that never slows a backup down."""
LAG_SECONDS = 0.1
"""The event loop lag that never slows a backup down."""
REPORT_SECONDS = 1.5
"""How long a gateway process may take to report a request's latency."""
LIMIT_LOOK_SECONDS = 1.0
"""How soon waiting work notices a new bandwidth limit."""
BATCH_BYTES_MIN, BATCH_BYTES_MAX, GENTLE_BATCH_BYTES = 64 * KIB, 64 * MIB, 4 * MIB
_LATENCY_METRIC = "dwd.gateway.work.duration"
_SIGNAL_BY_OPERATION = {
    "HeadObject": "head",
    "GetObject": "get",
    "PutObject": "put",
    "UploadPart": "put",
    "DeleteObject": "delete",
    "ListObjects": "list",
    "ListObjectsV2": "list",
}


class Pace:
    """Throttles a backup or a restore on one node.

    Without `gives_way`, only `bytes_per_second` limits it, and 0 means no limit.
    """

    def __init__(self, dr: DrContext, *, bytes_per_second: int, gives_way: bool) -> None:
        self.gentle = False
        """Whether clients notice the backup, so that work should be done serially and in small pieces."""
        self.gives_way = gives_way
        self.purpose = Purpose.REPAIR if gives_way else Purpose.CLIENT
        """The priority of the backup's reads on the devices."""
        self.bytes_per_second = 0
        self._clock = dr.clock
        self._tokens: TokenBucket | None = None
        self._pacer = AdaptivePacer(dr.clock, minimum=SHARE_MIN, ceiling=SHARE_MAX, burst=BURST_SECONDS)
        self._clients = _ClientLatency(dr, self._pacer) if gives_way else None
        self.set_bandwidth(bytes_per_second)

    @property
    def batch_bytes(self) -> int:
        """How much data to copy in one step. With a bandwidth limit, a step takes about a second."""
        most = GENTLE_BATCH_BYTES if self.gentle else BATCH_BYTES_MAX
        return max(BATCH_BYTES_MIN, min(self.bytes_per_second or most, most))

    def set_bandwidth(self, bytes_per_second: int) -> None:
        """Changes the limit. Bytes that were already sent still count against the new one."""
        self.bytes_per_second = rate = bytes_per_second
        if not rate:
            self._tokens = None
        elif self._tokens is None:
            self._tokens = TokenBucket(self._clock, rate=rate, burst=rate)
        else:
            self._tokens.set_rate(rate=rate, burst=rate)

    async def throttle(self, size: int) -> None:
        """Accounts for `size` bytes of work, and waits until more may begin."""
        await self.admit(Work(bytes=size))

    async def admit(self, work: Work) -> None:
        """Accounts for some work, and waits until more may begin."""
        pause, seconds = 0.0, BACKUP_SPEED.estimate_seconds(work)
        while True:
            due = self._clock.monotonic() + pause
            await asyncio.sleep(pause)
            if self._clients is None:
                break
            self._clients.record(lag_seconds=max(0.0, self._clock.monotonic() - due))
            pause, self.gentle = self._pacer.take(seconds), self._pacer.is_giving_way
            if not pause:
                break
        while self._tokens is not None and (pause := self._tokens.take(work.bytes)):  # noqa: ASYNC110 - waits for time
            await asyncio.sleep(min(pause, LIMIT_LOOK_SECONDS))


class _ClientLatency:
    """Feeds a pacer with the latencies of this node's S3 requests, which it takes from their histogram.

    Clients of other nodes wait for this node's event loop when their writes reach its shards. Its lag is therefore a
    signal too, while those shards apply commands.
    """

    def __init__(self, dr: DrContext, pacer: AdaptivePacer) -> None:
        self._dr = dr
        self._signals = {
            name: pacer.add_signal(acceptable_seconds=ACCEPTABLE_SECONDS, delay_seconds=REPORT_SECONDS)
            for name in set(_SIGNAL_BY_OPERATION.values())
        }
        self._lag = pacer.add_signal(acceptable_seconds=LAG_SECONDS)
        self._histogram = _find_latency_histogram()
        self._seen = self._histogram.values() if self._histogram else {}
        self._applied, self._looked_at = self._count_commands(), dr.clock.monotonic()

    def record(self, *, lag_seconds: float) -> None:
        """Records the requests that have ended since the last call. It does nothing within LOOK_SECONDS of that."""
        now = self._dr.clock.monotonic()
        if now - self._looked_at < LOOK_SECONDS:
            return
        self._looked_at, applied = now, self._count_commands()
        if applied != self._applied:
            self._applied = applied
            self._lag.record(lag_seconds)
        self._histogram = self._histogram or _find_latency_histogram()
        if self._histogram is not None:
            self._record_requests(self._histogram)

    def _record_requests(self, histogram: Histogram) -> None:
        before, self._seen = self._seen, histogram.snapshot_values(self._seen)
        bounds = (*histogram.bounds, histogram.bounds[-1])
        for labels, distribution in self._seen.items():
            name, old = _SIGNAL_BY_OPERATION.get(str(dict(labels).get("operation"))), before.get(labels)
            if name is None or distribution is old:
                continue
            counts = [count - (old.counts[index] if old else 0) for index, count in enumerate(distribution.counts)]
            share = min(1.0, SAMPLES_MAX / max(1, sum(counts)))
            for seconds, count in zip(bounds, counts, strict=True):
                for _ in range(round(share * count)):
                    self._signals[name].record(seconds)

    def _count_commands(self) -> int:
        meta = self._dr.meta
        return sum(map(meta.position, meta.shards()))


def _find_latency_histogram() -> Histogram | None:
    """Returns the histogram, which exists only once this node has an S3 gateway."""
    return next((m for m in instruments() if isinstance(m, Histogram) and m.name == _LATENCY_METRIC), None)
