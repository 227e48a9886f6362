"""Tracks each device's latency and failures, to decide when to hedge a request and which devices to avoid.

To hedge is to send an extra request to another device when the first request is late.

Each device has a ring buffer of recent latencies and a moving average. A device is *slow* when it takes several times
as long as the others do. Reads then avoid it from the start, and one small probe per second detects its recovery.
Failures are handled separately, by the device's circuit breaker (`dwd.blocks.core.breaker`).

Invariant: if a hedged request finishes first, the time that the original read has taken so far is still recorded.
Otherwise a device that always loses this race would have no samples, and would never be detected as slow.
Source: hedging after a high percentile: Dean & Barroso 2013, "The Tail at Scale".
"""

import math
import statistics
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from dwd.base.balance import Load
from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.core.breaker import Breaker, BreakerState
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience

SAMPLES = 64
SAMPLES_MIN = SAMPLES // 8
"""The minimum number of samples for computing a percentile."""
LOOK_EVERY = 8
"""The number of new samples after which the percentile is recomputed."""
SMOOTHING = 0.3
"""The weight of a new sample in the moving average of read latency."""
WRITE_SLOW_FACTOR = 4.0
WRITE_SLOW_SECONDS_MIN = 0.25
WRITE_SLOW_SECONDS_MAX = 2.0
READ_HEDGE_SECONDS_MIN = 0.02
READ_HEDGE_SECONDS_MAX = 1.0
READ_HEDGE_OTHERS = 2.0
"""A cap on the hedge delay, as a multiple of the median of all devices' p95 read latencies."""
SLUGGISH_FACTOR = 4.0
"""The latency above which a device counts as slow, as a multiple of the median over all devices."""
SLUGGISH_SECONDS_MIN = 0.015
SLUGGISH_EXPIRY_SECONDS = 300.0
"""How long a device's read latency stays valid without a new sample.

Only reads trigger probes, so an idle node would otherwise report a device as slow forever. The period is shorter than
the delay of the DeviceSlow alert, so one slow read cannot fire that alert.
"""
MEDIAN_DEVICES_MIN = 3
"""The fewest devices for detecting an outlier. If fewer have a recent latency, medians use expired ones too."""
PROBE_SECONDS = 1.0
TYPICAL_SECONDS = 0.25
"""How long the medians over all devices are cached."""

_OPENED = metrics.counter(
    "dwd.blocks.breaker.opened",
    "Number of times a device's circuit breaker opened",
    "{time}",
    needed_by=Audience.ON_CALL,
)
_BREAKERS = metrics.gauge(
    "dwd.blocks.breaker.state",
    "State of a device's circuit breaker on this node: 0 closed, 1 half-open, 2 open",
    "1",
    labels=("device",),
    needed_by=Audience.ON_CALL,
)
_SLUGGISH = metrics.gauge(
    "dwd.blocks.device.sluggish",
    "1 if this node avoids reading from the device because it is slow",
    "1",
    labels=("device",),
    needed_by=Audience.ON_CALL,
)
_LEVEL = {BreakerState.CLOSED: 0, BreakerState.HALF_OPEN: 1, BreakerState.OPEN: 2}


@dataclass(slots=True)
class _Ring:
    """A ring buffer of recent latencies, with a periodically recomputed percentile."""

    share: float
    samples: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    percentile: float | None = None
    unseen: int = 0

    def add(self, seconds: float) -> None:
        self.samples.append(seconds)
        self.unseen += 1
        if self.unseen >= LOOK_EVERY and len(self.samples) >= SAMPLES_MIN:
            ordered = sorted(self.samples)
            self.percentile = ordered[min(len(ordered) - 1, int(self.share * len(ordered)))]
            self.unseen = 0


@dataclass(slots=True)
class _Record:
    reads: _Ring = field(default_factory=lambda: _Ring(0.95))
    writes: _Ring = field(default_factory=lambda: _Ring(0.99))
    breaker: Breaker = field(default_factory=Breaker)
    opened_unix_ms: int = 0
    inflight: int = 0
    seconds: float = 0.0
    """The smoothed read latency, or 0 if unknown."""
    expires_at: float = 0.0
    """The monotonic time from which `seconds` is too old to judge the device by."""
    probe_due: float = 0.0

    def get_recent_seconds(self, now: float) -> float:
        """Returns the smoothed read latency, or 0 if it is unknown or has expired."""
        return self.seconds if now < self.expires_at else 0.0


