"""Throttles background work with a token bucket, or with pauses proportional to the work done.

Both only compute delays. The caller does the waiting.
"""

from __future__ import annotations

from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation

PACE_FULL = 0.0
"""The pace (seconds of pause per second of work) that disables pauses."""
PACE_DEFAULT = 2.0
"""The default pace: two seconds of pause per second of work. Background work then uses at most a third of a core."""
PACE_MAX = 1_000.0
PAUSE_SECONDS_MAX = 30.0
"""The longest single pause that a `Pacer` returns, however long the work took."""
PACER_WEIGHT = 0.2
"""Share of the newest measurement in the pacer's average."""


class TokenBucket:
    """Admits `rate` units per second on average and `burst` at once.

    A request larger than `burst` is admitted when the bucket is full, and makes the balance negative. Later requests
    wait for it to refill. Large requests thus respect the average rate and never starve.
    """

    def __init__(self, clock: Clock, *, rate: float, burst: float) -> None:
        if rate <= 0 or burst <= 0:
            raise InvariantViolation("a token bucket's rate and burst must be positive", rate=rate, burst=burst)
        self._clock = clock
        self._rate = rate
        self._burst = burst
        self._level = burst
        self._filled_at = clock.monotonic()

    def take(self, units: float) -> float:
        """Tries to consume `units` tokens. Returns 0.0 on success, or else the seconds to wait before retrying."""
        self._refill()
        needed = min(units, self._burst)
        if self._level < needed:
            return (needed - self._level) / self._rate
        self._level -= units
        return 0.0

    def set_rate(self, *, rate: float, burst: float) -> None:
        """Changes the limits. Accumulated tokens are kept, up to the new burst."""
        if rate <= 0 or burst <= 0:
            raise InvariantViolation("a token bucket's rate and burst must be positive", rate=rate, burst=burst)
        self._refill()
        self._rate = rate
        self._burst = burst
        self._level = min(self._level, burst)

    def _refill(self) -> None:
        now = self._clock.monotonic()
        self._level = min(self._burst, self._level + (now - self._filled_at) * self._rate)
        self._filled_at = now


class Pacer:
    """Computes pauses of `pace` times the average duration of a unit of work.

    When the machine is busy each piece of work takes longer, so the pauses grow by themselves and foreground requests
    get the machine. Source: the idea of Garage's tranquilizer.
    """

    def __init__(self, pace: float = PACE_DEFAULT) -> None:
        self._pace = 0.0
        self._average: float | None = None
        self.set_pace(pace)

    @property
    def pace(self) -> float:
        return self._pace

    def set_pace(self, pace: float) -> None:
        """Sets the seconds of pause per second of work. 0 disables pauses."""
        if not PACE_FULL <= pace <= PACE_MAX:
            raise InvariantViolation("pace is out of range", pace=pace)
        self._pace = pace

    def compute_pause(self, work_seconds: float) -> float:
        """Records work that took `work_seconds`, and returns the seconds to pause."""
        worked = max(work_seconds, 0.0)
        before = self._average if self._average is not None else worked
        self._average = before + PACER_WEIGHT * (worked - before)
        return min(self._average * self._pace, PAUSE_SECONDS_MAX)
