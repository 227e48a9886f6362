"""How often each caller may ask: a bucket of tokens for each, which fills at a steady rate up to a burst.

Only callers whose bucket is not full again are remembered, and at most CALLERS_MAX of them: past that the one that
asked least recently is forgotten, which gives it a full bucket.
"""

from __future__ import annotations

import math
from collections import OrderedDict

from dwd.base.errors import Busy
from dwd.base.frozen import frozen

CALLERS_MAX = 10_000


@frozen
class Rate:
    """`per_second` requests in the long run, `burst` at once."""

    per_second: float
    burst: int


class Rates:
    """The buckets of all callers. Times are seconds of one monotonic clock."""

    def __init__(self, rate: Rate) -> None:
        self._rate = rate
        self._full_at: OrderedDict[str, float] = OrderedDict()
        """By caller, when its bucket is full again; who asked last comes last."""

    def take(self, caller: str, now: float) -> float:
        """Take one token. Returns 0, or after how many seconds there will be one: then nothing was taken."""
        one = 1 / self._rate.per_second
        full_at = max(now, self._full_at.get(caller, now)) + one
        missing = full_at - now - self._rate.burst * one
        if missing > one * 1e-6:
            return missing
        self._full_at[caller] = full_at
        self._full_at.move_to_end(caller)
        self._forget(now)
        return 0.0

    def refusal(self, caller: str, now: float, code: str) -> Busy | None:
        """Takes one token, or returns the error with `code` that tells the caller how long to wait."""
        seconds = self.take(caller, now)
        if not seconds:
            return None
        message = f"rate limit exceeded: {self._rate.per_second:g} requests per second per caller"
        return Busy(code, message, retry_after_seconds=math.ceil(seconds))

    def _forget(self, now: float) -> None:
        while self._full_at:
            caller, full_at = next(iter(self._full_at.items()))
            if full_at > now and len(self._full_at) <= CALLERS_MAX:
                return
            del self._full_at[caller]
