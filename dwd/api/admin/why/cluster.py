"""The cluster as a whole: the first thing to do about each thing that is wrong."""

from __future__ import annotations

from dwd.api.admin.why import device, group, node
from dwd.api.admin.why.explanation import Explanation, Reason
from dwd.api.admin.why.snapshot import ClusterSnapshot

GROUPS_MAX = 8
"""So many groups are named, those without a leader first. One dead node may be a member of thousands."""


def explain(snapshot: ClusterSnapshot) -> Explanation:
    """Explains the cluster: each node, group and device in trouble with its reasons, once; then what blocks lack."""
    reasons: list[Reason] = []
    for found_node in snapshot.nodes:
        reasons += node.explain(snapshot, found_node).reasons
    worst_first = sorted(snapshot.groups, key=lambda one: snapshot.is_up(one.leader))
    waiting = [found for one in worst_first if (found := tuple(group.reasons(snapshot, one)))]
    reasons += (reason for found in waiting[:GROUPS_MAX] for reason in found)
    if more := len(waiting[GROUPS_MAX:]):
        reasons.append(Reason(about=f"each of {more:,} more groups", waits_for="a member", next="dwctl raft status"))
    for found_device in snapshot.devices:
        if found_device.state != "unreachable":  # its node is named above
            reasons += device.reasons(snapshot, found_device)
    if snapshot.degraded:
        what = f"{snapshot.degraded} blocks to be repaired"
        reasons.append(Reason(about="full redundancy", waits_for=what, next="dwctl heal status"))
    elif snapshot.degraded is None:
        what = "new leaders to count their blocks" if snapshot.uncounted else "leaders that answer: it is not known"
        reasons.append(Reason(about="redundancy", waits_for=what))
    return Explanation(
        id=snapshot.name, what="cluster", standing=snapshot.health, reasons=tuple(dict.fromkeys(reasons))
    )
