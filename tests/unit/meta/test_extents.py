"""Extents: their two forms, and parts that name ranges of the blocks of other objects."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from random import Random  # noqa: TID251 - seeded, in a test
from typing import Any
from unittest.mock import patch

import pytest

from dwd.base.errors import Corrupt, DwError, VersionRefused
from dwd.base.ids import BlockId
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.shard import blocks, extents, uploads
from dwd.meta.core.shard.commands import (
    ChosenPart,
    CompleteUpload,
    CreateUpload,
    DeleteObject,
    Drain,
    Moved,
    ReplaceBlock,
    RestoreVersion,
    SharePart,
)
from dwd.meta.core.shard.extents import Extent
from dwd.meta.core.shard.queries import BucketBlocks, GetObject, HeadObject
from tests.support.fakes.meta_group import Group, block
from tests.support.meta.blocks import classes, move, put_blocks
from tests.support.meta.versions import newest

GOLDEN = Path(__file__).parent / "golden"
A, B = BlockId(bytes(range(16))), BlockId(bytes(range(16, 32)))


@pytest.fixture
def shard(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Group]:
    """Holds the object "source", in three blocks of 100 bytes."""
    monkeypatch.setattr(uploads, "PART_BYTES_MIN", 1)
    group = newest(tmp_path)
    group.send(put_blocks("source", block(0), block(1), block(2)))
    yield group
    group.close()


def compose(shard: Group, key: str, *ranges: tuple[str, int, int], sealing: bytes = b"", **changes: Any) -> None:
    place: dict[str, Any] = {"bucket": "b", "key": key, "bucket_epoch": 1, "upload": f"{shard.sequence:032x}"}
    shard.send(CreateUpload(**place, sealing=sealing))
    for number, (source, first, end) in enumerate(ranges, 1):
        row = shard.ask(HeadObject(bucket="b", key=source)).object
        assert row is not None
        named: dict[str, Any] = {"source_key": source, "source_version": row.version, "source_seen": row.changed}
        part = SharePart(**place, **named, number=number, offset=first, size=end - first, etag="e", staged=1)
        shard.send(replace(part, staged=shard.sequence, **changes))
    chosen = tuple(ChosenPart(number=number + 1, etag="e") for number in range(len(ranges)))
    shard.send(CompleteUpload(**place, parts=chosen, etag="e"))


def read(shard: Group, key: str, first: int = 0) -> list[int]:
    """Returns for each byte from `first` on where it stood in the source."""
    placed = shard.ask(GetObject(bucket="b", key=key, offset=first, limit=1_000)).blocks
    found = [100 * one.owned.stored.crc32c + one.start + at for one in placed for at in range(one.end - one.offset)]
    return found[first - placed[0].offset :]


def drain(shard: Group) -> None:
    while shard.send(Drain(limit=5)).more:
        pass


@pytest.mark.parametrize(("form", "content"), [(1, [Extent(A), Extent(B)]), (2, [Extent(A, 1 << 20, 7), Extent(B)])])
def test_forms_are_those_of_the_golden_files(form: int, content: list[Extent]) -> None:
    golden = bytes.fromhex((GOLDEN / f"extents-{form}.hex").read_text())
    assert (extents.decode(golden), extents.encode(content)) == (content, golden)
    with pytest.raises(Corrupt):
        extents.decode(golden[:-2])


@pytest.mark.parametrize(("is_supported", "expected"), [(True, "STANDARD"), (False, "GLACIER")])
def test_restore_moves_the_blocks_that_a_part_shares(shard: Group, monkeypatch, is_supported, expected) -> None:
    if not is_supported:
        monkeypatch.setattr("dwd.meta.core.shard.drain.SHARED_RESTORE_VERSION", shard.machine.version() + 1)
    compose(shard, "archived", ("source", 0, 300))
    shard.send(DeleteObject(bucket="b", key="source", bucket_epoch=1))
    move(shard, "archived")
    drain(shard)
    compose(shard, "copy", ("archived", 0, 300))
    seen = shard.ask(HeadObject(bucket="b", key="archived")).object.changed
    version = Moved(key="archived", version=NULL_VERSION, seen=seen, headers=b"")
    shard.send(
        RestoreVersion(
            bucket="b", key="archived", bucket_epoch=1, version=version, storage_class="STANDARD", until_unix_ms=1
        )
    )
    drain(shard)
    assert set(classes(shard).values()) == {expected}


def test_form_is_refused_when_it_is_of_a_later_release() -> None:
    with pytest.raises(VersionRefused):
        extents.decode(b"\x03" + bytes(24))


@pytest.mark.parametrize("seed", range(4))
def test_copies_of_copies_keep_their_bytes_and_just_their_blocks(shard: Group, seed: int) -> None:
    chance, model = Random(seed), {"source": list(range(300))}
    for step in range(25):
        ranges = []
        for source in chance.choices(sorted(model), k=3):
            first, end = sorted(chance.sample(range(len(model[source]) + 1), 2))
            ranges.append((source, first, end))
        key = chance.choice(["source", "a", "b"])
        compose(shard, key, *ranges)
        model[key] = [byte for source, first, end in ranges for byte in model[source][first:end]]
        drain(shard)
        kept = [one.stored for one in shard.ask(BucketBlocks(bucket="b")).blocks]
        assert {one.crc32c for one in kept} == {byte // 100 for content in model.values() for byte in content}
        old = chance.choice(kept)
        shard.send(ReplaceBlock(old=old, new=replace(old, block=block(10 + step).block)))
        for key, content in model.items():
            first = chance.randrange(len(content))
            assert (read(shard, key), read(shard, key, first)) == (content, content[first:])
    for key in model:
        shard.send(DeleteObject(bucket="b", key=key, bucket_epoch=1))
    drain(shard)
    assert not shard.sql("SELECT 1 FROM blocks UNION SELECT 1 FROM lists UNION SELECT 1 FROM renamed")


@pytest.mark.parametrize(
    ("source", "changes", "code"),
    [
        ("source", {"source_seen": 1}, "meta.source_changed"),
        ("source", {"source_key": "gone"}, "meta.source_changed"),
        ("source", {"size": 301}, "meta.not_shareable"),
        ("source", {"size": 0}, "meta.not_shareable"),
        ("source", {"offset": -1}, "meta.not_shareable"),
        ("source", {"sealing": b"key"}, "meta.not_shareable"),
        ("sealed", {}, "meta.not_shareable"),
        ("source", {"upload": "f" * 32}, "objects.no_such_upload"),
    ],
)
def test_part_takes_no_reference_when_it_is_refused(shard: Group, source: str, changes: Any, code: str) -> None:
    shard.send(put_blocks("sealed", block(3), sealing=b"key"))
    with pytest.raises(DwError) as refused:
        compose(shard, "copy", (source, 10, 50), **changes)
    assert (refused.value.code, shard.sql("SELECT DISTINCT refs FROM blocks")) == (code, [(1,)])


def test_block_between_two_parts_follows_their_class_when_nobody_else_names_it(shard: Group) -> None:
    compose(shard, "copy", ("source", 0, 150), ("source", 150, 300))
    compose(shard, "source", ("source", 250, 300))
    move(shard, "copy")
    drain(shard)
    assert classes(shard) == {block(0).block: "GLACIER", block(1).block: "GLACIER", block(2).block: ""}


@pytest.mark.parametrize(("first", "located"), [(0, 3), (99, 3), (100, 2), (299, 1)])
def test_blocks_before_a_range_are_not_located(shard: Group, first: int, located: int) -> None:
    with patch.object(blocks, "find_by_original_id", wraps=blocks.find_by_original_id) as find:
        assert read(shard, "source", first) == list(range(first, 300))
    assert find.call_count == located
