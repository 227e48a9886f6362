"""Limits the unacknowledged blocks in flight to one region to a multiple of the bandwidth-delay product.

The bandwidth is the highest recent rate of acknowledged bytes, and the delay is the shortest recent round trip. Data
that waits in a queue increases neither estimate. The window therefore stays small for a slow link, a bandwidth limit or
a slow receiver.

TCP may need many round trips for one block: on a new connection, after packet loss, or after the route has changed.
Sending more blocks at once then raises the rate, since each uses its own connection. The window therefore has a second
size estimate, in which the delay is the time that one block takes without queuing. The larger estimate applies.

Each request belongs to a flow, which the caller names. Flows share the window fairly.

Invariants:

* Each flow may always have one request in flight. Further requests must fit within BYTES_MAX and REQUESTS_MAX.
* The requests of a flow are admitted in order, and the flow with the fewest bytes in flight goes first.

Source: Cardwell et al., "BBR: Congestion-Based Congestion Control" (2016), for the two estimates.
"""

import asyncio
import math
from collections import Counter, deque
from collections.abc import Hashable
from dataclasses import dataclass

from dwd.base.limits import PACKED_BLOCK_BYTES_MAX
from dwd.base.units import MIB

BYTES_MIN = 2 * PACKED_BLOCK_BYTES_MAX
BYTES_MAX = 128 * MIB
REQUESTS_MAX = 96
"""The maximum number of requests in the window.

A remote node accepts 256 concurrent calls from this node. This limit leaves the rest of them for small changes and for
access key revocations.
"""
GAIN = 3
"""The window as a multiple of the bandwidth-delay product.

A block may need two round trips to pass TCP and gRPC flow control, so the window grows quickly only with a gain above
2.
"""
BLOCK_TIME_GAIN = 2
"""The factor in the window's second size estimate: bandwidth * block time * BLOCK_TIME_GAIN.

The block time is how long one block takes to transfer without queuing. The window therefore grows until its own queue
makes a block take this many times longer.
"""
SLOW_BLOCK_SECONDS = 10.0
"""The link counts as slow if a block takes at least this long. More blocks in flight would then only queue."""
TIMED_BYTES_MIN = 2 * MIB
"""The minimum size of a request whose duration is used to estimate the transfer time of a block."""
STORAGE_SECONDS = 0.1
"""The time allowed for reading a block in this region and writing it in the other one.

It is added to the round-trip time when the window is sized.
"""
RATE_SECONDS, ROUND_TRIP_SECONDS = 2.0, 10.0
"""The lifetimes of the rate and round-trip estimates. After that, even a worse sample replaces the estimate."""
DELAY_SECONDS_MAX = 2.0
"""The cap on round-trip samples. Longer times come from queuing.

Without the cap, a queue that the window itself causes would lengthen the samples. That would enlarge the window, which
would lengthen the queue again.
"""


@dataclass(slots=True, kw_only=True, eq=False)
class Reservation:
    """One request's share of the window, with the window's counters at the time of its admission."""

    size: int
    flow: Hashable
    admitted: asyncio.Event
    admitted_at: float = 0.0
    acknowledged_before: int = 0
    byte_seconds_before: float = 0.0
    used_at_admission: int = 0


