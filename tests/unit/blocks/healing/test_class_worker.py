"""Blocks of objects that moved to another storage class are stored anew, on real state machines and devices."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId
from dwd.base.versions import NULL_VERSION
from dwd.blocks.healing.class_worker import ClassWorker
from dwd.blocks.remote_tiers import AWAY
from dwd.meta.core.migrations.commands import SetVersion
from dwd.meta.core.shard.commands import DueBlocks, Moved, MoveVersions, ReplaceBlock
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.versions import NEWEST
from dwd.runtime.worker import Progress
from tests.support.blocks.conversion import SHARD, Bench, bench_of

CLASSES = {"storage_class.GLACIER": "rs-2-2"}


class Node:
    """What the worker asks of a node: its client, its catalogue and how fresh its copy of control is. `dies`: at so
    many commands from now; `stale`: the copy may be old.
    """

    def __init__(self, bench: Bench) -> None:
        self.bench, self.dies, self.stale, self.freshness = bench, -1, False, self
        self.view = SimpleNamespace(
            has_records=lambda _: False,
            bucket=lambda _: bench.row,
            topology=lambda: SimpleNamespace(setting=lambda name: CLASSES.get(name, "")),
        )

    async def ensure(self) -> None:
        if self.stale:
            raise Unavailable("meta.control_stale", "this node's control group replica is too old to go by")

    def groups(self) -> tuple[GroupId, ...]:
        return (SHARD,)

    def position(self, group: GroupId) -> int:
        return self.bench.shard_group.machine.position().index

    async def read_group(self, group: GroupId, query: Any, *, deadline: float) -> Any:
        return self.bench.shard_group.ask(query)

    async def shard(self, group: GroupId, command: Any, *, deadline: float) -> Any:
        self.dies -= 1
        if self.dies == 0:
            raise Unavailable("test.died", "the node died")
        return self.bench.shard_group.send(command)

    async def replace_block(self, group: GroupId, old: StoredBlock, new: StoredBlock, *, deadline: float) -> None:
        await self.shard(group, ReplaceBlock(old=old, new=new), deadline=deadline)


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    async with bench_of(tmp_path) as bench:
        for version in range(bench.shard_group.machine.version() + 1, NEWEST + 1):
            bench.shard_group.send(SetVersion(version=version))
        yield Node(bench)


def worker(node: Any) -> ClassWorker:
    return ClassWorker(meta=node, catalogue=node, store=node.bench.store, clock=node.bench.cluster.clock)


def move(node: Node, key: str) -> None:
    row = node.bench.shard_group.ask(HeadObject(bucket="bkt", key=key)).object
    assert row is not None
    moved = Moved(key=key, version=NULL_VERSION, seen=row.changed, headers=b"")
    epoch = node.bench.row.epoch
    command = MoveVersions(bucket="bkt", bucket_epoch=epoch, storage_class="GLACIER", versions=(moved,))
    assert node.bench.shard_group.send(command).count == 1


async def finish(found: ClassWorker, tries: int = 50) -> None:
    """What may pass is tried again, as the runner does."""
    while tries:
        tries -= 1
        try:
            if await found.work() is Progress.IDLE:
                return
        except Unavailable:
            await asyncio.sleep(0)
    raise AssertionError("it never ends")


async def test_blocks_follow_their_object_and_stay_readable(node: Node) -> None:
    await node.bench.put("cold", 200_000, 140_000)
    await node.bench.put("warm", 150_000)
    move(node, "cold")
    await finish(worker(node))
    assert node.bench.profiles() == {("rs-2-2", ""), ("rs-4-2", "")}
    assert node.bench.shard_group.ask(DueBlocks()).blocks == ()
    await node.bench.whole()


async def test_nothing_moves_when_the_settings_may_be_old(node: Node) -> None:
    await node.bench.put("cold", 200_000)
    before, node.stale = node.bench.profiles(), True
    move(node, "cold")
    with pytest.raises(Unavailable, match="too old"):
        await worker(node).work()
    assert node.bench.profiles() == before
    node.stale = False
    await finish(worker(node))
    assert node.bench.profiles() == {("rs-2-2", "")}


async def test_block_that_is_as_its_class_wants_it_is_left_alone(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.bench.put("cold", 150_000)
    monkeypatch.setitem(CLASSES, "storage_class.GLACIER", "rs-4-2")
    before = node.bench.profiles()
    move(node, "cold")
    await finish(worker(node))
    assert node.bench.profiles() == before
    assert node.bench.shard_group.ask(DueBlocks()).blocks == ()


@pytest.mark.parametrize("dies", [1, 2, 3])
async def test_next_leader_goes_on_where_one_died(node: Node, dies: int) -> None:
    await node.bench.put("cold", 140_000, 140_001, 140_002)
    move(node, "cold")
    node.dies = dies
    with pytest.raises(Unavailable):
        await worker(node).work()
    await finish(worker(node))
    assert node.bench.profiles() == {("rs-2-2", "")}
    await node.bench.whole()


async def test_shard_whose_remote_is_away_holds_up_no_other(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.bench.put("cold", 140_000, 140_001)
    move(node, "cold")
    ask, troubled = node.read_group, GroupId(SHARD - 1)

    async def read_group(group: GroupId, query: Any, *, deadline: float) -> Any:
        if group == troubled:
            raise Unavailable(AWAY, "remote far is away")
        return await ask(group, query, deadline=deadline)

    monkeypatch.setattr(node, "groups", lambda: (troubled, SHARD))
    monkeypatch.setattr(node, "read_group", read_group)
    carrying = worker(node)
    assert await carrying.work() is Progress.BUSY
    with pytest.raises(Unavailable, match="remote far"):
        await carrying.work()
    assert node.bench.profiles() == {("rs-2-2", "")}
    assert node.bench.shard_group.ask(DueBlocks()).blocks == ()


async def test_object_that_is_deleted_meanwhile_is_gone(node: Node) -> None:
    await node.bench.put("cold", 150_000)
    await node.bench.put("kept", 150_000)
    move(node, "cold")
    move(node, "kept")
    due = node.bench.shard_group.ask(DueBlocks()).blocks
    node.bench.delete("cold")
    carrying = worker(node)
    for owned in due:
        effective = carrying._find_target_profile(owned)
        assert effective is not None
        assert await carrying._reencode(SHARD, replace(owned), *effective) == (owned.key == "kept")
    await finish(carrying)
    assert node.bench.profiles() == {("rs-2-2", "")}
    await node.bench.whole()
