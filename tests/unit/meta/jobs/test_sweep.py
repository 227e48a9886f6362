"""Shards are told only of jobs that have really ended."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

from dwd.meta.core.fencing import Fence
from dwd.meta.core.shard.commands import SweepFences
from dwd.meta.core.shard.queries import FencesAnswer
from dwd.meta.jobs.sweep import FenceSweeper

RUNNING, ENDED, JUST_STARTED = 1, 2, 3


async def test_job_keeps_its_fence_when_it_starts_during_a_sweep():
    async def list_jobs(query, *, deadline):
        return SimpleNamespace(jobs=[SimpleNamespace(job=ENDED if query.over else RUNNING)])

    fences = FencesAnswer(floor=0, fences=tuple(Fence(job=job, epoch=1) for job in (RUNNING, ENDED, JUST_STARTED)))
    meta = Mock(shards=lambda: [7], read=list_jobs, read_group=AsyncMock(return_value=fences), shard=AsyncMock())
    await FenceSweeper(meta=meta, clock=Mock(monotonic=lambda: 0.0)).work()
    assert meta.shard.await_args.args == (7, SweepFences(over=(ENDED,), below=RUNNING))
