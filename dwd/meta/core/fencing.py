"""Defines fencing tokens for background jobs. Each command that a job sends carries the job's ID and lease epoch.

A job runner may pause until its lease has expired, and then resume while another runner has the job. The control Raft
group knows each job's current lease, and refuses commands with any other lease. A shard remembers the highest epoch
that it has seen for each job, and refuses lower epochs.

Source: Kleppmann, "How to do distributed locking" (fencing tokens).
"""

from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, job_name

FENCED = "job.fenced"
"""The error code for a stale lease. A runner that gets it has lost the job, and must stop."""


@frozen
class Fence:
    """The job a command belongs to, and the epoch of the lease its sender holds."""

    job: JobId
    epoch: int


def make_fenced_error(fence: Fence, epoch: int) -> Conflict:
    """Returns the error for a stale lease. `epoch` is the current epoch, or 0 if the job has ended."""
    now = f"it stands at epoch {epoch}" if epoch else "it is over"
    return Conflict(FENCED, f"job {job_name(fence.job)} is no longer run under epoch {fence.epoch}: {now}")
