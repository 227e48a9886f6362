"""Declares the metrics of the trash."""

from dwd.runtime.observability.metrics import Audience, counter, gauge

SIZE = gauge(
    "dwd.trash.size",
    "Size of the objects in the trash; reported by the control group leader",
    "By",
    needed_by=Audience.PLANNERS,
)
REACH = gauge(
    "dwd.trash.reach",
    "Age of the oldest entry in the trash; reported by the control group leader",
    "s",
    needed_by=Audience.PLANNERS,
)
REACH_LOST = gauge(
    "dwd.trash.reach_lost",
    "Share of its recent reach that a bucket's trash gave up for this node's disks in the last hour",
    labels=("bucket",),
    needed_by=Audience.ON_CALL,
)
EVICTED = counter(
    "dwd.trash.evicted",
    "Entries that the trash dropped early, or never took, for lack of space",
    "{entry}",
    labels=("bucket",),
    needed_by=Audience.PLANNERS,
)
THINNED = counter(
    "dwd.trash.thinned",
    "Intermediate states of often rewritten keys that were dropped from the trash early; counted by the shard's leader",
    "{entry}",
    labels=("bucket",),
    needed_by=Audience.PLANNERS,
)
EMPTIED = gauge(
    "dwd.trash.emptied",
    "1 for each bucket that lost most of its objects in the last day; reported by the control group leader",
    labels=("bucket", "since"),
    needed_by=Audience.ON_CALL,
)
