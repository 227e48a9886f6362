"""Caches the backlogs of replication to other regions, for metrics and for callers that cannot wait for a query.

Every node has its own cache. A metadata shard is reread only when its local replica has applied new Raft entries, or
the cluster-wide state has changed.

Hazard: a replica that is cut off from its leader applies no entries, so its shard looks unchanged. Shards that other
nodes lead are therefore also reread every DOUBT_SECONDS. The lag limit of automatic failover cannot rest on such a
guess, so while it is set, the node that reports to the other regions rereads every shard in every scan.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.rows import Backlog
from dwd.regions.replication.lag import Lag, lag_of, read_shard_backlogs, sum_backlogs
from dwd.runtime.observability.metrics import Audience, Gauge, Reading, gauge
from dwd.runtime.worker import Progress

LOOK_SECONDS = 1.0
REST_FACTOR = 10
"""The pause after a scan, as a multiple of the scan's duration.

Counting a long backlog is slow, so slow scans are repeated less often.
"""
REST_SECONDS_MAX = 30.0
DOUBT_SECONDS = 30.0
SCAN_SECONDS = 20.0

_GAUGES: dict[Gauge, Callable[[Lag], float]] = {
    gauge(
        "dwd.geo.lag.age",
        "Age of the oldest change not yet replicated to a region",
        "s",
        labels=("region",),
        needed_by=Audience.ON_CALL,
    ): lambda lag: lag.seconds,
    gauge(
        "dwd.geo.lag.operations",
        "Changes not yet replicated to a region",
        "{change}",
        labels=("region",),
        needed_by=Audience.ON_CALL,
    ): lambda lag: lag.operations,
    gauge(
        "dwd.geo.lag.size",
        "Object bytes not yet replicated to a region",
        "By",
        labels=("region",),
        needed_by=Audience.ON_CALL,
    ): lambda lag: lag.bytes,
    gauge(
        "dwd.geo.lag.dead_letters",
        "Changes that a region has rejected",
        "{change}",
        labels=("region",),
        needed_by=Audience.ON_CALL,
    ): lambda lag: lag.parked,
}
_STALENESS = gauge(
    "dwd.geo.lag.staleness", "Time since this node last measured the lag", "s", needed_by=Audience.ON_CALL
)


@frozen
class _Scan:
    position: LogIndex
    control: int
    began: float
    backlogs: tuple[Backlog, ...]
    is_exact: bool


class LagWatch:
    """A `Worker` that caches the replication backlogs in `backlogs`. `age_seconds` is the age of that cache."""

    name = "geo.lag"

    def __init__(self, *, meta: MetaClient, clock: Clock) -> None:
        self._meta = meta
        self._clock = clock
        self._scans: dict[GroupId, _Scan] = {}
        self._control = 0
        self._measured_at = float("-inf")
        self._by_bucket: dict[str, list[Backlog]] = {}
        self._by_region: dict[str, Lag] = {}
        self.backlogs: tuple[Backlog, ...] = ()
        self.idle_seconds = LOOK_SECONDS

    @property
    def age_seconds(self) -> float:
        """Returns the age of the backlog figures, which is infinite before the first scan."""
        return self._clock.monotonic() - self._measured_at

    @property
    def oldest_scan_seconds(self) -> float:
        """Returns the time since every shard was last read, including those that have looked unchanged."""
        return self._clock.monotonic() - min((scan.began for scan in self._scans.values()), default=self._measured_at)

    def of_bucket(self, bucket: str) -> tuple[Backlog, ...]:
        """Returns the cached backlogs of one bucket. It is cheap enough to call for every request."""
        return tuple(self._by_bucket.get(bucket, ()))

    def by_shard(self) -> dict[GroupId, tuple[Backlog, ...]]:
        """Returns the cached backlogs of each shard."""
        return {group: scan.backlogs for group, scan in self._scans.items()}

    def invalidate(self) -> None:
        """Invalidates the cached scans, so that every shard is reread."""
        self._control += 1

    @contextmanager
    def export_gauges(self) -> Iterator[None]:
        """Exports the gauges while the context is open. Each node reports the whole region, so aggregate with max."""
        with ExitStack() as stack:
            for instrument, pick in _GAUGES.items():
                stack.callback(instrument.watch(partial(self._build_reading, pick)))
            stack.callback(_STALENESS.watch(lambda: self.age_seconds if self._by_region else ()))
            yield

    async def work(self) -> Progress:
        """Refreshes the cached backlogs of every shard, bucket and region."""
        federation = self._meta.view.federation()
        if federation is None:
            return Progress.IDLE
        began, now_unix_ms = self._clock.monotonic(), self._clock.unix_ms()
        limit = federation.charter.auto_failover_lag_seconds_max
        if limit and self._meta.leads(CONTROL_GROUP):
            self.invalidate()
        guesses = self._meta.backlogs.guesses
        self._scans = {group: await self._scan(group) for group in self._meta.shards()}
        self.backlogs = sum_backlogs(backlog for scan in self._scans.values() for backlog in scan.backlogs)
        self._by_bucket = {}
        for backlog in self.backlogs:
            self._by_bucket.setdefault(backlog.bucket, []).append(backlog)
        self._by_region = {
            region.name: lag_of([backlog for backlog in self.backlogs if backlog.region == region.number], now_unix_ms)
            for region in federation.peers()
        }
        self._measured_at = began
        seconds = self._clock.monotonic() - began
        rest = min(seconds * REST_FACTOR, REST_SECONDS_MAX)
        if limit:  # an older scan would hold a failover back
            rest = min(rest, max(seconds, limit / 10))
        awaits_first_count = self._meta.backlogs.guesses != guesses
        self.idle_seconds = LOOK_SECONDS if awaits_first_count else max(LOOK_SECONDS, rest)
        return Progress.IDLE

    async def _scan(self, group: GroupId) -> _Scan:
        position, control, now = self._meta.position(group), self._control, self._clock.monotonic()
        cached = self._scans.get(group)
        unchanged = cached is not None and position > 0 and (cached.position, cached.control) == (position, control)
        if cached and unchanged and cached.is_exact and (self._meta.leads(group) or now < cached.began + DOUBT_SECONDS):
            return cached
        backlogs = await read_shard_backlogs(self._meta, group, deadline=now + SCAN_SECONDS)
        is_exact = not any(backlog.is_estimate for backlog in backlogs)
        return _Scan(position=position, control=control, began=now, backlogs=tuple(backlogs), is_exact=is_exact)

    def _build_reading(self, pick: Callable[[Lag], float]) -> Reading:
        return [(pick(lag), {"region": name}) for name, lag in self._by_region.items()]
