"""Reports, by bucket, whatever the trash loses before its time, with a counter and an event.

A loss for lack of room also sets the gauge of an alert. Thinning does not, because any status file causes it.
"""

import math
from collections.abc import Iterable
from contextlib import suppress

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.limits import CALL_SECONDS
from dwd.base.units import DAY_MS, HOUR_SECONDS
from dwd.features.trash import signals
from dwd.features.trash.core.reach import Reach
from dwd.meta.client import MetaClient
from dwd.meta.core.control.events.commands import RecordEvent, Severity
from dwd.meta.core.control.events.table import BUCKET_WINDOW_EVENTS
from dwd.meta.core.shard.trash.state import Loss
from dwd.meta.events import record
from dwd.meta.store.meter import LossCount
from dwd.meta.trash.client import BUCKETS_AT_ONCE
from dwd.meta.trash.settings import trash_seconds
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.observability.metrics import Reading

FOLLOWED_MAX, ALERTS_MAX = 1_000, 50
SHORTAGE_SECONDS = 60.0
"""How long after a shortage of metadata space the shards may still report what it has cost."""
_REASONS = {
    Loss.EVICTED: "a disk is short of space",
    Loss.SKIPPED: "a metadata disk is full",
    Loss.THINNED: "keys are rewritten often",
}


class LossReporter:
    def __init__(self, meta: MetaClient, clock: Clock) -> None:
        self._meta, self._clock = meta, clock
        self._reaches = {loss: dict[str, Reach]() for loss in Loss}
        """The buckets with each kind of loss, the latest last."""
        self._short_at = -math.inf
        self.unrecorded: dict[tuple[str, Loss], None] = {}
        """The events that are still to be recorded, in order. The history would not keep more of them."""

    def read_lost(self) -> Reading:
        """Returns the share of its reach that each bucket has recently lost for lack of room."""
        now, shares = self._clock.monotonic(), dict[str, float]()
        for loss in (Loss.EVICTED, Loss.SKIPPED):
            for bucket, reach in list(self._reaches[loss].items())[-ALERTS_MAX:]:
                shares[bucket] = max(reach.get_lost(now), shares.get(bucket, 0.0))
        return [(share, {"bucket": bucket}) for bucket, share in shares.items()]

    def report_from_shards(self, counts: Iterable[LossCount]) -> None:
        """Reports what the shards that this node leads have counted. Every replica counts the same."""
        meta, now = self._meta, self._clock.monotonic()
        if meta.disk_shortages.by_node():
            self._short_at = now
        was_short = now < self._short_at + SHORTAGE_SECONDS
        for group, bucket, loss, count in counts:
            # A shard also skips the versions of a bucket whose trash is off, and cannot tell the two apart.
            is_intended = loss is Loss.SKIPPED and not (was_short and trash_seconds(meta.view.topology(), bucket))
            if meta.leads(group) and not is_intended:
                self.report(bucket, loss, count)

    def report(self, bucket: str, loss: Loss, entries: int, age_seconds: float = 0.0) -> None:
        """Reports entries, of which the oldest was removed `age_seconds` ago."""
        reaches, now = self._reaches[loss], self._clock.monotonic()
        if loss is Loss.THINNED:
            signals.THINNED.add(entries, bucket=bucket)
        else:
            signals.EVICTED.add(entries, bucket=bucket)
        period_seconds = trash_seconds(self._meta.view.topology(), bucket)
        reach = reaches[bucket] = reaches.pop(bucket, Reach(now))
        reach.record_drop(age_seconds / period_seconds if age_seconds < period_seconds else 1.0, now)
        if len(reaches) > FOLLOWED_MAX:
            del reaches[next(iter(reaches))]
        if now >= reach.report_at and len(self.unrecorded) < BUCKET_WINDOW_EVENTS:
            self.unrecorded[bucket, loss], reach.report_at = None, now + HOUR_SECONDS

    async def record_events(self) -> None:
        """Stops at the first failure, so that the control group cannot hold up eviction. The next call continues."""
        with suppress(DwError):
            await for_each_concurrent(list(self.unrecorded), self._record_event, at_once=BUCKETS_AT_ONCE)

    async def _record_event(self, unrecorded: tuple[str, Loss]) -> None:
        """Adds the loss to the cluster's history, once a day for each bucket and kind."""
        bucket, loss = unrecorded
        what = "did not keep deleted objects" if loss is Loss.SKIPPED else "dropped entries early"
        event = RecordEvent(
            kind=f"bucket.{loss}",
            text=f"the trash of bucket {bucket} {what}, because {_REASONS[loss]}",
            about=(subjects.bucket(bucket),),
            severity=Severity.INFO if loss is Loss.THINNED else Severity.WARNING,
            key=f"{loss}.{self._clock.unix_ms() // DAY_MS}.{bucket}",
        )
        await record(self._meta, event, deadline=self._clock.monotonic() + CALL_SECONDS)
        del self.unrecorded[unrecorded]
