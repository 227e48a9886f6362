"""Throttles repair and scrubs on each local device, using feedback from client latency.

The throttle runs on the node that has the disk. Repairs from all shard leaders therefore share one budget, and the
throttle sees the latency of client requests from every node.

In "auto" mode, an `AdaptivePacer` sets the rate. It compares disk reads, writes, cached reads and the event loop's lag
with a baseline each. While a lost device is being rebuilt, repair has a floor that follows from a deadline
(`dwd.blocks.healing.core.rebuild_floor`). Scrubs have no such floor.

A lower rate makes it rarer that a client waits behind repair, but not shorter. While repair gives way, it therefore
also keeps the disk's queue short, and begins no request between the data and the sync of a client's write.

Urgent repairs, for blocks that one more loss would make unreadable, have their own token bucket. They never pause, and
feedback never slows them below URGENT_SHARE of CEILING_BYTES, because data loss is worse than latency.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress

from dwd.base.clock import Clock
from dwd.base.ids import DeviceId
from dwd.base.limits import BLOCK_BYTES
from dwd.base.units import MIB
from dwd.runtime.budget import ByteBudget
from dwd.runtime.pacing import LOOK_SECONDS, WINDOW_SECONDS, AdaptivePacer, LatencySignal, TokenBucket

CEILING_BYTES = 256 * MIB
"""The bytes per second of a fast hard disk. It limits re-encoding, and is the basis of URGENT_SHARE."""
FLOOR_BYTES = 2 * MIB
"""The minimum bytes per second of work without a deadline, so that it finishes even under constant client load."""
UNCONFIRMED_SHARE = 0.45
"""The share of its rate that repair keeps until a pause shows that clients are faster without it."""
SLOW_SECONDS_MIN = 0.01
"""The client latency that is always acceptable. Below it, client latency never slows repair down."""
LAG_SECONDS = 0.1
"""The event loop lag that is always acceptable, unless clients read from the page cache."""
LAG_DELAY_SECONDS = 1.5
"""How long the measured lag takes to show a change."""
PIECE_SECONDS = 0.045
"""How long a client's write may wait on a hard disk, for the batch of repair that is in progress."""
QUEUE_BYTES = MIB
"""The most bytes of repair in progress on a device while repair gives way. A larger request runs alone."""
SEEK_BYTES = QUEUE_BYTES // 4
"""The fewest bytes that a request counts for in QUEUE_BYTES, because even a small one needs a seek."""
URGENT_SHARE = 0.25
URGENT_FACTOR = 4.0
"""The rate of urgent repairs as a multiple of the normal rate, when an operator has fixed that rate."""


