"""When the leaders of groups raise their active version."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, Stamp
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.migrations.commands import GetLedger, Ledger, LedgerRow
from dwd.meta.core.versions import AUTOMATIC, NEWEST
from dwd.meta.workers.version import VersionWorker
from dwd.runtime.worker import Progress
from tests.support.fakes.manual_clock import ManualClock
from tests.support.node.rows import node_row, topology

SHARD, ELSEWHERE = GroupId(1), GroupId(2)


class Cluster:
    """Host and client of one node that leads control and a shard. `known`: what each node says it knows."""

    def __init__(self, *known: int, limit: str = "", newest: int = 9) -> None:
        settings = (SettingRow(name="version_max", value=limit, changed=Stamp(1)),) if limit else ()
        nodes = [node_row(n, version_newest=version) for n, version in enumerate(known, start=1)]
        self.view = SimpleNamespace(topology=lambda: replace(topology(*nodes), settings=settings))
        self.versions = {CONTROL_GROUP: 1, SHARD: 1, ELSEWHERE: 1}
        self.asked: list[tuple[GroupId, int]] = []
        self.failing: dict[GroupId, Exception] = {}
        self.by, self.finalizing, self.control_has = "", False, 1
        self.lowered_to = 0
        """What control says itself, where the copy here is behind."""
        me: Any = self
        self.worker = VersionWorker(
            host=me, client=me, clock=ManualClock(), newest=newest, finalizing=lambda: self.finalizing
        )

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


@pytest.mark.parametrize(
    ("known", "limit", "newest"),
    [((2, 2, 1), "", 9), ((1,), "", 9), ((), "", 9), ((2, 2), "1", 9), ((2, 2), "0", 9), ((3, 3), "", 1)],
    ids=["one node does not", "own row does not", "nobody known", "held back", "held back to none", "binary does not"],
)
async def test_version_stays_when_not_all_know_the_next_or_the_setting_forbids(
    known: tuple[int, ...], limit: str, newest: int
) -> None:
    cluster = Cluster(*known, limit=limit, newest=newest)
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.asked == []


async def test_groups_led_here_go_up_by_single_steps_when_all_nodes_know_the_next() -> None:
    cluster = Cluster(3, 4, 3)
    assert await cluster.worker.work() is Progress.BUSY
    assert cluster.versions == {CONTROL_GROUP: 2, SHARD: 2, ELSEWHERE: 1}
    assert await cluster.worker.work() is Progress.BUSY
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.asked == [(CONTROL_GROUP, 2), (SHARD, 2), (CONTROL_GROUP, 3), (SHARD, 3)]


async def test_groups_go_up_to_the_setting_when_all_nodes_know_more() -> None:
    cluster = Cluster(5, 5, limit="2")
    await cluster.worker.work()
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.versions[SHARD] == 2


async def test_other_groups_are_raised_when_one_cannot_be() -> None:
    cluster = Cluster(2)
    cluster.failing[CONTROL_GROUP] = Unavailable("meta.unreachable", "no leader")
    with pytest.raises(Unavailable):
        await cluster.worker.work()
    assert cluster.versions[SHARD] == 2


async def test_worker_rests_when_another_leader_raised_the_group() -> None:
    cluster = Cluster(2)
    cluster.failing = {group: Conflict("meta.version_active", "it is") for group in (CONTROL_GROUP, SHARD)}
    assert await cluster.worker.work() is Progress.IDLE


def _all_upgraded() -> Cluster:
    cluster = Cluster(NEWEST, NEWEST, newest=NEWEST)
    cluster.versions = dict.fromkeys(cluster.versions, AUTOMATIC)
    return cluster


async def test_groups_stay_at_the_first_release_until_the_upgrade_is_finalised() -> None:
    cluster = _all_upgraded()
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.asked == []


async def test_groups_follow_control_in_the_name_of_whoever_finalised() -> None:
    cluster = _all_upgraded()
    cluster.versions[CONTROL_GROUP] = AUTOMATIC + 1
    assert await cluster.worker.work() is Progress.BUSY
    assert (cluster.asked, cluster.by) == ([(SHARD, AUTOMATIC + 1)], "ann")


async def test_groups_are_left_to_the_job_and_nobody_is_named_for_another_versions_migration() -> None:
    cluster = _all_upgraded()
    cluster.versions[CONTROL_GROUP], cluster.finalizing, cluster.control_has = AUTOMATIC + 1, True, 0
    assert await cluster.worker.work() is Progress.IDLE
    cluster.finalizing = False
    assert await cluster.worker.work() is Progress.BUSY
    assert cluster.by == VersionWorker.name


async def test_group_stays_down_when_the_copy_of_control_has_not_heard_of_a_rollback() -> None:
    cluster = _all_upgraded()
    cluster.versions[CONTROL_GROUP], cluster.lowered_to = AUTOMATIC + 1, AUTOMATIC
    assert await cluster.worker.work() is Progress.IDLE
    assert cluster.asked == []


async def test_worker_tells_when_a_migration_fails() -> None:
    cluster = Cluster(2)
    cluster.failing[SHARD] = Conflict("migration.failed", "it does")
    with pytest.raises(Conflict, match="it does"):
        await cluster.worker.work()
