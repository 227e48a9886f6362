"""Estimates how much a backup has to copy, and how long that takes."""

from __future__ import annotations

from dwd.base.estimates import Work
from dwd.base.ids import GroupId
from dwd.base.units import counted, format_bytes, format_time_left
from dwd.features.backup.capture.holds import SHARDS_AT_ONCE
from dwd.features.backup.capture.policy_cursors import shards_of
from dwd.features.backup.catalogue.entries import Policy
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.pace import BACKUP_SPEED
from dwd.meta.core.shard.queries import GetUsage
from dwd.runtime.concurrency import fan_out


async def measure_shards(dr: DrContext, scope: Scope) -> dict[GroupId, Work]:
    """Returns the versions of the scope's buckets in each shard that answers. A prefix is not taken into account."""

    async def measure(shard: GroupId) -> Work:
        if not scope.bucket:
            counts = await dr.meta.counts(shard, deadline=dr.deadline())
            return Work(objects=counts.objects, bytes=counts.bytes)
        usage = await dr.meta.read_group(shard, GetUsage(bucket=scope.bucket), deadline=dr.deadline())
        return sum((Work(objects=row.objects, bytes=row.bytes) for row in usage.buckets), Work())

    return await fan_out(shards_of(dr, scope), measure, at_once=SHARDS_AT_ONCE)


async def measure_scope(dr: DrContext, scope: Scope) -> Work:
    """Returns the sum of `measure_shards`."""
    return sum((await measure_shards(dr, scope)).values(), Work())


def describe_full_backup(policy: Policy, work: Work, nodes: int) -> str:
    """Returns the plan's estimate for a full backup by so many nodes."""
    seconds = BACKUP_SPEED.estimate_seconds(work) / nodes
    if policy.bytes_per_second:
        seconds = max(seconds, work.bytes / policy.bytes_per_second)
    amount = f"{counted(int(work.objects), 'version', commas=True)} ({format_bytes(int(work.bytes))})"
    return (
        f"a full backup reads {'at most ' if policy.scope.prefix else ''}{amount}; this takes about "
        f"{format_time_left(max(1.0, seconds))}, or longer beside busy clients or with a slow target"
    )


class Speedometer:
    """Estimates the time left from the work that has been done since its creation."""

    def __init__(self, dr: DrContext) -> None:
        self._clock, self._began, self._done = dr.clock, dr.clock.monotonic(), Work()

    def add(self, work: Work) -> None:
        self._done += work

    def estimate_seconds(self, left: Work) -> int | None:
        """Returns how long the remaining work takes, or None before any work has been done."""
        speed = BACKUP_SPEED.calibrate(self._done, self._clock.monotonic() - self._began)
        return None if speed is None else round(speed.estimate_seconds(left))
