"""A store from before release 1.5 raises its groups by itself, and waits only for what can end."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.base.errors import Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, Stamp
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.migrations.commands import Ledger
from dwd.meta.core.versions import NEWEST, OLDEST_SERVED
from dwd.meta.workers.liveness import DOWN_SECONDS
from dwd.meta.workers.old_store import OldStoreUpgrader, explain_wait
from tests.support.node.rows import node_row, topology

FIRST, SECOND, OLD = GroupId(1), GroupId(2), OLDEST_SERVED - 3


class Leader:
    """The host and the client of the node that leads the control group. `supported` has each node's newest version."""

    def __init__(self, *supported: int) -> None:
        self.topology = topology(*(node_row(n, version_newest=each) for n, each in enumerate(supported, start=1)))
        self.versions = dict.fromkeys((CONTROL_GROUP, FIRST, SECOND), OLD)
        self.raised, self.without_quorum = list[GroupId](), set[GroupId]()
        self.now = self.silence = 0.0
        self.worker = OldStoreUpgrader(host=self, client=self, clock=SimpleNamespace(monotonic=lambda: self.now))

    def groups(self):
        return tuple(self.versions)

    def leads(self, _group):
        return True

    def version(self, group):
        return self.versions[group]

    def last_contact(self, _node):
        return self.silence

    async def read(self, _query, *, deadline) -> Topology:
        return self.topology

    async def read_group(self, group, _query, *, deadline):
        if group in self.without_quorum:
            raise Unavailable("meta.unreachable", "no leader")
        return Ledger(version=self.versions[group], index=LogIndex(1), rows=())

    async def set_version(self, group, version, *, deadline, by):
        assert version == self.versions[group] + 1
        self.versions[group] = version
        self.raised.append(group)


async def test_control_group_is_raised_last_and_no_further_than_release_1_5() -> None:
    leader = Leader(NEWEST, NEWEST)
    await leader.worker.work()
    await leader.worker.work()
    assert set(leader.versions.values()) == {OLDEST_SERVED}
    assert leader.raised[-3:] == [CONTROL_GROUP] * 3


async def test_shard_without_a_quorum_does_not_keep_the_store_closed() -> None:
    leader = Leader(NEWEST)
    leader.without_quorum.add(FIRST)
    await leader.worker.work()
    assert leader.versions == {CONTROL_GROUP: OLDEST_SERVED, FIRST: OLD, SECOND: OLDEST_SERVED}


@pytest.mark.parametrize("supported", [OLD, OLDEST_SERVED])
async def test_node_of_an_earlier_release_is_awaited_only_while_it_may_run(supported: int) -> None:
    leader = Leader(NEWEST, supported)
    leader.silence = float("inf")
    await leader.worker.work()  # a new leader has not heard from anybody yet
    leader.now, leader.silence = DOWN_SECONDS, 0.0
    await leader.worker.work()
    assert leader.raised == []
    leader.silence = DOWN_SECONDS + 1
    await leader.worker.work()
    assert set(leader.versions.values()) == {OLDEST_SERVED}


async def test_pinned_store_stays_unchanged_and_says_what_to_do() -> None:
    leader = Leader(NEWEST)
    pin = SettingRow(name="version_max", value=str(OLD), changed=Stamp(1))
    leader.topology = replace(leader.topology, settings=(pin,))
    await leader.worker.work()
    assert leader.raised == []
    assert "dwctl settings unset version_max" in explain_wait(leader.topology, lambda _: False)
