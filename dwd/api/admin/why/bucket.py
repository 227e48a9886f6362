"""Buckets: whether the groups that hold them serve, and whether one is on its way out."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.api.admin.why import group
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.api.admin.why.snapshot import ClusterSnapshot
from dwd.base import subjects


def explain(
    snapshot: ClusterSnapshot, name: str, shards: Sequence[int], *, deleting: bool, jobs: tuple[Reason, ...]
) -> Explanation:
    """`shards`: the groups that hold it."""
    reasons: list[Reason] = []
    if deleting:
        waits_for = "its shards to agree that it is empty, which a worker asks them for"
        reasons.append(Reason(about=f"bucket {name}, which is being deleted,", waits_for=waits_for))
    for number in shards:
        if not snapshot.is_led(number):
            reasons += group.reasons_of(snapshot, number)
    served = [number for number in shards if snapshot.is_led(number)]
    status = "served" if len(served) == len(shards) else "not served" if not served else "served in part"
    if snapshot.degraded:
        what = f"repair: {snapshot.degraded} blocks of the cluster, of this bucket or others, are not as they should be"
        reasons.append(Reason(about="full redundancy", waits_for=what, next="dwctl heal status"))
    about = (subjects.bucket(name),)
    return Explanation(id=name, what="bucket", standing=status, reasons=(*reasons, *jobs), subjects=about)
