"""Migrations on real consensus and real databases: rehearsals, and the logs that the way back leaves."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from dwd.base.errors import Busy
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.migrations.local import COPY, LocalMigrations
from dwd.features.upgrade.migrations.ports import NodeVersions
from dwd.meta.core.control.commands import UpdateNode
from dwd.meta.core.versions import NEWEST, OLDEST
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.store.dry_run import DryRunResult
from dwd.runtime.os_files import OsFiles
from tests.migrations.populations import put
from tests.migrations.samples import CAPITALS, NEXT, binary
from tests.support.fakes.meta_nodes import CLOCK, SHARD, Node, add_node, running, soon
from tests.support.fakes.solo_job import SoloJob

KNOWN = binary(CAPITALS)


class DirectNodes:
    """`MigratingNodes` without a wire."""

    def __init__(self, nodes: Mapping[NodeId, Node], scratch: Path) -> None:
        self.local = {
            number: LocalMigrations(
                host=node.host, databases=node.databases, files=OsFiles(), scratch=scratch, clock=CLOCK, known=KNOWN
            )
            for number, node in nodes.items()
        }

    async def tell(self, node: NodeId) -> NodeVersions:
        return self.local[node].tell()

    async def rehearse(self, node: NodeId, group: GroupId, version: int) -> DryRunResult:
        return await self.local[node].rehearse(group, version)

    async def cut_logs(self, node: NodeId, marks: Mapping[GroupId, LogIndex]) -> None:
        await self.local[node].cut_logs(marks)


@pytest.mark.slow
async def test_dry_run_changes_nothing_and_no_log_keeps_a_later_entry_after_the_way_back(tmp_path: Path) -> None:
    """The runner has no replica of the shard, so only the shard itself can tell it the shard's version."""
    job: Any = SoloJob(JobPlan(steps=("all",)), {})
    job.fence = None
    (scratch := tmp_path / "scratch").mkdir()
    (scratch / f"{COPY}-journal").write_bytes(b"left by a crash")
    async with running(tmp_path, 3, shard_voters=2, versions=dict.fromkeys((1, 2, 3), KNOWN)) as nodes:
        meta, direct = nodes[NodeId(3)].client, DirectNodes(nodes, scratch)
        for row in map(add_node, nodes):
            said = UpdateNode(node=row.node, addresses=row.addresses, domain=row.domain, version_newest=NEXT)
            await meta.control(said, deadline=soon())
        for group in (CONTROL_GROUP, SHARD):
            for version in range(OLDEST, NEWEST - 1):
                await meta.set_version(group, version + 1, deadline=soon())
        for key in "abc":
            await meta.keyed(put(key), deadline=soon())
        engine = MigrationEngine(meta=meta, nodes=direct, clock=CLOCK, known=KNOWN)
        await engine.require_ready()

        dry = await engine.dry_run()
        assert (dry.groups, dry.rows, dry.faults, list(scratch.iterdir())) == (1, 3, (), [])
        assert {one.version for one in (await engine.read_migration_histories()).values()} == {NEWEST - 1}

        await engine.activate(job, by="ann")
        await engine.migrate_rows(job, by="ann", rows_per_second=1_000)
        raised = await engine.read_migration_histories()
        assert (job.done, {one.version for one in raised.values()}) == (3, {NEXT})

        await engine.go_back(job, NEWEST - 1)
        for node in nodes.values():
            for status in map(node.host.status, node.host.groups()):
                assert status.version == NEWEST - 1
                assert status.first > raised[status.group].index + 2, "the entries that lowered it are gone too"
        with pytest.raises(Busy, match="replica of group 1"):
            await direct.cut_logs(NodeId(1), {CONTROL_GROUP: LogIndex(1)})
