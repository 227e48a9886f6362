"""Runs take what they need out of packs that are mostly dead, so that a prune can delete those."""

import os
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.features.backup.capture.tree_builder import TreeBuilder
from dwd.features.backup.repository import repack
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.unit.features.backup.maintenance.conftest import Keep, flip


@pytest.fixture(autouse=True)
async def _two_objects(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repack, "DEAD_BYTES_MIN", 1_000)
    await keep.put("large", os.urandom(100_000))
    await keep.put("small")


def packed_bytes(keep: Keep) -> int:
    return sum(one.stat().st_size for one in keep.files("packs"))


@pytest.mark.slow
async def test_dead_bytes_go_when_the_run_dies_after_each_write(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    async def mortal(target: DirectoryTarget, path: str, pieces: Any) -> bool:
        created = await put(target, path, pieces)
        if created:
            raise Unavailable("test.died", "the runner died")
        return created

    first, put = await keep.back_up(), DirectoryTarget.put
    await keep.put("large", b"")
    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "put", mortal)
        patch.setattr("dwd.features.backup.capture.tree_builder.CHECKPOINT_SECONDS", 0)
        second = await keep.back_up()
    assert (await keep.restorable(), len(keep.files("packs"))) == ([first, second], 2)
    await keep.done("backup.prune", repo="r")
    assert (await keep.restorable(), packed_bytes(keep) // 1_000) == ([second], 20)


async def test_pack_stays_when_most_of_it_is_needed(keep: Keep) -> None:
    await keep.back_up()
    packs = keep.files("packs")
    await keep.put("small", b"")
    await keep.back_up()
    assert keep.files("packs") == packs


async def test_pack_is_rewritten_once_when_the_last_run_did_not_repack(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:

    async def unchanged(gathering: TreeBuilder) -> Any:
        return gathering._cursor

    with monkeypatch.context() as patch:
        patch.setattr(TreeBuilder, "repack", unchanged)
        await keep.back_up()
        await keep.put("large", b"")
        await keep.back_up()
    await keep.back_up()
    assert len(packs := keep.files("packs")) == 2
    await keep.done("backup.run", policy="p", full="true")
    assert keep.files("packs") == packs


@pytest.mark.parametrize("full", ["false", "true"])
async def test_run_stores_a_blob_again_when_repacking_finds_it_damaged(keep: Keep, full: str) -> None:
    await keep.back_up()
    (pack,) = keep.files("packs")
    data = pack.read_bytes()
    pack.write_bytes(data[:10_000] + bytes([data[10_000] ^ 1]) + data[10_001:])
    flip(pack)  # one of the two places lies in the small object
    await keep.put("large", b"")
    await keep.done("backup.run", policy="p", full=full)
    assert [mark.name for mark in keep.files("condemned")] == [pack.name]
    await keep.done("backup.prune", repo="r")
    await keep.done("backup.verify", repo="r", depth="content")
