"""A cluster writes format 2, and its jobs look after the files of both formats."""

import os
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.repository.core import nodes
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.support.fakes.format_one import writing_format_one
from tests.unit.features.backup.maintenance.conftest import Keep, flip

pytestmark = pytest.mark.slow


async def test_format_one_is_pruned_and_verified_and_the_next_backup_upgrades_it(keep: Keep) -> None:
    with writing_format_one():
        keep.directory = keep.directory.with_name("older")
        await keep.call("AddRepository", "older", location=str(keep.directory), recipients=[keep.identity.recipient])
        await policies(keep.parts).put("p", replace(keep.policy, repo="older"))
        for key in "ab":
            await keep.put(key)
            await keep.put(f"small {key}", os.urandom(500))
            await keep.done("backup.run", policy="p")
    await keep.done("backup.prune", repo="older")
    await keep.done("backup.verify", repo="older", depth="content")
    assert {file.read_bytes()[:6] for file in keep.files("") if file.name != "reserve"} == {b"DWDB\0\1"}
    packs = keep.files("packs")
    await keep.done("backup.run", policy="p")
    await keep.done("backup.prune", repo="older")
    await keep.done("backup.verify", repo="older", depth="content")
    assert (keep.files("config")[-1].read_bytes()[:6], keep.files("packs")) == (b"DWDB\0\2", packs)


async def test_the_newest_backup_stays_whole_when_a_prune_dies_after_every_write(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    for _ in range(2):
        await keep.put("small", os.urandom(500))
        stamp = await keep.back_up("a")
    seen: set[object] = set()

    def mortal(real: Any) -> Any:
        async def change(target: DirectoryTarget, path: str, *more: Any) -> Any:
            answer = await real(target, path, *more)
            if (step := (real, "config" if path.startswith("config/") else path)) in seen:
                return answer
            seen.add(step)
            assert stamp in await keep.restorable()
            raise Unavailable("test.died", "the runner died")

        return change

    with monkeypatch.context() as patch:
        patch.setattr("dwd.features.backup.maintenance.repo_scan.SEGMENTS_AT_ONCE", 1)
        patch.setattr(DirectoryTarget, "put", mortal(DirectoryTarget.put))
        patch.setattr(DirectoryTarget, "delete", mortal(DirectoryTarget.delete))
        await keep.done("backup.prune", repo="r")
    assert len(seen) > 15
    assert await keep.restorable() == [stamp]
    assert "unreferenced" not in await keep.done("backup.verify", repo="r", depth="content")


async def test_verification_repairs_the_index_and_keeps_a_large_backup_from_inheriting_a_loss(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nodes, "SMALL_RUNS_MAX", 0)
    await keep.back_up("a")
    index = keep.files("index")[0]
    flip(index)
    damaged = index.read_bytes()
    await keep.done("backup.verify", repo="r", depth="content")
    assert index.read_bytes() != damaged
    keep.files("packs")[0].unlink()
    assert "(needed by b1); this affects objects such as apples/'a'" in await keep.failed("backup.verify")
    stamp = await keep.back_up()
    await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == [stamp]
