"""Tells shards which jobs have ended.

The shards then refuse late commands from those jobs, and can delete the jobs' fencing tokens.
"""

from dwd.base.clock import Clock
from dwd.base.ids import JobId
from dwd.meta.core.control.queries import ListJobs
from dwd.meta.core.shard.commands import SweepFences
from dwd.meta.core.shard.queries import GetFences
from dwd.meta.jobs.ports import JobMeta
from dwd.runtime.worker import UNTIL_CHANGE, Progress

ASK_SECONDS = 10.0


class FenceSweeper:
    """Removes the fencing tokens of finished jobs from the shards that this node leads.

    It checks the shards while any job is unfinished, and after a job ends or leadership changes.
    """

    name = "jobs.sweep"
    idle_seconds = 20.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, meta: JobMeta, clock: Clock) -> None:
        self._meta = meta
        self._clock = clock
        self._swept_below: dict[int, JobId] = {}
        """Maps each shard that this node leads to a job ID. The fencing tokens of all earlier jobs are removed."""

    async def work(self) -> Progress:
        """Tells each shard that this node leads which jobs have ended."""
        led_shards = [group for group in self._meta.shards() if self._meta.leads(group)]
        self._swept_below = {group: self._swept_below[group] for group in led_shards if group in self._swept_below}
        deadline = self._clock.monotonic() + ASK_SECONDS
        if not led_shards:
            return Progress.IDLE
        page = await self._meta.read(ListJobs(over=True, limit=1), deadline=deadline)
        newest = page.jobs[0].job if page.jobs else JobId(0)
        live = {row.job for row in (await self._meta.read(ListJobs(), deadline=deadline)).jobs}
        below = JobId(min([*live, newest + 1]))
        for group in led_shards:
            if self._swept_below.get(group, JobId(-1)) >= below and not live:
                continue
            shard_fences = await self._meta.read_group(group, GetFences(), deadline=deadline)
            # A job after `newest` may have started since `live` was read.
            ended_jobs = tuple(f.job for f in shard_fences.fences if below <= f.job <= newest and f.job not in live)
            if ended_jobs or shard_fences.floor < below:
                _ = await self._meta.shard(group, SweepFences(over=ended_jobs, below=below), deadline=deadline)
            self._swept_below[group] = below
        return Progress.IDLE
