"""Limits each caller's request rate with a token bucket.

Only callers whose token bucket is not full are tracked, up to CALLERS_MAX of them. Beyond that, the least recent caller
is forgotten, so its next request starts with a full bucket.
"""

import math
from collections import OrderedDict

from dwd.base.errors import Busy
from dwd.base.frozen import frozen

CALLERS_MAX = 10_000


@frozen
class Rate:
    """A sustained rate of `per_second` requests, with bursts of up to `burst`."""

    per_second: float
    burst: int


class Rates:
    """The token buckets of all callers. Times are seconds of one monotonic clock."""

    def __init__(self, rate: Rate) -> None:
        self._rate = rate
        self._full_at: OrderedDict[str, float] = OrderedDict()
        """The time at which each caller's bucket is full again, with the most recent caller last."""

    def take(self, caller: str, now: float) -> float:
        """Takes one token and returns 0. If none is available, returns the seconds to wait instead."""
        if not (wait_seconds := self.peek(caller, now)):
            self.charge(caller, now)
        return wait_seconds

    def peek(self, caller: str, now: float) -> float:
        """Returns the seconds until a token is available, without taking it."""
        interval = 1 / self._rate.per_second
        full_at = max(now, self._full_at.get(caller, now)) + interval
        wait_seconds = full_at - now - self._rate.burst * interval
        return wait_seconds if wait_seconds > interval * 1e-6 else 0.0

    def charge(self, caller: str, now: float) -> None:
        """Takes one token, even if that leaves the caller in debt."""
        self._full_at[caller] = max(now, self._full_at.get(caller, now)) + 1 / self._rate.per_second
        self._full_at.move_to_end(caller)
        self._evict_callers(now)

    def refund(self, caller: str) -> None:
        """Returns a token that `take` took, for an attempt that should not count."""
        if caller in self._full_at:
            self._full_at[caller] -= 1 / self._rate.per_second

    def take_or_get_error(self, caller: str, now: float, code: str) -> Busy | None:
        """Takes one token, or returns the error with `code` that tells the caller how long to wait."""
        seconds = self.take(caller, now)
        if not seconds:
            return None
        message = f"rate limit exceeded: {self._rate.per_second:g} requests per second per caller"
        return Busy(code, message, retry_after_seconds=math.ceil(seconds))

    def _evict_callers(self, now: float) -> None:
        while self._full_at:
            caller, full_at = next(iter(self._full_at.items()))
            if full_at > now and len(self._full_at) <= CALLERS_MAX:
                return
            del self._full_at[caller]
