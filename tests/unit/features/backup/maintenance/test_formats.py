"""A cluster writes format 2 once it cannot roll back, and its jobs look after that format's files."""

from __future__ import annotations

import os
from dataclasses import replace
from typing import Any

import pytest

from dwd.base.errors import Unavailable
from dwd.features.backup.catalogue import lookup
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.repository.core import nodes
from dwd.features.backup.repository.core.pages import decode_page
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.meta.core.versions import NEWEST
from tests.unit.features.backup.maintenance.conftest import Keep, flip

pytestmark = pytest.mark.slow


async def test_only_format_one_is_written_until_the_version_is_active(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(lookup, "FORMAT_2_VERSION", NEWEST + 1)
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


async def check_page_through_target(keep: Keep) -> None:
    await keep.back_up("a")
    reader = await keep.reader()
    (page,), repository = (await reader.tree(await reader.manifest("b1"))).pages, reader.repository
    stored = await repository.target.get(page.path, 0, 30) + await repository.target.get(page.path, 30)
    assert decode_page(repository.key.unseal(page.path, stored)) == await repository.rows(page.path)
    assert await repository.target.exists(page.path)


async def test_page_of_a_tree_is_read_from_a_directory(keep: Keep) -> None:
    await check_page_through_target(keep)


@pytest.mark.usefixtures("cloud")
async def test_page_of_a_tree_is_read_from_s3(keep: Keep) -> None:
    await check_page_through_target(keep)


async def test_backup_is_whole_when_a_program_copied_its_pages_and_packs(keep: Keep) -> None:
    stamp = await keep.back_up("a", "long" * 100)
    reader = await keep.reader()
    tree = await reader.tree(manifest := await reader.manifest("b1"))
    paths = [*tree.packs, *(page.path for page in tree.pages), manifest.tree]
    sink = {path: await reader.repository.target.get(path) for path in paths}
    for folder in ("trees", "pages", "packs", "index"):
        for file in keep.files(folder):
            file.unlink()
    for path, stored in sink.items():
        (keep.directory / path).write_bytes(stored)
    assert await keep.restorable() == [stamp]
    await keep.done("backup.verify", repo="r", depth="content")
    await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == [stamp]
