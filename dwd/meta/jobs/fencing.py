"""Has the shards refuse a job's earlier runners."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import DwError
from dwd.base.ids import GroupId
from dwd.meta.jobs.kinds import RunningJob


async def fence_shards(job: RunningJob, shards: Iterable[GroupId], *, seconds: float) -> bool:
    """Tells the shards the job's lease, and returns whether all took it. The others learn it from its first command."""
    left = set(shards)

    async def tell(shard: GroupId) -> None:
        with suppress(DwError, TimeoutError):  # a lost lease shows at the job's next write
            async with asyncio.timeout(seconds):
                await job.hold(shard)
            left.remove(shard)

    async with asyncio.TaskGroup() as tasks:
        for shard in sorted(left):
            _ = tasks.create_task(tell(shard))
    return not left
