"""Provides the system clock and randomness. No other part of the daemon accesses them directly.

Hazard: `unix_ms` may jump either way when somebody sets the clock. Nothing may derive order or safety from it alone.
"""

from __future__ import annotations

import secrets
import time


class SystemClock:
    """Implements `dwd.base.clock.Clock` with the system clocks."""

    def monotonic(self) -> float:
        return time.monotonic()  # noqa: TID251 - this is where the ban points to

    def unix_ms(self) -> int:
        return time.time_ns() // 1_000_000


def read_boot_seconds() -> float:
    """Returns the time since the machine booted, including the time for which it was suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class SystemRng:
    """Implements `dwd.base.clock.Rng` with the kernel's secure generator. It is safe across threads and forks."""

    def __init__(self) -> None:
        self._random = secrets.SystemRandom()

    def uniform(self, low: float, high: float) -> float:
        return self._random.uniform(low, high)

    def below(self, bound: int) -> int:
        return self._random.randrange(bound)

    def bits(self, count: int) -> int:
        return self._random.getrandbits(count)

    def token_bytes(self, count: int) -> bytes:
        return secrets.token_bytes(count)
