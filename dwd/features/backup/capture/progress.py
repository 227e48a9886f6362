"""Estimates how much a backup has to copy, and how long that takes, and what a remote bills for it."""

from dwd.base.bills import DAYS_A_MONTH, WEEKS_A_MONTH, count_listings, format_bill
from dwd.base.estimates import Work
from dwd.base.ids import GroupId
from dwd.base.units import GIB, counted, format_bytes, format_time_left
from dwd.features.backup.capture.holds import SHARDS_AT_ONCE
from dwd.features.backup.capture.intervals import estimate_monthly_requests
from dwd.features.backup.capture.policy_cursors import shards_of
from dwd.features.backup.catalogue.entries import Policy
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.pace import BACKUP_SPEED
from dwd.features.backup.repository.core.packs import BLOBS_MAX, PACK_BYTES
from dwd.meta.core.shard.queries import GetUsage
from dwd.runtime.concurrency import fan_out

JOB_REQUESTS = 20
"""About how many requests of each kind a backup, prune or verification sends, however small the repository is."""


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


def describe_repository_bill(remote: str, policy: Policy, work: Work) -> tuple[str, str]:
    """Describes a full backup to a remote, and a month with the default schedules of a repository that holds it."""
    size = int(work.bytes)
    packs = size // PACK_BYTES + int(work.objects) // BLOBS_MAX + 1
    first = format_bill(writes=packs + JOB_REQUESTS, reads=packs + JOB_REQUESTS, sent=size)
    jobs = 2 * DAYS_A_MONTH + WEEKS_A_MONTH  # a daily prune and verification, and a weekly one of all content
    fetched = WEEKS_A_MONTH * size + DAYS_A_MONTH * min(size, GIB)
    archive = estimate_monthly_requests(policy) if policy.continuous else 0
    writes, reads = jobs * (count_listings(packs) + JOB_REQUESTS), jobs * JOB_REQUESTS + fetched // PACK_BYTES
    month = format_bill(writes=writes + archive, reads=reads, fetched=fetched)
    return (
        f"for a full backup, {remote} bills {first}",
        f"for each month with the default prunes and verifications, {month}; each later backup adds its changes",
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
