"""Spreads jobs over nodes. Every node computes the same ranking of nodes for each job.

The first node requests the job's lease immediately, the second after one turn (TURN_SECONDS), and so on. Nodes
therefore rarely compete, and need no coordinator. The control Raft group still decides who gets the lease. The ranking
only avoids refused requests and balances the load.
"""

import hashlib
from collections import Counter
from collections.abc import Collection, Sequence

from dwd.base.ids import JobId, NodeId
from dwd.meta.core.control.job_rows import LEASABLE, JobRow

TURN_SECONDS = 1.0
TURNS_MAX = 8
"""The most turns that a node waits before requesting a lease, however low it ranks."""


def can_lease(row: JobRow, node: NodeId, now_ms: int, up: Collection[NodeId]) -> bool:
    """Returns whether the node would be granted the job's lease, judging by this node's copy of the job's row."""
    free = row.runner in {0, node} or row.lease_until < now_ms or row.runner not in up
    return row.state in LEASABLE and free


def lease_delay_seconds(row: JobRow, node: NodeId, *, rows: Sequence[JobRow], up: Collection[NodeId]) -> float:
    """Returns how long `node` waits before it requests the job's lease.

    Nodes that run the fewest jobs go first. A node that let the lease expire goes last.
    """
    running = Counter(other_job.runner for other_job in rows if other_job.job != row.job)
    order = sorted(up, key=lambda n: (n == row.runner, running[n], _compute_tiebreaker(row.job, row.epoch, n)))
    turn = order.index(node) if node in order else len(order)
    return TURN_SECONDS * min(turn, TURNS_MAX)


def _compute_tiebreaker(job: JobId, epoch: int, node: NodeId) -> bytes:
    return hashlib.blake2b(f"{job} {epoch} {node}".encode(), digest_size=8).digest()
