"""Kills the runner before and after each kind of change, for jobs that need real metadata and a repository.

`harness.survive` cannot run those, because its cluster has neither objects nor threads. Here one job meets all the
kills in turn. After each, a new lease goes on from nothing but the job's row.
"""

import asyncio
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import pytest

from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.meta.client import MetaClient
from dwd.meta.jobs.leased import LeasedJob
from dwd.meta.jobs.runner import JobRunner
from tests.support.fakes.dr_node import DrNode

_RUNNING: ContextVar[tuple[LeasedJob, Any] | None] = ContextVar("running", default=None)


def kill_at_each_change(patch: pytest.MonkeyPatch, node: DrNode, kind: str) -> set[tuple[object, ...]]:
    """Returns the places at which jobs of this kind were killed: (job, step, change, "before" or "after")."""
    kills: set[tuple[object, ...]] = set()
    real_body = JobRunner._run_steps

    async def body(runner: JobRunner, job: LeasedJob, *, taken_over: bool) -> None:
        _RUNNING.set((job, asyncio.current_task()) if job.kind == kind else None)
        await real_body(runner, job, taken_over=taken_over)

    async def kill_once(change: object, when: str) -> None:
        if running := _RUNNING.get():
            job, task = running
            if not job.lost_reason and (place := (job.id, job.step, change, when)) not in kills:
                kills.add(place)
                job.mark_lease_lost("was killed")
                task.cancel()
                await asyncio.Event().wait()

    def intercept(owner: type, method: str, name_of: Callable[..., object]) -> None:
        async def change(self: object, *given: Any, **more: Any) -> Any:
            await kill_once(name := (method, name_of(*given)), "before")
            answer = await real(self, *given, **more)
            await kill_once(name, "after")
            return answer

        real = getattr(owner, method)
        patch.setattr(owner, method, change)

    async def run(runner: JobRunner, job: LeasedJob, *, taken_over: bool) -> None:
        await real_run(runner, job, taken_over=taken_over)
        node.workers.wake(runner.name)

    real_run = JobRunner._run
    patch.setattr(JobRunner, "_run", run)
    patch.setattr(JobRunner, "_run_steps", body)
    patch.setattr("dwd.meta.jobs.core.spread.TURN_SECONDS", 0)
    intercept(MetaClient, "control", _name)
    intercept(MetaClient, "shard", lambda _, command: _name(command))
    for method in ("put", "delete", "hold"):
        intercept(DirectoryTarget, method, lambda path, *_: path.partition("/")[0])
    return kills


def _name(command: object) -> tuple[object, ...]:
    records = getattr(command, "records", (command,))
    return type(command).__name__, getattr(command, "job", 0), *(getattr(one, "path", "") for one in records)
