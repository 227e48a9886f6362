"""Undoing a failover whose drill is gone."""

from contextlib import nullcontext, suppress
from pathlib import Path

import pytest

from dwd.base.errors import DwError
from dwd.base.ids import JobId
from dwd.features.drills.injections import Injection, advance_fault_revert, injections
from dwd.meta.core.control.job_rows import JobState
from dwd.regions.failover.kinds import failover_kinds
from tests.support.fakes.dr_node import dr_node
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.regions import federation


@pytest.mark.slow
async def test_clients_are_moved_back_only_when_the_drill_moved_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with federation(tmp_path, "eu", "us") as world:
        us, drill = world.sites[1], JobId(1)
        monkeypatch.setattr("tests.support.fakes.dr_node.object_node", lambda *_, **__: nullcontext(us.node))
        async with dr_node(tmp_path, lambda _: failover_kinds(us.parts.failover)) as node:

            async def undone() -> bool:
                with suppress(DwError):
                    return await advance_fault_revert(node.parts, drill)
                return False

            for by, stays in (("drill/j1", False), ("operator/op", True)):
                await injections(node.parts).put("j1", Injection(job=drill, what="moved", region="eu"))
                job, _ = await node.parts.jobs.start(
                    "region.failover",
                    {"region": "eu", "to": "us"},
                    agreed="",
                    force=False,
                    asked_by=by,
                    deadline=soon(),
                )
                assert (await node.ended(job)).state is JobState.DONE
                await world.eventually(undone)
                assert bool((await us.parts.failover.read_config()).region_by_name("eu").successor) == stays