class SendWindow:
    """Limits the unacknowledged bytes that a node sends to one region, across all buckets and shards.

    Callers must limit the number of waiting requests themselves.
    """

    def __init__(self) -> None:
        self._waiting: dict[Hashable, deque[Reservation]] = {}
        self._bytes_by_flow: Counter[Hashable] = Counter()
        self._requests = self._acknowledged_bytes = 0
        self._rate = self._round_trip = self._block_seconds = self._byte_seconds = 0.0
        self._rate_expires = self._round_trip_expires = self._released_at = -math.inf

    @property
    def limit(self) -> int:
        """The bytes that may be in flight now."""
        seconds = max(GAIN * (self._round_trip + STORAGE_SECONDS), BLOCK_TIME_GAIN * self._block_seconds)
        return min(BYTES_MAX, BYTES_MIN + int(self._rate * seconds))

    @property
    def used(self) -> int:
        """The bytes that are in flight."""
        return self._bytes_by_flow.total()

    async def reserve(self, size: int, flow: Hashable) -> Reservation:
        """Waits for `size` bytes of window space and reserves them. The caller must call `release` exactly once."""
        self._reset_if_idle()
        reservation = Reservation(size=size, flow=flow, admitted=asyncio.Event())
        self._waiting.setdefault(flow, deque()).append(reservation)
        self._admit_waiters()
        try:
            await reservation.admitted.wait()
        except asyncio.CancelledError:
            if reservation.admitted.is_set():
                self.release(reservation)
            else:
                self._remove_waiter(reservation)
                self._admit_waiters()
            raise
        return reservation

    def release(self, reservation: Reservation) -> None:
        """Frees the window space reserved for a request that was answered, has failed or was cancelled."""
        self._bytes_by_flow[reservation.flow] -= reservation.size
        self._requests -= 1
        self._released_at = _now()
        self._admit_waiters()

    def record_delivery(self, reservation: Reservation) -> None:
        """Updates the bandwidth estimate when a request is acknowledged.

        The sample counts the bytes of all requests that were acknowledged while this one was in flight. It divides them
        by the longer of two times: this request's duration, and the mean time that those bytes were in flight.

        Without the second time, a large block that completes during a short request would make a slow link look fast.
        """
        seconds = _now() - reservation.admitted_at
        self._acknowledged_bytes += reservation.size
        self._byte_seconds += reservation.size * seconds
        delivered = max(1, self._acknowledged_bytes - reservation.acknowledged_before)
        mean_seconds = (self._byte_seconds - reservation.byte_seconds_before) / delivered
        rate = delivered / max(seconds, mean_seconds, STORAGE_SECONDS)
        if rate >= self._rate or _now() > self._rate_expires:
            self._rate, self._rate_expires = rate, _now() + RATE_SECONDS
        if reservation.size >= TIMED_BYTES_MIN:
            self._record_block_time(seconds, max(self.used, reservation.used_at_admission))

    def record_round_trip(self, seconds: float) -> None:
        """Updates the delay estimate with the duration of a request that carried no object data."""
        self._reset_if_idle()
        seconds = min(seconds, DELAY_SECONDS_MAX)
        if seconds <= self._round_trip or _now() > self._round_trip_expires:
            self._round_trip, self._round_trip_expires = seconds, _now() + ROUND_TRIP_SECONDS

    def reset(self) -> None:
        """Returns to the smallest window, since the link may be a different one after a failure or a pause."""
        self._rate, self._block_seconds, self._round_trip_expires = 0.0, 0.0, -math.inf

    def _record_block_time(self, seconds: float, bytes_in_flight: int) -> None:
        """Updates the estimate of how long a block takes to transfer when the window is at its minimum size.

        One block has just taken `seconds`, with `bytes_in_flight` in the window. This gives two bounds:

        * Upper: if each connection limits its own speed, the block would still take `seconds` in a minimal window.
        * Lower: if the shared link limits the speed, the block would take `seconds * BYTES_MIN / bytes_in_flight`.

        An estimate outside this range is moved to the nearer bound.
        """
        seconds_if_line_is_full = seconds * BYTES_MIN / bytes_in_flight
        estimate = min(max(self._block_seconds, seconds_if_line_is_full), seconds, DELAY_SECONDS_MAX)
        self._block_seconds = estimate if seconds < SLOW_BLOCK_SECONDS else 0.0

    def _reset_if_idle(self) -> None:
        if not self._requests and _now() > self._released_at + RATE_SECONDS:
            self.reset()

    def _admit_waiters(self) -> None:
        while self._waiting:
            flow = min(self._waiting, key=self._bytes_by_flow.__getitem__)
            reservation = self._waiting[flow][0]
            is_full = self._requests >= REQUESTS_MAX or self.used + reservation.size > self.limit
            if is_full and self._bytes_by_flow[flow]:
                return
            self._remove_waiter(reservation)
            self._bytes_by_flow[flow] += reservation.size
            self._requests += 1
            reservation.admitted_at, reservation.acknowledged_before = _now(), self._acknowledged_bytes
            reservation.byte_seconds_before, reservation.used_at_admission = self._byte_seconds, self.used
            reservation.admitted.set()

    def _remove_waiter(self, reservation: Reservation) -> None:
        self._waiting[reservation.flow].remove(reservation)
        if not self._waiting[reservation.flow]:
            del self._waiting[reservation.flow]


def _now() -> float:
    return asyncio.get_running_loop().time()
