"""Estimates the time that the conversion of a bucket still needs, from the blocks and bytes of each shard.

Shards can differ widely, so each is measured by itself. Within a shard, the scan meets blocks in random order.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from dwd.base.estimates import Speed, Work
from dwd.base.ids import GroupId
from dwd.base.limits import SMALL_BLOCK_BYTES
from dwd.blocks.healing.core.repair_time import REENCODE_SPEED, ROWS_PER_SECOND
from dwd.blocks.placement.core.profiles import Profile, scheme_for
from dwd.meta.core.shard.queries import Holding
from dwd.meta.jobs.time_left import TimeLeft, read_seconds_left


class ConversionTime:
    """Follows one scan. `shards` holds the work that each shard has left, and `later` that of the further scans.

    The scan resumes at `share` of its first shard. `bytes_per_second` is the job's rate limit.
    """

    def __init__(self, shards: Mapping[GroupId, Work], later: Work, *, share: float, bytes_per_second: float) -> None:
        self._shards, self._later = shards, later
        self._start = min(shards, default=0), share
        rate = min(REENCODE_SPEED.bytes_per_second, bytes_per_second or REENCODE_SPEED.bytes_per_second)
        self._time_left = TimeLeft(Speed(objects_per_second=REENCODE_SPEED.objects_per_second, bytes_per_second=rate))

    def estimate_seconds(self, group: GroupId, share: float, now: float) -> int | None:
        """Records that the scan has passed `share` of this shard. Returns None until a speed has been measured."""
        first, first_share = self._start
        at_start = 1 - first_share if group == first else 1.0
        rest, here = (1 - share) / at_start if at_start else 0.0, self._shards.get(group, Work())
        left = sum((work for number, work in self._shards.items() if number > group), self._later)
        left += Work(objects=here.objects * rest, bytes=here.bytes * rest)
        seconds = read_seconds_left(self._time_left.build_cursor(left, now))
        return None if seconds is None else int(seconds)


def estimate_outdated(holdings: Sequence[Holding], stored_bytes: int, wanted: Profile) -> Work:
    """Returns about how much must be re-encoded. Small blocks that are already replicas stay as they are."""
    small, large_max = scheme_for(wanted, 0).scheme, stored_bytes // SMALL_BLOCK_BYTES
    outdated = (held for held in holdings if held.profile != wanted.scheme)
    blocks = sum(min(held.blocks, large_max) if held.profile == small else held.blocks for held in outdated)
    converted = sum(held.blocks for held in holdings if held.profile == wanted.scheme)
    return Work(objects=blocks, bytes=stored_bytes * blocks / (blocks + converted) if blocks else 0)


def build_scan_work(rows: float) -> Work:
    """Returns the re-encoding work that takes as long as scanning so many rows."""
    return Work(objects=rows * REENCODE_SPEED.objects_per_second / ROWS_PER_SECOND)