class DevicePacer:
    """Throttles one device. `get_floor` returns the bytes per second that the rebuild deadline requires of it."""

    def __init__(self, clock: Clock, pacing: Pacing, get_floor: Callable[[], float] = float) -> None:
        self._clock, self._pacing, self._get_floor = clock, pacing, get_floor
        self._auto = auto = AdaptivePacer(
            clock, minimum=FLOOR_BYTES, ceiling=pacing.ceiling, burst=BLOCK_BYTES, unconfirmed_share=UNCONFIRMED_SHARE
        )
        self._reads = auto.add_signal(acceptable_seconds=SLOW_SECONDS_MIN)
        self._writes = auto.add_signal(acceptable_seconds=SLOW_SECONDS_MIN, piece_seconds=PIECE_SECONDS)
        self._cached_reads = auto.add_signal(acceptable_seconds=SLOW_SECONDS_MIN, delay_seconds=LAG_DELAY_SECONDS)
        self._lag = auto.add_signal(acceptable_seconds=LAG_SECONDS, delay_seconds=LAG_DELAY_SECONDS)
        self._lag_sampled_at = {self._cached_reads: -math.inf, self._lag: -math.inf}
        self._fixed, self._urgent, self._scrub = (
            TokenBucket(clock, rate=pacing.ceiling, burst=BLOCK_BYTES) for _ in range(3)
        )
        self._queue = ByteBudget(clock, QUEUE_BYTES, name="repair requests on a busy device")
        self._client_writes, self._has_no_client_write = 0, asyncio.Event()
        self._repair_asked_at = self._urgent_asked_at = -math.inf
        self._locks = {False: asyncio.Lock(), True: asyncio.Lock()}

    @property
    def rate(self) -> float:
        """The current limit for repair in bytes per second."""
        return self._pacing.fixed or self._auto.rate

    @property
    def has_urgent_repairs(self) -> bool:
        """Whether urgent repairs use the device now. Reading their fragments back is urgent too."""
        return self._clock.monotonic() - self._urgent_asked_at < WINDOW_SECONDS

    def record_client_latency(self, seconds: float) -> None:
        """Records the latency of a client's read from the disk."""
        self._reads.record(seconds)
        self._sample_lag(self._lag)

    def begin_client_write(self) -> None:
        """Records that a client's write is in progress, until `record_client_write`."""
        self._client_writes += 1
        self._has_no_client_write.clear()

    def record_client_write(self, seconds: float) -> None:
        """Records the latency of a client's write, including its sync."""
        self._client_writes = max(self._client_writes - 1, 0)
        if not self._client_writes:
            self._has_no_client_write.set()
        self._writes.record(seconds)
        self._sample_lag(self._lag)

    def record_cached_read(self) -> None:
        """Records a client's read from the page cache. The event loop is all that it waits for."""
        self._sample_lag(self._cached_reads)

    async def admit(self, size: int, *, urgent: bool) -> None:
        """Waits until repair may transfer `size` bytes. Callers queue in order, so large requests do not starve."""
        self._repair_asked_at = self._clock.monotonic()
        if urgent:
            self._urgent_asked_at = self._repair_asked_at
        await self._wait_for_tokens(size, urgent=urgent)

    async def _wait_for_tokens(self, size: int, *, urgent: bool) -> None:
        async with self._locks[urgent]:
            while pause := self._take(size, urgent=urgent):  # noqa: ASYNC110 - waits for time
                await asyncio.sleep(min(pause, LOOK_SECONDS))

    def limit_queue(self, size: int, *, urgent: bool, deadline: float) -> AbstractAsyncContextManager[object]:
        """Keeps the disk's queue short while repair gives way. Hold it during an admitted transfer. Raises Busy."""
        if urgent or self._pacing.fixed is not None or not self._auto.is_giving_way:
            return nullcontext()
        return self._follow_client_writes(size, deadline)

    @asynccontextmanager
    async def _follow_client_writes(self, size: int, deadline: float) -> AsyncIterator[None]:
        """Takes a place in the short queue, and waits for the clients' writes, at most as long as one may take."""
        async with self._queue.hold(max(size, SEEK_BYTES), deadline=deadline):
            if self._client_writes:
                with suppress(TimeoutError):
                    async with asyncio.timeout(min(self._writes.limit_seconds, 2 * PIECE_SECONDS)):
                        await self._has_no_client_write.wait()
            yield

    async def admit_scrub(self, size: int) -> None:
        """Waits until a scrub may read `size` bytes. It gives way to clients, and to the rebuild of a lost device."""
        while self._pacing.fixed is None:
            self._auto.adjust()
            is_rebuilding = self._get_floor() and self._clock.monotonic() - self._repair_asked_at < WINDOW_SECONDS
            self._scrub.set_rate(rate=FLOOR_BYTES if is_rebuilding else self._auto.tolerated_rate, burst=BLOCK_BYTES)
            if not (pause := self._scrub.take(size)):
                break
            await asyncio.sleep(min(pause, LOOK_SECONDS))
        await self._wait_for_tokens(size, urgent=False)

    def _take(self, size: int, *, urgent: bool) -> float:
        """Tries to admit `size` bytes. Returns 0.0 on success, or else the seconds to wait before retrying."""
        auto, fixed = self._auto, self._pacing.fixed
        auto.ceiling, auto.floor = self._pacing.ceiling, self._get_floor()
        if fixed is not None:
            bucket, rate = (self._urgent, URGENT_FACTOR * fixed) if urgent else (self._fixed, fixed)
        elif urgent:
            auto.adjust()
            bucket, rate = self._urgent, max(auto.rate, URGENT_SHARE * min(auto.ceiling, CEILING_BYTES))
        else:
            return auto.take(size)
        bucket.set_rate(rate=rate, burst=BLOCK_BYTES)
        if not (pause := bucket.take(size)):
            auto.record_work(size)
        return pause

    def _sample_lag(self, signal: LatencySignal) -> None:
        now = self._clock.monotonic()
        if now - self._lag_sampled_at[signal] >= LOOK_SECONDS:
            self._lag_sampled_at[signal] = now
            signal.record(self._pacing.lag())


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
        self.get_floors: Callable[[], Mapping[DeviceId, float]] = dict
        """Returns the bytes per second that the rebuild deadline requires of each device. It must be cheap."""
        self.reported: dict[DeviceId, float] = {}
        """The repair rates, in bytes per second, of the devices that other processes serve."""
        self._pacers: dict[DeviceId, DevicePacer] = {}

    def rate_of(self, device: DeviceId) -> float:
        return self.reported[device] if device in self.reported else self.get_pacer(device).rate

    def get_pacer(self, device: DeviceId) -> DevicePacer:
        pacer = self._pacers.get(device)
        if pacer is None:
            pacer = self._pacers[device] = DevicePacer(self._clock, self, lambda: self.get_floors().get(device, 0.0))
        return pacer
