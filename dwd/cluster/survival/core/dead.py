"""Decides which dead nodes may be removed by autopilot, the worker that removes nodes automatically.

The removal job's own safety checks can still refuse.
"""

from collections.abc import Sequence

from dwd.base.frozen import frozen
from dwd.base.ids import job_name, stamp_ms
from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import SWITCH, Duration
from dwd.base.units import DAY_SECONDS, format_time
from dwd.meta.core.absences import FAILOVER_JOBS, AbsenceKind, list_absences
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeRow, NodeStanding

NODES_MIN = 3
"""The fewest working nodes that must remain after a removal.

A smaller cluster has only one voter, and stops if that voter fails.
"""
OUTAGE_SHARE = 3
"""Autopilot assumes a temporary outage if several nodes, and at least 1/OUTAGE_SHARE of all nodes, are down.

It removes no node during such an outage.
"""
MOVING = ("node.", "device.", FAILOVER_JOBS)
"""The prefixes of the job kinds that block autopilot. It starts no removal while such a job is running."""

AUTOPILOT: Setting[bool] = Setting(
    name="autopilot.enabled",
    kind=SWITCH,
    default=False,
    affects=(
        "Permanently removes nodes that stay down for autopilot.grace, one at a time. A node is not removed if "
        "that would violate a survival goal or a profile's redundancy."
    ),
    danger=lambda values: "A node that autopilot removes can rejoin only as a new node." if values[AUTOPILOT] else "",
    portable=False,
)
GRACE = Setting(
    name="autopilot.grace",
    kind=Duration(least=10, most=90 * DAY_SECONDS),
    default=DAY_SECONDS,
    affects=(
        "How long a node must be down before autopilot removes it. The timer restarts when the node's maintenance ends."
    ),
)


@frozen
class DeadNode:
    """A node that is down. `waits_for` says why it cannot be removed yet, and is empty if it can."""

    row: NodeRow
    due_ms: int
    waits_for: str


def dead_nodes(topology: Topology, live: Sequence[JobRow], now_ms: int) -> list[DeadNode]:
    """Returns the nodes that are down, in the order in which their grace periods (`autopilot.grace`) end."""
    down = [row for row in topology.nodes if row.liveness is Liveness.DOWN]
    maintenance, failovers = (list_absences(topology, kind) for kind in (AbsenceKind.MAINTENANCE, AbsenceKind.FAILOVER))
    cluster_blocker, dead = _find_cluster_blocker(topology, down, live), []
    for row in down:
        spared_ms = (maintenance[row.node].until_ms or 0) if row.node in maintenance else 0
        due_ms = max(stamp_ms(row.liveness_since), spared_ms) + 1000 * GRACE.effective_value(topology)
        if not AUTOPILOT.effective_value(topology):
            waits_for = "autopilot is off"
        elif row.node in failovers:
            waits_for = "it is failed over and expected to return"
        elif now_ms < spared_ms:
            waits_for = f"it is in maintenance until {format_time(spared_ms)}"
        elif now_ms < due_ms:
            waits_for = f"its grace period ends at {format_time(due_ms)}"
        else:
            waits_for = cluster_blocker
        dead.append(DeadNode(row=row, due_ms=due_ms, waits_for=waits_for))
    return sorted(dead, key=lambda node: (node.due_ms, node.row.node))


def _find_cluster_blocker(topology: Topology, down: Sequence[NodeRow], live: Sequence[JobRow]) -> str:
    if job := next((job for job in live if job.kind.startswith(MOVING)), None):
        return f"{job.kind} is in progress: job {job_name(job.job)}"
    if len(down) > 1 and OUTAGE_SHARE * len(down) >= len(topology.nodes):
        return f"{len(down)} of {len(topology.nodes)} nodes are down, which looks like an outage"
    if sum(row.standing is NodeStanding.ACTIVE and row.liveness is Liveness.UP for row in topology.nodes) < NODES_MIN:
        return f"fewer than {NODES_MIN} working nodes would be left"
    return ""
