"""Defines the interfaces for time and randomness, so that the simulator can control both."""

from typing import Protocol


class Clock(Protocol):
    """A monotonic clock for durations and a wall clock for timestamps. Never use one in place of the other."""

    def monotonic(self) -> float:
        """Seconds from an arbitrary start; never goes back."""
        ...

    def unix_ms(self) -> int:
        """Returns the milliseconds since 1970 UTC by the machine's wall clock, which may jump."""
        ...


class Rng(Protocol):
    """A source of randomness: seeded in simulation, the operating system's in the daemon."""

    def uniform(self, low: float, high: float) -> float: ...

    def below(self, bound: int) -> int:
        """An integer in [0, bound)."""
        ...

    def bits(self, count: int) -> int:
        """A non-negative integer of at most `count` bits."""
        ...

    def token_bytes(self, count: int) -> bytes:
        """Returns `count` random bytes."""
        ...
