"""Runs the features (plugins) on a node. A job kind or a worker is loaded when it first has something to do."""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from typing import Any

from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec
from dwd.base.errors import Busy, InvariantViolation
from dwd.base.ids import JobId
from dwd.features.context import FeatureContext
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.kinds import JobKind, JobPlan, Queued, ReplacesObjects, RunningJob
from dwd.meta.jobs.runner import JobRunner
from dwd.runtime import lazy
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress, Worker, read_quiet_seconds

UNUSED_SECONDS = 30.0
"""How often a worker that is not loaded checks whether it is needed.

Changes in the control Raft group, which holds the cluster-wide state, also trigger a check.
"""


def preload_features(features: Iterable[Feature]) -> None:
    """Imports each feature's `start` function early, so that a standby daemon can replace the running one quickly."""
    for feature in features:
        if feature.start:
            lazy.load_now(feature.start)


async def start_features(context: FeatureContext, features: Iterable[Feature]) -> None:
    """Starts the features, which stop when `context.stack` unwinds. Call this before the node listens."""
    for feature in features:
        for spec in feature.jobs:
            kind = LazyJobKind(spec, context)
            context.jobs.add(kind)
            context.get(JobRunner).add(kind, endless=spec.endless)
        if feature.start:
            await context.build(feature.start)


async def start_workers(
    context: FeatureContext, features: Iterable[Feature], *, before_drain: AsyncExitStack, after_drain: AsyncExitStack
) -> None:
    """Starts the workers that the features declare.

    Workers that call the listeners stop when `before_drain` unwinds, before the listeners drain. The others stop when
    `after_drain` unwinds.
    """
    specs = [spec for feature in features for spec in feature.workers if spec.exists(context)]
    await after_drain.enter_async_context(_run_workers(context, (item for item in specs if not item.calls_listeners)))
    await before_drain.enter_async_context(_run_workers(context, (item for item in specs if item.calls_listeners)))


@asynccontextmanager
async def _run_workers(context: FeatureContext, specs: Iterable[WorkerSpec]) -> AsyncIterator[None]:
    runner, view = context.workers, context.meta.view
    workers = [LazyWorker(spec, context) for spec in specs]

    def wake_due() -> None:
        for worker in workers:
            if worker.is_due():
                runner.wake(worker.name)
                with suppress(Busy):  # a paused worker is built too, because its gauges raise alerts
                    _ = loads.spawn(worker.load(), name=worker.name)

    # A load that fails here is repeated and reported by `LazyWorker.work`.
    async with Tasks("loads", lambda _name, _error: None) as loads, AsyncExitStack() as stack:
        for worker in workers:
            runner.add(worker, pace=worker.spec.pace)
            stack.push_async_callback(runner.stop, worker.name)
            stack.callback(view.watch_throttled(partial(runner.wake, worker.name), worker.spec.wakes_on))
        stack.callback(view.watch_throttled(wake_due, frozenset(Part) - {Part.EVENTS, Part.OUTLOOK}))
        yield


class LazyWorker:
    """A `Worker` that idles until `spec.when` returns True, and then builds and runs the real worker."""

    def __init__(self, spec: WorkerSpec, context: FeatureContext) -> None:
        self.name, self.spec, self._context = spec.name, spec, context
        self._worker: Worker | None = None

    @property
    def idle_seconds(self) -> float:
        return UNUSED_SECONDS if self._worker is None else self._worker.idle_seconds

    def is_due(self) -> bool:
        """Returns whether the real worker is needed and not built yet."""
        context = self._context
        return self._worker is None and context.meta.view.topology_or_none() is not None and self.spec.when(context)

    async def load(self) -> None:
        if self.is_due():
            self._worker = await _build_from_spec(self.spec, self._context)

    @property
    def quiet_seconds(self) -> float:
        return UNTIL_CHANGE if self._worker is None else read_quiet_seconds(self._worker)

    async def work(self) -> Progress:
        """Builds the real worker if it is due, and runs one of its steps if it exists."""
        await self.load()
        return Progress.IDLE if self._worker is None else await self._worker.work()


class LazyJobKind:
    """A proxy that builds the real job kind when it is needed, and delegates `JobKind` and `Queued` calls to it."""

    def __init__(self, spec: JobSpec, context: FeatureContext) -> None:
        self.name, self._context = spec.name, context
        self._kind: Callable[[], Awaitable[JobKind]] = partial(_build_from_spec, spec, context)

    async def load(self) -> JobKind:
        return await self._kind()

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        """Plans the job. Without `force`, refuses one that would change the files of a repository, tier or anchor."""
        kind = await self._kind()
        plan = await kind.plan(arguments, force=force)
        if not force and isinstance(kind, ReplacesObjects) and (location := kind.locate_changes(arguments)):
            await (await lazy.load("dwd.api.admin.reservations:require_unreserved_keys"))(self._context, *location)
        return plan

    async def queued(self, job: JobId, arguments: Mapping[str, str]) -> None:
        if isinstance(kind := await self._kind(), Queued):
            await kind.queued(job, arguments)

    async def run(self, job: RunningJob) -> None:
        await (await self._kind()).run(job)

    async def verify(self, job: RunningJob) -> None:
        await (await self._kind()).verify(job)

    async def cancelled(self, job: RunningJob) -> None:
        """Passes the job's cancellation to the real job kind."""
        await (await self._kind()).cancelled(job)


async def _build_from_spec(spec: JobSpec | WorkerSpec, context: FeatureContext) -> Any:
    for component in await context.build(spec.build):
        if component.name == spec.name:
            return component
    raise InvariantViolation(f"{spec.build} does not build {spec.name}")