@frozen
class LatencyStatus:
    """The responsiveness of a device, as this node has measured it."""

    breaker: BreakerState
    sluggish: bool
    inflight: int
    read_seconds: float = 0.0


class Latencies:
    """The latency statistics and circuit breakers of all devices. Use it from a single event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._records: dict[DeviceId, _Record] = {}
        self._medians: tuple[float, float] = (0.0, 0.0)
        """The medians over all devices of the smoothed read latency and of the p95 read latency."""
        self._medians_at = float("-inf")

    def record_start(self, device: DeviceId) -> float:
        """Records the start of a request and returns its start time.

        The caller must end it with exactly one call to `record_response`, `record_failure`, `record_abandoned` or
        `record_hedge_loss`.
        """
        record, now = self._get_record(device), self._clock.monotonic()
        record.inflight += 1
        record.breaker.record_start(now)
        return now

    def record_response(self, device: DeviceId, began: float, *, write: bool, at: float | None = None) -> None:
        """Records a response that arrived at the monotonic time `at`, which defaults to now."""
        record = self._get_record(device)
        record.inflight -= 1
        record.breaker.record_success()
        latency = (self._clock.monotonic() if at is None else at) - began
        if write:
            record.writes.add(latency)
        else:
            self._record_read_latency(record, latency)

    def record_failure(self, device: DeviceId) -> None:
        record = self._get_record(device)
        record.inflight -= 1
        if record.breaker.record_failure(self._clock.monotonic()):
            record.opened_unix_ms = self._clock.unix_ms()
            _OPENED.add(1)

    def record_abandoned(self, device: DeviceId) -> None:
        """Ends a request that the caller abandoned, without recording a latency."""
        record = self._get_record(device)
        record.inflight -= 1
        record.breaker.record_abandoned(self._clock.monotonic())

    def record_hedge_loss(self, device: DeviceId, began: float) -> None:
        """Ends a read that was overtaken by its hedged request. The elapsed time is a lower bound on its latency."""
        record, now = self._get_record(device), self._clock.monotonic()
        record.inflight -= 1
        record.breaker.record_abandoned(now)
        if now - began > max(record.get_recent_seconds(now), READ_HEDGE_SECONDS_MIN):
            self._record_read_latency(record, now - began)

    def is_usable(self, device: DeviceId, *, came_back_ms: int = 0) -> bool:
        """Returns False while the device's circuit breaker is open.

        The breaker resets if `came_back_ms` (Unix ms) shows that the device came back after the breaker opened.
        """
        record = self._records.get(device)
        if record is None or record.breaker.state is BreakerState.CLOSED:
            return True
        if came_back_ms > record.opened_unix_ms:
            record.breaker.record_success()
        return record.breaker.allows(self._clock.monotonic())

    def is_healthy(self, device: DeviceId) -> bool:
        """Returns whether the device's circuit breaker is closed, and the device is not slow."""
        record = self._records.get(device)
        return record is None or (record.breaker.state is BreakerState.CLOSED and not self.is_slow(device))

    def is_slow(self, device: DeviceId) -> bool:
        """Returns whether the device was recently several times slower than the median device."""
        record = self._records.get(device)
        if record is None or record.seconds < SLUGGISH_SECONDS_MIN or self._clock.monotonic() >= record.expires_at:
            return False
        return record.seconds > SLUGGISH_FACTOR * self._refresh_medians()[0]

    def claim_probe(self, device: DeviceId) -> bool:
        """Returns whether the device is due for a probe. If so, the next probe is due PROBE_SECONDS later."""
        record, now = self._get_record(device), self._clock.monotonic()
        if now < record.probe_due:
            return False
        record.probe_due = now + PROBE_SECONDS
        return True

    def get_load(self, device: DeviceId, weight: float) -> Load:
        record = self._records.get(device)
        if record is None:
            return Load(weight=weight)
        return Load(weight=weight, inflight=record.inflight, seconds=record.get_recent_seconds(self._clock.monotonic()))

    def standing(self, device: DeviceId) -> LatencyStatus:
        """Returns the device's circuit breaker state, slowness, requests in flight and read latency."""
        record = self._records.get(device) or _Record()
        return LatencyStatus(
            breaker=record.breaker.state,
            sluggish=self.is_slow(device),
            inflight=record.inflight,
            read_seconds=record.seconds,
        )

    def write_slow_seconds(self, device: DeviceId) -> float:
        """Returns the time after which a write counts as slow: four times the device's p99, within bounds."""
        p99 = self._get_record(device).writes.percentile
        if p99 is None:
            return WRITE_SLOW_SECONDS_MAX
        return min(WRITE_SLOW_SECONDS_MAX, max(WRITE_SLOW_SECONDS_MIN, p99 * WRITE_SLOW_FACTOR))

    def read_hedge_seconds(self, device: DeviceId) -> float:
        """Returns how many seconds a read from the device may take before it is hedged.

        The delay is the device's p95, capped at a multiple of the median p95 of all devices, and kept within fixed
        bounds.
        """
        p95, median_p95 = self._get_record(device).reads.percentile, self._refresh_medians()[1]
        delay = READ_HEDGE_SECONDS_MAX / 4 if p95 is None else p95
        if median_p95:
            delay = min(delay, READ_HEDGE_OTHERS * median_p95)
        return min(READ_HEDGE_SECONDS_MAX, max(READ_HEDGE_SECONDS_MIN, delay))

    def register_gauges(self) -> Callable[[], None]:
        """Registers the gauges, and returns a function that unregisters them."""
        callbacks = (_BREAKERS.watch(self._report_breakers), _SLUGGISH.watch(self._report_slow_devices))

        def unregister() -> None:
            for callback in callbacks:
                callback()

        return unregister

    def _record_read_latency(self, record: _Record, took: float) -> None:
        record.reads.add(took)
        now = self._clock.monotonic()
        average = record.get_recent_seconds(now)
        record.seconds = average + SMOOTHING * (took - average) if average else took
        record.expires_at = now + SLUGGISH_EXPIRY_SECONDS

    def _refresh_medians(self) -> tuple[float, float]:
        now = self._clock.monotonic()
        if now - self._medians_at >= TYPICAL_SECONDS:
            self._medians_at = now
            measured = [r for r in self._records.values() if r.get_recent_seconds(now)]
            if len(measured) < MEDIAN_DEVICES_MIN:
                measured = [r for r in self._records.values() if r.seconds]
            percentiles = [r.reads.percentile for r in measured if r.reads.percentile is not None]
            self._medians = (
                statistics.median(r.seconds for r in measured) if measured else 0.0,
                statistics.median(percentiles) if percentiles else 0.0,
            )
        return self._medians

    def _report_breakers(self) -> Iterator[tuple[float, dict[str, str | int]]]:
        """Yields each breaker's state. An open breaker is reported as half-open once its trial request is due."""
        now = self._clock.monotonic()
        for device, record in list(self._records.items()):
            state = record.breaker.state
            if state is BreakerState.OPEN and record.breaker.allows(now):
                state = BreakerState.HALF_OPEN
            yield _LEVEL[state], {"device": hex_id(device)}

    def _report_slow_devices(self) -> Iterator[tuple[float, dict[str, str | int]]]:
        for device in list(self._records):
            yield float(self.is_slow(device)), {"device": hex_id(device)}

    def _get_record(self, device: DeviceId) -> _Record:
        record = self._records.get(device)
        if record is None:
            record = self._records[device] = _Record()
        return record


class UnhedgedLatencies(Latencies):
    """Latency tracking for repair reads, which never hedges and treats no device as slow.

    Devices delay repair reads on purpose, so a slow response does not indicate a fault.
    """

    def read_hedge_seconds(self, device: DeviceId) -> float:  # noqa: ARG002
        """Returns an infinite delay, so that reads are never hedged."""
        return math.inf

    def is_slow(self, device: DeviceId) -> bool:  # noqa: ARG002
        return False
