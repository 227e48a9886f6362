"""Checks and stores the fencing tokens of jobs, so that a shard rejects commands from stale runners.

A job's runner is the node that holds its lease, and the fencing token is the lease's epoch. The table `fences` has the
highest epoch that the shard has seen for each job. A finished job gets the epoch OVER, which exceeds all others.

All jobs with IDs below the counter `job_floor` have finished, and their commands are rejected without a lookup. A job's
row is deleted only once its ID is below that counter, so even a very late command is rejected.

If the table has FENCES_MAX rows, new jobs are refused until SweepFences deletes some.
"""

from dwd.base.errors import Busy
from dwd.base.ids import JobId
from dwd.meta.core.fencing import Fence, make_fenced_error
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import SweepFences
from dwd.meta.core.shard.queries import FencesAnswer
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.tx import At, Reader

FENCES_MAX = 10_000
OVER = 1 << 62
FLOOR = "job_floor"


def check(shard: Shard, fence: Fence) -> None:
    """Checks that a command comes from its job's current runner.

    Raises Conflict job.fenced for a stale runner, or Busy job.fences if the table of fencing tokens is full.
    """
    if fence.job < read_job_floor(shard):
        raise make_fenced_error(fence, 0)
    known = shard.tx.row("SELECT epoch FROM fences WHERE job = ?", (fence.job,))
    if known is not None:
        if known[0] > fence.epoch:
            raise make_fenced_error(fence, 0 if known[0] == OVER else known[0])
        return
    count = shard.tx.row("SELECT count(*) FROM fences") or (0,)
    if count[0] >= FENCES_MAX:
        raise Busy("job.fences", f"this shard remembers {FENCES_MAX} jobs, and there are older ones than they")


def store_fence(shard: Shard, fence: Fence) -> None:
    """Stores the job's fencing token, unless a newer one is stored. Call `check` first."""
    shard.tx.run(
        "INSERT INTO fences VALUES (?1, ?2) ON CONFLICT DO UPDATE SET epoch = ?2 WHERE epoch < ?2",
        (fence.job, fence.epoch),
    )


def hold_fence(at: At) -> Receipt:
    """Applies HoldFence, a no-op. The command exists only to deliver its fencing token to the shard."""
    return Receipt(index=at.index, stamp=at.stamp)


def sweep_fences(shard: Shard, command: SweepFences, at: At) -> Receipt:
    above = max(command.below, read_job_floor(shard))
    shard.tx.run("UPDATE counters SET value = ?1 WHERE name = ?2 AND value <> ?1", (above, FLOOR))
    shard.tx.run("DELETE FROM fences WHERE job < ?", (above,))
    removed = shard.tx.changed()
    shard.trackers.close(command.over, below=above)
    for job in command.over:
        shard.tx.run("UPDATE fences SET epoch = ?1 WHERE job = ?2 AND epoch <> ?1", (OVER, job))
    return Receipt(index=at.index, stamp=at.stamp, count=removed)


def read_job_floor(shard: Shard) -> int:
    job_floor: int = (shard.tx.row("SELECT value FROM counters WHERE name = ?", (FLOOR,)) or (0,))[0]
    return job_floor


def list_fences(reader: Reader) -> FencesAnswer:
    floor = reader.row("SELECT value FROM counters WHERE name = ?", (FLOOR,)) or (0,)
    rows = reader.rows("SELECT job, epoch FROM fences WHERE epoch < ? ORDER BY job", (OVER,))
    return FencesAnswer(floor=JobId(floor[0]), fences=tuple(Fence(job=JobId(job), epoch=epoch) for job, epoch in rows))
