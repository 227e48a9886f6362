"""Storage classes of blocks: kept beside them, and changed for objects whose blocks nobody shares."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.ids import BlockId, LogIndex
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard.commands import (
    MOVED_MAX,
    CopyInsideShard,
    DeleteObject,
    Drain,
    DueBlocks,
    DueRestores,
    Moved,
    MoveVersions,
    ReplaceBlock,
    Restored,
    RestoresAnswer,
    RestoreVersion,
    SettleBlocks,
    StageBlocks,
)
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.rows import OwnedBlock
from tests.support.fakes.meta_group import Group, block
from tests.support.meta.blocks import classes, move, put_blocks
from tests.support.meta.versions import newest


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Group]:
    group = newest(tmp_path)
    yield group
    group.close()


def due(shard: Group) -> dict[BlockId, OwnedBlock]:
    found: dict[BlockId, OwnedBlock] = {}
    after = BlockId(b"")
    while True:
        page = shard.ask(DueBlocks(after=after, limit=2))
        found |= {one.stored.block: one for one in page.blocks}
        if not page.more:
            return found
        after = page.blocks[-1].stored.block


def test_block_keeps_the_class_it_was_stored_for_when_it_is_stored_anew(shard: Group) -> None:
    shard.send(put_blocks("ia", block(1), storage_class="STANDARD_IA"))
    shard.send(put_blocks("plain", block(2)))
    new = replace(block(3), crc32c=1, profile="rs-10-2")
    shard.send(ReplaceBlock(old=block(1), new=new))
    assert classes(shard) == {new.block: "STANDARD_IA", block(2).block: ""}
    assert set(due(shard)) == {new.block}, "it may have been stored anew for another reason"


def test_block_stored_for_a_class_is_looked_at_once(shard: Group) -> None:
    shard.send(put_blocks("ia", block(1), storage_class="STANDARD_IA"))
    shard.send(put_blocks("plain", block(2)))
    assert set(due(shard)) == {block(1).block}


def test_restored_version_is_named_until_it_went_back(shard: Group) -> None:
    shard.send(put_blocks("k", block(1), storage_class="GLACIER"))
    restore = restoring(shard, "k", "STANDARD", 1_000)
    assert shard.send(restore).count == 1
    assert shard.send(restore).count == 0, "it changed since"
    assert classes(shard) == {block(1).block: "STANDARD"}
    assert shard.ask(DueRestores(before_unix_ms=999)) == RestoresAnswer(restored=(), next_unix_ms=1_000)
    named = Restored(bucket="b", key="k", version=NULL_VERSION, until_unix_ms=1_000)
    assert shard.ask(DueRestores(before_unix_ms=1_000)).restored == (named,)
    assert shard.send(restoring(shard, "k", "GLACIER", 0)).count == 1
    assert shard.ask(DueRestores(before_unix_ms=1_000)).restored == ()
    assert classes(shard) == {block(1).block: "GLACIER"}


def restoring(shard: Group, key: str, storage_class: str, until: int) -> RestoreVersion:
    row = shard.ask(HeadObject(bucket="b", key=key)).object
    assert row is not None
    version = Moved(key=key, version=NULL_VERSION, seen=row.changed, headers=b"x")
    return RestoreVersion(
        bucket="b", key=key, bucket_epoch=1, version=version, storage_class=storage_class, until_unix_ms=until
    )


def test_object_moves_at_once_and_its_blocks_are_due(shard: Group) -> None:
    shard.send(put_blocks("k", block(1), block(2), block(3)))
    assert move(shard, "k") == 1
    found = shard.ask(HeadObject(bucket="b", key="k")).object
    assert found is not None
    assert found.headers == b"GLACIER"
    assert {one.storage_class for one in due(shard).values()} == {"GLACIER"}
    earlier = SettleBlocks(blocks=(block(1).block,), storage_class="STANDARD_IA")
    assert shard.send(earlier).count == 0, "it has another class by now"
    settled = SettleBlocks(blocks=(block(1).block, block(1).block), storage_class="GLACIER")
    assert shard.send(settled).count == 1
    new = replace(block(4), crc32c=2)
    shard.send(ReplaceBlock(old=block(2), new=new))
    assert set(due(shard)) == {new.block, block(3).block}, "who stored it anew may have seen the class before"
    shard.send(DeleteObject(bucket="b", key="k", bucket_epoch=1))
    assert due(shard) == {}


def test_large_object_moves_in_pieces(shard: Group) -> None:
    first = [block(number) for number in range(1, 4)]
    rest = [block(number) for number in range(4, 6)]
    shard.send(StageBlocks(bucket="b", key="k", bucket_epoch=1, staged=9, position=0, blocks=tuple(first)))
    shard.send(replace(put_blocks("k", *rest), staged=9, size=500))
    assert move(shard, "k") == 1
    assert due(shard) == {}
    while shard.send(Drain(limit=1)).more:
        pass
    assert set(due(shard)) == {one.block for one in (*first, *rest)}


def test_block_that_a_copy_shares_stays_as_it_is(shard: Group) -> None:
    shard.send(put_blocks("k", block(1), etag="e"))
    copy = CopyInsideShard(
        bucket="b", key="copy", bucket_epoch=1, source_bucket="b", source_key="k", source_etag="e", headers=b"c"
    )
    shard.send(copy)
    assert move(shard, "k") == 1
    assert due(shard) == {}
    assert classes(shard) == {block(1).block: ""}


@pytest.mark.parametrize("staged", [0, 9])
def test_restored_version_brings_back_blocks_that_a_copy_shares(shard: Group, staged: int) -> None:
    first = (block(1),)
    if staged:
        shard.send(StageBlocks(bucket="b", key="k", bucket_epoch=1, staged=staged, position=0, blocks=first))
        shard.send(replace(put_blocks("k", block(2), etag="e", storage_class="GLACIER"), staged=staged, size=200))
    else:
        shard.send(put_blocks("k", *first, block(2), etag="e", storage_class="GLACIER"))
    shard.send(
        CopyInsideShard(bucket="b", key="copy", bucket_epoch=1, source_bucket="b", source_key="k", source_etag="e")
    )
    assert shard.send(restoring(shard, "k", "STANDARD", 1_000)).count == 1
    shard.send(Drain(limit=10))
    assert set(classes(shard).values()) == {"STANDARD"}
    assert set(due(shard)) == {block(1).block, block(2).block}
    assert shard.send(restoring(shard, "k", "GLACIER", 0)).count == 1
    shard.send(Drain(limit=10))
    assert set(classes(shard).values()) == {"STANDARD"}, "the copy may be of a better class"


def test_copy_is_refused_when_its_source_moved_since(shard: Group, tmp_path: Path) -> None:
    shard.send(put_blocks("k", block(1), etag="e"))
    row = shard.ask(HeadObject(bucket="b", key="k")).object
    assert row is not None
    copy = CopyInsideShard(
        bucket="b",
        key="copy",
        bucket_epoch=1,
        source_bucket="b",
        source_key="k",
        source_etag="e",
        source_seen=row.changed,
    )
    shard.send(copy)
    move(shard, "k")
    with pytest.raises(Conflict, match="changed meanwhile"):
        shard.send(copy)
    older = Group(tmp_path / "older")
    older.send(put_blocks("k", block(1), etag="e"))
    older.send(replace(copy, source_seen=LogIndex(1_000)))
    older.close()


def test_object_that_changed_meanwhile_does_not_move(shard: Group) -> None:
    shard.send(put_blocks("k", block(1)))
    row = shard.ask(HeadObject(bucket="b", key="k")).object
    assert row is not None
    shard.send(put_blocks("k", block(2)))
    moved = (Moved(key="k", version=NULL_VERSION, seen=row.changed, headers=b"x"),)
    command = MoveVersions(bucket="b", bucket_epoch=1, storage_class="GLACIER", versions=moved)
    assert shard.send(command).count == 0
    with pytest.raises(InvalidArgument):
        shard.send(replace(command, versions=moved * (MOVED_MAX + 1)))


def test_shard_of_an_older_version_refuses_classes(tmp_path: Path) -> None:
    group = Group(tmp_path)
    try:
        with pytest.raises(Conflict, match="version"):
            group.send(put_blocks("k", block(1), storage_class="GLACIER"))
        group.send(put_blocks("k", block(1)))
        assert due(group) == {}
        assert classes(group) == {block(1).block: ""}
        with pytest.raises(Conflict, match="version"):
            group.send(restoring(group, "k", "STANDARD", 1))
    finally:
        group.close()
