"""The worker that retires layouts, against the real state machines of control and of two shards."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Conflict
from dwd.base.ids import CONTROL_GROUP, GroupId, LayoutEpoch
from dwd.meta.core.apply import SetVersion
from dwd.meta.core.control.commands import ApplyLayout
from dwd.meta.core.control.events.commands import ListEvents
from dwd.meta.core.control.layouts import LAYOUTS_MAX
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import AckGc, AdvanceBlocks, DeleteObject, PutObject, UpdateBlock
from dwd.meta.core.versions import NEWEST
from dwd.node.blocks.layout_workers import RetireWorker
from dwd.runtime.clock import SystemClock
from dwd.runtime.worker import Progress
from tests.support.fakes.meta_group import Group, block

FIRST, SECOND = GroupId(1), GroupId(2)
STUCK = block(1, missing=(0, 1, 2))
"""A block of layout 1 that has too few fragments to be repaired."""


class Cluster:
    """Stands for the metadata client. The first shard holds STUCK, and the second a block that follows every layout."""

    def __init__(self, directory: Path, version: int) -> None:
        self.groups = {group: Group(directory / str(group), group) for group in (CONTROL_GROUP, FIRST, SECOND)}
        self.activate(version)
        self.view = self
        self.before_fence: Callable[[], object] = lambda: None
        self.listed = (FIRST, SECOND)
        self.groups[CONTROL_GROUP].send(ApplyLayout(epoch=LayoutEpoch(1), layout=b"layout"))
        self.moving = block(2)
        self.put(FIRST, "stuck", STUCK)
        self.put(SECOND, "moving", self.moving)
        meta: Any = self
        self.worker = RetireWorker(meta=meta, clock=SystemClock(), after_seconds=60)

    def activate(self, version: int) -> None:
        for group in self.groups.values():
            for step in range(group.machine.version() + 1, version + 1):
                group.send(SetVersion(version=step))

    def put(self, group: GroupId, key: str, stored: StoredBlock) -> None:
        self.groups[group].send(
            PutObject(bucket="b", key=key, bucket_epoch=1, size=stored.length, etag="e", blocks=(stored,))
        )

    def change_disks(self) -> None:
        """Applies the next layout, and lets both blocks follow it if they can."""
        epoch = LayoutEpoch(self.topology().layouts[-1].epoch + 1)
        self.groups[CONTROL_GROUP].send(ApplyLayout(epoch=epoch, layout=b"layout"))
        for group, stored in ((FIRST, STUCK), (SECOND, self.moving)):
            self.groups[group].send(AdvanceBlocks(blocks=(stored,), layout_epoch=epoch))
        self.moving = replace(self.moving, layout_epoch=epoch)

    def list_live_epochs(self) -> list[int]:
        return [row.epoch for row in self.topology().layouts if not row.retired]

    def topology(self) -> Topology:
        return self.groups[CONTROL_GROUP].ask(GetTopology())

    def leads(self, _group: GroupId) -> bool:
        return True

    def shards(self) -> tuple[GroupId, ...]:
        return self.listed

    async def control(self, command: Any, *, deadline: float) -> Receipt:
        return self.groups[CONTROL_GROUP].send(command)

    async def shard(self, group: GroupId, command: Any, *, deadline: float) -> Receipt:
        action, self.before_fence = self.before_fence, lambda: None
        action()
        return self.groups[group].send(command)

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        return self.groups[group].ask(query)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    made = Cluster(tmp_path, NEWEST)
    yield made
    for group in made.groups.values():
        group.close()


def placed(number: int, epoch: int) -> StoredBlock:
    return replace(block(number), layout_epoch=LayoutEpoch(epoch))


async def test_disks_keep_joining_when_a_block_cannot_be_repaired(cluster: Cluster) -> None:
    for _ in range(LAYOUTS_MAX + 1):
        cluster.change_disks()
        await cluster.worker.work()
    assert cluster.list_live_epochs() == [1, LAYOUTS_MAX + 2]
    assert len(cluster.topology().layouts) == 3, "one retired layout stays to go back to"
    assert await cluster.worker.work() is Progress.IDLE


async def test_no_write_names_a_layout_that_retired_between_two_others(cluster: Cluster) -> None:
    cluster.change_disks()
    cluster.change_disks()
    assert await cluster.worker.work() is Progress.BUSY
    assert cluster.list_live_epochs() == [1, 3]
    events = cluster.groups[CONTROL_GROUP].ask(ListEvents(kinds=("layout.retired",)))
    assert [event.text for event in events.events] == ["Layouts no longer in use: 2"]
    for group in (FIRST, SECOND):
        with pytest.raises(Conflict, match="retiring"):
            cluster.put(group, "late", placed(3, 2))
    with pytest.raises(Conflict, match="retiring"):
        await cluster.shard(FIRST, UpdateBlock(old=STUCK, new=placed(1, 2)), deadline=1)


async def test_kept_layout_retires_when_its_block_is_repaired_at_last(cluster: Cluster) -> None:
    cluster.change_disks()
    cluster.change_disks()
    await cluster.worker.work()
    better = replace(STUCK, missing=(0,))
    await cluster.shard(FIRST, UpdateBlock(old=STUCK, new=better), deadline=1)
    assert await cluster.worker.work() is Progress.IDLE
    await cluster.shard(FIRST, UpdateBlock(old=better, new=placed(1, 3)), deadline=1)
    assert await cluster.worker.work() is Progress.BUSY
    assert cluster.list_live_epochs() == [3]


async def test_layout_stays_when_a_write_beats_the_fence_and_until_its_garbage_is_collected(cluster: Cluster) -> None:
    for _ in range(3):
        cluster.change_disks()
    cluster.before_fence = lambda: cluster.put(SECOND, "late", placed(3, 2))
    await cluster.worker.work()
    assert cluster.list_live_epochs() == [1, 2, 4]
    await cluster.shard(SECOND, DeleteObject(bucket="b", key="late", bucket_epoch=1), deadline=1)
    assert await cluster.worker.work() is Progress.IDLE
    await cluster.shard(SECOND, AckGc(blocks=(block(3).block,)), deadline=1)
    await cluster.worker.work()
    assert cluster.list_live_epochs() == [1, 4]


async def test_nothing_retires_when_a_shard_appears_that_was_not_fenced(cluster: Cluster) -> None:
    cluster.change_disks()
    cluster.change_disks()
    cluster.listed = (FIRST,)
    cluster.before_fence = lambda: setattr(cluster, "listed", (FIRST, SECOND))
    await cluster.worker.work()
    assert cluster.list_live_epochs() == [1, 2, 3]
    await cluster.worker.work()
    assert cluster.list_live_epochs() == [1, 3]
