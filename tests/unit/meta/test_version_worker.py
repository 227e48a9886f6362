"""When the leaders of groups raise their active version."""

from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex
from dwd.meta.core.migrations.commands import GetLedger, Ledger, LedgerRow
from dwd.meta.core.versions import BEFORE_MIGRATIONS
from dwd.meta.workers.version import VersionWorker
from dwd.runtime.worker import Progress
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.rows import node_row, topology

OLD = BEFORE_MIGRATIONS
SHARD, ELSEWHERE = GroupId(1), GroupId(2)


class Cluster:
    """Host and client of one node that leads control and a shard. The shards are one version behind."""

    def __init__(self) -> None:
        self.view = SimpleNamespace(topology=lambda: topology(node_row(1)))
        self.versions = {CONTROL_GROUP: OLD + 1, SHARD: OLD, ELSEWHERE: OLD}
        self.asked: list[tuple[GroupId, int]] = []
        self.failing: dict[GroupId, Exception] = {}
        self.by, self.finalizing, self.control_has = "", False, 1
        self.lowered_to = 0
        """What control says itself, where the copy here is behind."""
        me: Any = self
        self.worker = VersionWorker(host=me, client=me, clock=ManualClock(), finalizing=lambda: self.finalizing)

    def groups(self) -> tuple[GroupId, ...]:
        return tuple(self.versions)

    def leads(self, group: GroupId) -> bool:
        return group != ELSEWHERE

    def version(self, group: GroupId) -> int:
        return self.versions[group]

    async def read_group(self, group: GroupId, _query: GetLedger, *, deadline: float) -> Ledger:
        row = LedgerRow(number=self.control_has, name="first", checksum="", by="ann", started_unix_ms=0)
        return Ledger(version=self.lowered_to or self.versions[group], index=LogIndex(1), rows=(row,))

    async def set_version(self, group: GroupId, version: int, *, deadline: float, by: str) -> None:
        assert deadline > 0
        self.by = by
        self.asked.append((group, version))
        if group in self.failing:
            raise self.failing[group]
        self.versions[group] = version


async def test_other_groups_are_raised_when_one_cannot_be() -> None:
    cluster = Cluster()
    cluster.versions[GroupId(3)] = OLD
    cluster.failing[SHARD] = Unavailable("meta.unreachable", "no leader")
    with pytest.raises(Unavailable):
        await cluster.worker.work()
    assert cluster.versions[GroupId(3)] == OLD + 1


async def test_worker_rests_when_another_leader_raised_the_group() -> None:
    cluster = Cluster()
    cluster.failing = {group: Conflict("meta.version_active", "it is") for group in (CONTROL_GROUP, SHARD)}
    assert await cluster.worker.work() is Progress.IDLE


async def test_groups_follow_control_in_the_name_of_whoever_finalised() -> None:
    cluster = Cluster()
    cluster.versions[CONTROL_GROUP] = OLD + 1
    assert await cluster.worker.work() is Progress.BUSY
    assert (cluster.asked, cluster.by) == ([(SHARD, OLD + 1)], "ann")


async def test_groups_are_left_to_the_job_and_nobody_is_named_for_another_versions_migration() -> None:
    cluster = Cluster()
    cluster.versions[CONTROL_GROUP], cluster.finalizing, cluster.control_has = OLD + 1, True, 0
    assert await cluster.worker.work() is Progress.IDLE
    cluster.finalizing = False
    assert await cluster.worker.work() is Progress.BUSY
    assert cluster.by == VersionWorker.name


async def test_group_stays_down_when_the_copy_of_control_has_not_heard_of_a_rollback() -> None:
    cluster = Cluster()
    cluster.versions[CONTROL_GROUP], cluster.lowered_to = OLD + 1, OLD
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.asked == []


async def test_worker_tells_when_a_migration_fails() -> None:
    cluster = Cluster()
    cluster.failing[SHARD] = Conflict("migration.failed", "it does")
    with pytest.raises(Conflict, match="it does"):
        await cluster.worker.work()
