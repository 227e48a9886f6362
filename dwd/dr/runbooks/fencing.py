"""Shuts out the late calls of a run's earlier runners, and tells which calls that does not reach."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.dr.parts import DrParts
from dwd.jobs.kinds import RunningJob
from dwd.runtime.abreast import abreast

VERSION = 19
"""Before this, the earlier runner may have been of a release whose calls carry no fence."""
SHARDS_AT_ONCE = 32
FENCE_SECONDS = 10.0
_OUTSIDE_METADATA = (
    "Admin/DeleteBucket",  # a worker completes a deletion that was begun
    "Admin/SetWorker",
    "AlertChannels/TestAlertChannels",
    "Audit/",
    "Compliance/RunSelfTests",
    "Consensus/",
    "Diagnosis/",
    "Failovers/",
    "Geo/",
    "Healing/RetryRepairs",
    "Regions/",
    "RegionUpgrades/",
    "Repositories/",
    "Siem/TestSink",
    "Sql/",
)
"""These may act on a node's memory, on Raft itself, on other regions or on other servers, which know no lease."""
_VOTED_ON = ("Admin/DeleteObject", "Browsing/", "BucketRegions/", "Bulk/", "Conflicts/")
"""In a `strong` bucket, other regions carry these out too."""


async def fence_shards(parts: DrParts, job: RunningJob) -> bool:
    """Tells the shards the job's lease, and returns whether all took it. A run may be there to repair one of them."""
    left = set(parts.meta.shards())

    async def tell(shard: GroupId) -> None:
        with suppress(DwError):  # a lost lease shows at the next record
            await job.hold(shard)
            left.remove(shard)

    with suppress(TimeoutError):
        async with asyncio.timeout(FENCE_SECONDS):
            await abreast(sorted(left), tell, at_once=SHARDS_AT_ONCE)
    return not left


def is_fenced(parts: DrParts, method: str) -> bool:
    """Returns whether the method changes things only by commands that carry the lease."""
    voted = method.startswith(_VOTED_ON) and parts.meta.view.federation() is not None
    return parts.meta.version(CONTROL_GROUP) >= VERSION and not voted and not method.startswith(_OUTSIDE_METADATA)
