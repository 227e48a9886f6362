"""Fences a job's previous runners out of the shards."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import GroupId
from dwd.meta.jobs.kinds import RunningJob


async def fence_shards(job: RunningJob, shards: Iterable[GroupId], *, seconds: float) -> bool:
    """Sends the lease to the shards, and returns whether all accepted it. The rest learn it from the job's commands."""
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
