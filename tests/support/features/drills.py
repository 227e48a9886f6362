"""A cluster that runs a sample drill."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from dwd.base.ids import JobId, NodeId, job_name
from dwd.features.drills import cleanup
from dwd.features.drills import job as frame
from dwd.features.drills.archive import Archive
from dwd.features.drills.core.report import Report, Result
from dwd.features.drills.core.spec import KIND, DrillSpec
from dwd.features.drills.drill_run import DrillPlan, DrillRun
from dwd.features.drills.escrow import receive_identity
from dwd.features.drills.injections import Injection, injections
from dwd.features.drills.scratch import directory
from dwd.meta.core.control.commands import SetNodeStanding
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import NodeStanding
from tests.support.fakes.dr_node import DrNode, dr_node
from tests.support.fakes.meta_nodes import add_node, soon
from tests.support.fakes.waiting import PATIENCE_SECONDS, until

LIVE = {"scenario": "node-loss", "node": "n2"}


class Stage:
    """A scenario that does as it is told, and the node that it runs on."""

    node: DrNode
    holds, hangs, breaks, began, size, secret = True, False, False, False, 0, b""
    reasons: tuple[str, ...] = ()

    async def troubles(self) -> tuple[str, ...]:
        return self.reasons

    async def outline(self, order: DrillSpec) -> DrillPlan:
        return DrillPlan(scope=("it pretends",), scratch_bytes=self.size, repo=order.repo)

    async def play(self, drill: DrillRun, scratch: object) -> None:
        if drill.spec.live:
            made = Injection(job=drill.job.id, what="n2 is out", node=NodeId(2))
            await injections(drill.dr).put(drill.report.job, made, fence=drill.job.fence)
            await drill.job.control(SetNodeStanding(node=NodeId(2), standing=NodeStanding.DRAINING))
        if drill.spec.scenario == "key-loss":
            self.secret = await receive_identity(drill)
        await drill.note("harm was done")
        self.began = True
        if self.hangs:
            await asyncio.Event().wait()
        if self.breaks:
            raise KeyError("a defect")
        drill.check("all is there", self.holds, "it looked")
        drill.record_rto("at once")
        drill.record_rpo(0 if drill.spec.live else 2_000, "by decree")

    async def hanging(self) -> JobId:
        self.hangs = True
        job = await self.node.start(KIND, **LIVE)
        await until(lambda: self.began and self.node.parts.meta.view.has_records("drill.injection"))
        assert not await self.is_clean()
        return job

    async def report(self, job: JobId) -> Report:
        row = await self.node.ended(job)
        report = await Archive(self.node.parts).get_report(job_name(job))
        assert (row.state is JobState.DONE) == (report.result is Result.PASSED)
        assert await self.is_clean()
        return report

    async def is_clean(self) -> bool:
        parts = self.node.parts
        node = (await parts.meta.read(GetTopology(), deadline=soon())).node(NodeId(2))
        return node.standing is NodeStanding.ACTIVE and not [one async for one in injections(parts).each()]


@pytest.fixture
async def stage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Stage]:
    monkeypatch.setattr(frame, "LOOK_SECONDS", 0.01)
    monkeypatch.setattr(directory, "KEPT_FREE_SHARE", 0)
    monkeypatch.setattr(cleanup, "STOP_SECONDS", PATIENCE_SECONDS)
    monkeypatch.setattr("dwd.meta.jobs.core.spread.TURN_SECONDS", 0)
    monkeypatch.setattr("dwd.meta.jobs.runner.JobRunner.idle_seconds", 0.05)
    made = Stage()
    async with dr_node(tmp_path, lambda parts: [frame.DrillKind(parts, lambda _: made, made.troubles)]) as made.node:
        await made.node.parts.meta.control(add_node(2), deadline=soon())
        yield made
