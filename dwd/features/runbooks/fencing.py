"""Tells which late calls of a run's earlier runners are refused."""

from __future__ import annotations

from dwd.base.ids import CONTROL_GROUP
from dwd.features.runbooks.context import RunbookContext

VERSION = 19
"""Before this, the earlier runner may have been of a release whose calls carry no fence."""
FENCE_SECONDS = 10.0
"""A run waits no longer for the shards, because it may be there to repair one."""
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


def is_fenced(context: RunbookContext, method: str) -> bool:
    """Returns whether the method changes things only by commands that carry the lease."""
    voted = method.startswith(_VOTED_ON) and context.meta.view.federation() is not None
    return context.meta.version(CONTROL_GROUP) >= VERSION and not voted and not method.startswith(_OUTSIDE_METADATA)
