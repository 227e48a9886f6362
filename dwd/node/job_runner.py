"""Builds the worker that runs jobs on this node. `feature_host` registers the job kinds with it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import structlog

from dwd.meta.client import MetaClient
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.jobs.runner import JobRunner
from dwd.node.context import NodeContext
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.node")


@asynccontextmanager
async def open_job_runner(context: NodeContext, meta: MetaClient) -> AsyncIterator[JobRunner]:
    """Yields the job runner, and releases the leases of its running jobs on exit."""
    async with Tasks("jobs", _log_failure) as tasks:
        node = context.identity.node_id
        runner = JobRunner(node=node, meta=meta, kinds=(), tasks=tasks, clock=context.clock, rng=context.rng)
        with runner.register_gauges():
            yield runner


def is_finalizing(meta: MetaClient) -> bool:
    """Returns whether any node is running the job that finalizes an upgrade."""
    return any(row.kind == "upgrade.finalize" and row.state is JobState.RUNNING for row in meta.view.live_jobs())


def _log_failure(name: str, error: BaseException) -> None:
    """Logs an unexpected error. The job's lease expires, and another node takes over."""
    _log.error("running a job failed", task=name, exc_info=error)
