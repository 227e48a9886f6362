"""Detects whether this node's clock is wrong, by comparing it with the clocks of a quorum.

The functions are pure. Each clock is given as its offset in milliseconds from the local monotonic clock, which cannot
be set. The reference time is the median of the known clocks, including the local one. With an even number of clocks,
the whole interval between the middle two counts as the median. If only two clocks are known and they differ, neither
therefore counts as wrong.

Source: Mills, NTP (RFC 5905, 8: offset and delay of a round trip; 11.2.1: a majority of clocks).
"""

from collections.abc import Sequence

from dwd.base.frozen import frozen
from dwd.raft.core.quorum import majority

OFF_MS = 500.0
"""The largest tolerated clock skew. A node whose clock is further from the median neither campaigns nor leads."""
RIGHT_MS = 250.0
"""The skew below which a node that exceeded OFF_MS may lead again. The gap to OFF_MS prevents flapping."""


@frozen
class ClockSkew:
    """The skew of the local clock. `distance_ms` is positive if the clock is ahead.

    `off` means that the skew exceeds OFF_MS despite any measurement error. `right` means that it is certainly below
    RIGHT_MS, whether or not the median includes the local clock.
    """

    distance_ms: float
    median_ms: float
    off: bool
    right: bool


def estimate_skew(own: float, others: Sequence[float], *, voters: int, error_ms: float) -> ClockSkew | None:
    """Estimates how far the local clock is from the median of all known clocks.

    Returns None if `others` is empty, or if the known clocks, including the local one, are not a majority of `voters`.

    `error_ms` bounds how far the reading of another clock may be from the truth.
    """
    if not others or 1 + len(others) < majority(voters):
        return None
    distance, median = _measure_from_median(own, [own, *others])
    distance_to_others, _ = _measure_from_median(own, others)
    return ClockSkew(
        distance_ms=distance,
        median_ms=median,
        off=abs(distance) - error_ms > OFF_MS,
        right=abs(distance) + error_ms < RIGHT_MS and abs(distance_to_others) + error_ms < RIGHT_MS,
    )


def _measure_from_median(own: float, clocks: Sequence[float]) -> tuple[float, float]:
    """Returns the distance from `own` to the median interval of `clocks`, and that interval's nearest point."""
    ordered = sorted(clocks)
    low, high = ordered[(len(ordered) - 1) // 2], ordered[len(ordered) // 2]
    nearest = min(max(own, low), high)
    return own - nearest, nearest
