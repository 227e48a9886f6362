"""Provides the system clock and randomness. No other part of the daemon accesses them directly.

Hazard: `unix_ms` may jump either way when somebody sets the clock. Nothing may derive order or safety from it alone.
"""

import ctypes
import secrets
import time

_UNSYNCHRONIZED_ERROR_MICROSECONDS = 16_000_000


class SystemClock:
    """Implements `dwd.base.clock.Clock` with the system clocks."""

    monotonic = staticmethod(time.monotonic)  # noqa: TID251 - this is where the ban points to

    def unix_ms(self) -> int:
        return time.time_ns() // 1_000_000


def read_boot_seconds() -> float:
    """Returns the time since the machine booted, including the time for which it was suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def is_clock_synchronized() -> bool:
    """Returns whether the kernel says that a time service keeps the clock right, as `timedatectl` shows it."""
    timex = (ctypes.c_long * 32)()  # modes (0 only reads), offset, freq, maxerror, ...
    return bool(ctypes.CDLL(None).adjtimex(timex) >= 0 and timex[3] < _UNSYNCHRONIZED_ERROR_MICROSECONDS)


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
