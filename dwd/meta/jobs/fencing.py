"""Makes shards refuse a job's commands from every node that ran the job before the current lease holder."""

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import GroupId
from dwd.meta.jobs.kinds import RunningJob


async def fence_shards(job: RunningJob, shards: Iterable[GroupId], *, seconds: float) -> bool:
    """Makes the shards refuse the job's previous runners, and returns whether every shard confirmed in time.

    A shard that was not reached learns of the new lease from the job's later commands.
    """
    unfenced = set(shards)

    async def fence_shard(shard: GroupId) -> None:
        with suppress(DwError, TimeoutError):  # a lost lease shows at the job's next write
            async with asyncio.timeout(seconds):
                await job.hold(shard)
            unfenced.remove(shard)

    async with asyncio.TaskGroup() as tasks:
        for shard in sorted(unfenced):
            _ = tasks.create_task(fence_shard(shard))
    return not unfenced
