"""Defines dots, the unique timestamps of writes, and version vectors, which record the earlier writes that a write saw.

    dot   [48 bits Unix ms][8 bits counter][8 bits number of the region]

A dot includes its region's number, so no two regions create the same dot. Dots order all writes, by time and then by
region. An object version has the same dot in every region.

A vector holds the newest dot of each region, sorted by region. Region number 0 is reserved: its entry records the key's
newest deleted write (`dwd.base.crdt.resolutions.mark_for_deletion`).

Invariant: a new dot exceeds all dots that its Raft group has created or merged. A write thus beats all writes it saw,
even if its region's clock is behind.
Source: Kulkarni et al. 2014, "Logical physical clocks"; Almeida et al. 2014, "Scalable and accurate causality
tracking".
"""

from collections.abc import Iterable

from dwd.base.errors import Unavailable
from dwd.base.ids import RegionId, Stamp, stamp_ms

REGION_BITS = 8
REGION_ID_MAX = (1 << REGION_BITS) - 1
SKEW_MS_MAX = 500
"""How far another region's write timestamp (dot) may be ahead of the local clock."""

Vector = tuple[Stamp, ...]


def dot_at(stamp: int, region: RegionId) -> Stamp:
    """Converts a plain timestamp to a write timestamp (dot) of `region`, such as for a write that has no dot."""
    return Stamp(stamp & ~REGION_ID_MAX | region)


def lowest_dot(region: RegionId) -> Stamp:
    """Returns a write timestamp (dot) of the region that is lower than that of any real write."""
    return dot_at(1 << REGION_BITS, region)


def next_dot(newest: int, now: Stamp, region: RegionId) -> Stamp:
    """Returns the unique timestamp (dot) for a write at `now`.

    `newest` is the highest dot that was created or merged locally.
    """
    return dot_at(max(newest, now) + (1 << REGION_BITS), region)


def region_of(dot: int) -> RegionId:
    """Returns the region that made the dot."""
    return RegionId(dot & REGION_ID_MAX)


def vector_of(dots: Iterable[Stamp]) -> Vector:
    """Builds a version vector from write timestamps (dots), keeping the newest of each region."""
    newest = {region_of(dot): dot for dot in sorted(dots)}
    return tuple(newest[region] for region in sorted(newest))


def covers(vector: Vector, dot: Stamp) -> bool:
    """Returns whether the version vector includes the write with the timestamp `dot`."""
    return any(region_of(entry) == region_of(dot) and entry >= dot for entry in vector)


def check_clock_skew(dot: Stamp, now: Stamp) -> None:
    """Raises Unavailable geo.clock_ahead if the dot is more than SKEW_MS_MAX ahead of `now`.

    Merging such a dot would push this region's logical clock into the future.
    """
    ahead_ms = stamp_ms(dot) - stamp_ms(now)
    if ahead_ms > SKEW_MS_MAX:
        raise Unavailable(
            "geo.clock_ahead",
            f"a change is stamped {ahead_ms / 1000:.1f} s ahead of the clock of the region that is to take it",
            hint="set the clocks of both regions; the change is taken once its time has come",
        )
