"""A node in one process with what disaster recovery needs: real metadata, objects and jobs, and blocks on a shelf."""

from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

from dwd.api.plugins.registry import CATALOGUE
from dwd.base.ids import ClusterId, JobId, NodeId
from dwd.features.backup import startup, wiring
from dwd.features.backup.context import DrContext, dr_context
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.state import Part
from dwd.meta.jobs.kinds import JobKind
from dwd.meta.jobs.runner import JobRunner
from dwd.meta.jobs.store import JobStore
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.clock import SystemRng
from dwd.runtime.config.paths import Paths
from dwd.runtime.observability.health import Health
from dwd.runtime.pacing import PACE_FULL
from dwd.runtime.tasks import Tasks
from dwd.runtime.workers import WorkerRunner
from tests.support.fakes.features import FakeContext
from tests.support.fakes.meta_nodes import CLOCK, CLUSTER, soon
from tests.support.fakes.object_node import ObjectNode, object_node

JOB_SECONDS = 180.0
"""A job that is broken off after every write syncs hundreds of files, and a lease that lapses takes a while too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DrNode:
    """`workers` runs the jobs, and whatever a test adds."""

    node: ObjectNode
    parts: DrContext
    workers: WorkerRunner

    async def start(self, kind: str, /, **arguments: str) -> JobId:
        book = self.parts.jobs
        return (await book.start(kind, arguments, agreed="", force=False, asked_by="operator/op", deadline=soon()))[0]

    async def ended(self, job: JobId) -> JobRow:
        """Returns the job once it is over, however it ended."""
        rows = [row async for row in self.parts.jobs.watch(job, deadline=self.parts.deadline(JOB_SECONDS))]
        assert rows[-1].is_finished, rows[-1]
        return rows[-1]

    async def run(self, kind: str, /, **arguments: str) -> JobRow:
        return await self.ended(await self.start(kind, **arguments))


@asynccontextmanager
async def dr_node(
    root: Path,
    kinds_of: Callable[[DrContext], Iterable[JobKind]] = lambda _: (),
    *,
    cluster: ClusterId = CLUSTER,
    shards: int = 1,
) -> AsyncIterator[DrNode]:
    async with (
        object_node(root, cluster=cluster, shards=shards) as node,
        add_dr_parts(node, root, kinds_of, cluster) as made,
    ):
        yield made


@asynccontextmanager
async def add_dr_parts(
    node: ObjectNode, root: Path, kinds_of: Callable[[DrContext], Iterable[JobKind]], cluster: ClusterId
) -> AsyncIterator[DrNode]:
    failures: list[BaseException] = []
    async with Tasks("dr", lambda _, e: failures.append(e)) as tasks:
        meta, rng = node.meta, SystemRng()
        portable = frozenset(name for name, setting in CATALOGUE.items() if setting.portable)
        parts = DrContext(
            portable=portable,
            local=frozenset(CATALOGUE) - portable,
            cluster=cluster,
            node=NodeId(1),
            objects=node.context,
            ring=node.ring,
            remotes=Remotes(meta=meta, ring=node.ring, clock=CLOCK, rng=rng),
            scratch=root / "scratch",
            jobs=JobStore(meta=meta, kinds=(), clock=CLOCK),
        )
        kinds = tuple(kinds_of(parts))
        for kind in kinds:
            parts.jobs.add(kind)
        workers = WorkerRunner(tasks, CLOCK, rng)
        runner = JobRunner(node=parts.node, meta=meta, kinds=kinds, tasks=tasks, clock=CLOCK, rng=rng)
        workers.add(runner, pace=PACE_FULL)
        meta.view.watch(lambda: workers.wake(runner.name), frozenset({Part.JOBS}))
        try:
            yield DrNode(node=node, parts=parts, workers=workers)
        finally:
            await tasks.close()
            await parts.remotes.close()
    assert not failures


def backup_kinds(parts):
    """Starts the backup feature as a node does, and returns its job kinds."""
    components = {dr_context: parts, JobRunner: SimpleNamespace()}
    paths = Paths(identity=parts.scratch, data=parts.scratch)
    context = FakeContext(meta=parts.meta, health=Health(), paths=paths, components=components)
    kinds = wiring.job_kinds(context)
    startup.start(context)  # last, so that requests pass through LazyRestores, as on a node that runs no job
    return kinds
