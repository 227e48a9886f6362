"""Throttles repair on each local device, using a token bucket and feedback from client latency.

The throttle runs on the node that has the disk. Repairs from all shard leaders therefore share one budget, and the
throttle sees the latency of client requests from every node.

In "auto" mode the rate follows additive increase and multiplicative decrease. It grows while the clients' p99 latency
is below twice its baseline and the event loop is not lagging. Otherwise it shrinks. When clients return after an idle
period, repair slows immediately and the baseline is measured again. Without clients, repair runs at its maximum rate.

Urgent repairs, for blocks that one more loss would make unreadable, have their own token bucket. Feedback never slows
them below a quarter of the maximum rate, because data loss is worse than latency.

Source: the rate control is TCP's (Jacobson 1988). As in Ceph and MinIO, the rate is in bytes and has a minimum.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import MIB
from dwd.runtime.pacing import TokenBucket

CEILING_BYTES = 256 * MIB
"""The maximum repair rate in bytes per second while clients are active. It overrides a higher configured ceiling."""
FLOOR_BYTES = 2 * MIB
"""The minimum bytes per second, so that repair finishes even under constant client load."""
LOOK_SECONDS = 0.25
"""How often the rate is adjusted."""
WINDOW_SECONDS = 2.0
"""How long a client latency sample counts. Without a sample in this time, clients count as idle."""
SAMPLES_MAX = 512
SAMPLES_MIN = 8
"""The fewest samples that give a meaningful percentile."""
SLOWER_FACTOR = 2.0
"""The factor by which repair may increase client latency."""
SLOW_SECONDS_MIN = 0.01
"""The client latency that is always acceptable. Below it, client latency never slows repair down."""
LAG_SECONDS = 0.1
"""The event loop lag above which the node counts as overloaded, so that repair slows down."""
CALM_LOOKS = 4
"""For how many intervals of LOOK_SECONDS repair runs at its minimum rate after clients become active.

The clients' baseline latency is measured during this time.
"""
CALM_WEIGHT = 0.3
GROWTH = 0.005
"""The rate increase per interval, as a share of the ceiling.

The step is small because all devices speed up together, and the p99 latency reacts with a delay.
"""
SHRINK = 0.6
URGENT_SHARE = 0.25
URGENT_FACTOR = 4.0
"""The rate of urgent repairs as a multiple of the normal rate, when an operator has fixed that rate."""


class DevicePacer:
    def __init__(self, clock: Clock, pacing: Pacing) -> None:
        self._clock, self._pacing = clock, pacing
        self._latencies: deque[tuple[float, float]] = deque(maxlen=SAMPLES_MAX)
        self._rate = float(pacing.ceiling)
        self._baseline: float | None = None
        self._baseline_intervals_left = 0
        self._looked_at = clock.monotonic()
        self._bucket = TokenBucket(clock, rate=self._rate, burst=BLOCK_BYTES)
        self._urgent = TokenBucket(clock, rate=self._rate, burst=BLOCK_BYTES)
        self._locks = {False: asyncio.Lock(), True: asyncio.Lock()}

    @property
    def rate(self) -> float:
        """The current rate in bytes per second."""
        return self._rate

    def record_client_latency(self, seconds: float) -> None:
        """Records the latency of a client request on this device."""
        now = self._clock.monotonic()
        if not self._latencies or now - self._latencies[-1][0] > WINDOW_SECONDS:
            self._baseline_intervals_left = CALM_LOOKS  # clients are back, so measure their latency without repair
        self._latencies.append((now, seconds))

    async def admit(self, size: int, *, urgent: bool) -> None:
        """Waits until repair may transfer `size` bytes. Callers queue in order, so large requests do not starve."""
        bucket = self._urgent if urgent else self._bucket
        async with self._locks[urgent]:
            self._adjust_rate()
            while pause := bucket.take(size):
                await asyncio.sleep(min(pause, LOOK_SECONDS))
                self._adjust_rate()

    def _adjust_rate(self) -> None:
        """Adjusts the rate from client latency and event loop lag, or applies the fixed rate."""
        now = self._clock.monotonic()
        if now - self._looked_at < LOOK_SECONDS and self._pacing.fixed is None:
            return
        self._looked_at = now
        fixed = self._pacing.fixed
        if fixed is not None:
            self._rate = fixed
            self._apply_rates(urgent=URGENT_FACTOR * fixed)
            return
        ceiling = min(self._pacing.ceiling, CEILING_BYTES)
        waits = sorted(seconds for sampled_at, seconds in self._latencies if now - sampled_at <= WINDOW_SECONDS)
        if not waits:
            self._rate = self._pacing.ceiling
        elif self._baseline_intervals_left > 0:
            self._baseline_intervals_left -= 1
            self._rate = FLOOR_BYTES
            self._update_baseline(waits)
        elif self._pacing.lag() > LAG_SECONDS or (
            len(waits) >= SAMPLES_MIN and _p99(waits) > self._get_latency_limit()
        ):
            self._rate = max(FLOOR_BYTES, self._rate * SHRINK)
        else:
            self._rate = min(ceiling, self._rate + ceiling * GROWTH)
        self._apply_rates(urgent=max(self._rate, ceiling * URGENT_SHARE))

    def _apply_rates(self, *, urgent: float) -> None:
        self._bucket.set_rate(rate=self._rate, burst=BLOCK_BYTES)
        self._urgent.set_rate(rate=urgent, burst=BLOCK_BYTES)

    def _update_baseline(self, waits: list[float]) -> None:
        if len(waits) >= SAMPLES_MIN:
            p99 = _p99(waits)
            self._baseline = p99 if self._baseline is None else self._baseline + CALM_WEIGHT * (p99 - self._baseline)

    def _get_latency_limit(self) -> float:
        baseline = self._baseline if self._baseline is not None else SLOW_SECONDS_MIN
        return max(SLOW_SECONDS_MIN, SLOWER_FACTOR * baseline)


class Pacing:
    """Holds the repair throttles of a node's devices.

    `fixed` is a rate that an operator has set, in bytes per second per device. If it is None, the rate adapts to client
    latency. `lag` returns the event loop's lag in seconds.
    """

    def __init__(self, clock: Clock, *, ceiling: float = CEILING_BYTES, lag: Callable[[], float] = lambda: 0.0) -> None:
        self._clock = clock
        self.ceiling = max(float(ceiling), float(FLOOR_BYTES))
        self.fixed: float | None = None
        self.lag = lag
        self.reported: dict[DeviceId, float] = {}
        """The repair rates, in bytes per second, of the devices that other processes serve."""
        self._pacers: dict[DeviceId, DevicePacer] = {}

    def rate_of(self, device: DeviceId) -> float:
        return self.reported[device] if device in self.reported else self.get_pacer(device).rate

    def get_pacer(self, device: DeviceId) -> DevicePacer:
        pacer = self._pacers.get(device)
        if pacer is None:
            pacer = self._pacers[device] = DevicePacer(self._clock, self)
        return pacer


def _p99(ordered: list[float]) -> float:
    return ordered[min(len(ordered) - 1, int(0.99 * len(ordered)))]
