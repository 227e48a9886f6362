"""A prune never leaves a backup or a window that cannot be restored."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import (
    Busy,
    NotFound,
    PermissionDenied,
    SafetyRefused,
    StorageFailed,
    Unavailable,
)
from dwd.base.ids import Stamp
from dwd.features.backup.capture.archiver import Shipper
from dwd.features.backup.capture.policy_cursors import policy_cursors
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import read_manifest_digests
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.unit.features.backup.maintenance.conftest import Keep


@pytest.mark.slow
async def test_promises_hold_when_a_prune_dies_after_each_change(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True, point_in_time_days=1)
    stamps = [await step("a") for _ in range(3) for step in (keep.back_up, keep.ship)]
    await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == stamps
    await keep.call("HoldBackup", backup="b1", reason="case 7")
    await keep.retain(continuous=True, last=1)
    (keep.directory / "packs" / "notes.txt").write_text("not ours")
    seen: set[object] = set()

    def mortal(real: Any) -> Any:
        async def change(target: DirectoryTarget, path: str, *more: Any) -> Any:
            answer = await real(target, path, *more)
            if (kind := (real, path.partition("/")[0])) in seen:
                return answer
            seen.add(kind)
            assert {stamps[0], *stamps[4:]} <= set(await keep.restorable())
            raise Unavailable("test.died", "the runner died")

        return change

    with monkeypatch.context() as patch:
        patch.setattr(
            "dwd.features.backup.maintenance.repo_scan.SEGMENTS_AT_ONCE", 1
        )  # a death would hide the changes beside it
        patch.setattr(DirectoryTarget, "put", mortal(DirectoryTarget.put))
        patch.setattr(DirectoryTarget, "delete", mortal(DirectoryTarget.delete))
        await keep.done("backup.prune", repo="r")
    assert len(seen) >= 10
    assert await keep.restorable() == [stamps[0], *stamps[4:]]
    assert list(await read_manifest_digests(keep.parts, "r")) == [1, 3]
    assert "unreferenced files: 1 (8 B)" in await keep.done("backup.verify", repo="r", depth="content")
    with pytest.raises(NotFound, match=r"changes after backup .* were pruned"):
        await (await keep.reader()).view_at(stamps[1])
    assert {await keep.ship("b"), await keep.back_up("c")} <= set(await keep.restorable())


async def test_late_deletions_harm_nothing_when_a_run_needs_the_same_data(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep.back_up("a")
    keep.files("manifests")[0].unlink()
    keep.states.clear()
    late = []

    async def locked(_target: DirectoryTarget, path: str) -> None:
        late.append(path)
        raise PermissionDenied("repository.undeleted", "locked")

    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "delete", locked)
        assert "the target refused to delete" in await keep.done("backup.prune", repo="r", forget="b1")
    stamp = await keep.back_up()
    assert {"packs", "pages", "trees", "control"} <= {path.partition("/")[0] for path in late}
    for path in late:
        (keep.directory / path).unlink(missing_ok=True)
    assert await keep.restorable() == [stamp]
    await keep.done("backup.verify", repo="r")


@pytest.mark.slow
async def test_a_prune_waits_for_a_run_and_heeds_a_hold_set_meanwhile(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    stamps = [await keep.back_up("a") for _ in range(3)]
    reached, go, put = asyncio.Event(), asyncio.Event(), DirectoryTarget.put

    async def slow(target: DirectoryTarget, path: str, pieces: Any) -> bool:
        if path.startswith("manifests/"):
            reached.set()
            await go.wait()
        if path.startswith("stubs/"):
            with pytest.raises(Busy):
                await keep.call("HoldBackup", backup="b2", reason="too late")
        return await put(target, path, pieces)

    monkeypatch.setattr(DirectoryTarget, "put", slow)
    async with asyncio.TaskGroup() as group:
        run = group.create_task(keep.back_up("a"))
        await until(reached.is_set)
        group.create_task(keep.done("backup.prune", repo="r"))
        await until(lambda: any("is in use by job" in row.blocker for row in keep.parts.jobs.live()))
        await keep.call("HoldBackup", backup="b1", reason="case 7")
        go.set()
    assert await keep.restorable() == [stamps[0], stamps[2], run.result()]
    for backup in ("b1", "b4"):
        with pytest.raises(SafetyRefused):
            await keep.node.start("backup.prune", repo="r", forget=backup)


async def test_a_shipment_is_repeated_when_its_claim_lapsed(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repo_lock, "VISIT_MS", -60_000)
    with pytest.raises(Busy, match="pruned in the meantime"):
        async with repo_lock.repo_lease(keep.parts, "r", "archiver"):
            await keep.done("backup.prune", repo="r")


async def test_nothing_is_removed_when_what_stays_is_not_whole(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.back_up("a")
    old, files = keep.files("packs"), DirectoryTarget.files
    await keep.back_up("a")

    def lying(target: DirectoryTarget, folder: str = "", after: str = "") -> AsyncIterator[Any]:
        return (one async for one in files(target, folder, after=after) if one.path != "manifests/0000000002")

    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "files", lying)
        assert "does not list" in await keep.failed("backup.prune")
    (new,) = set(keep.files("packs")) - set(old)
    new.unlink()
    before = keep.files("")
    assert new.name in await keep.failed("backup.prune")
    assert keep.files("") == before


@pytest.mark.slow
async def test_force_spares_the_files_of_a_held_backup_when_its_manifest_is_lost(keep: Keep) -> None:
    async def packs_after_force() -> int:
        book = keep.parts.jobs
        job, _ = await book.start("backup.prune", {"repo": "r"}, agreed="", force=True, asked_by="op", deadline=soon())
        await keep.node.ended(job)
        return len(keep.files("packs"))

    await keep.back_up("a")
    await keep.back_up("a")
    await keep.call("HoldBackup", backup="b1", reason="case 7")
    keep.files("manifests")[0].unlink()
    assert await packs_after_force() == 2
    await keep.call("HoldBackup", backup="b1", release=True)
    assert await packs_after_force() == 1


async def test_last_complete_backup_stays_when_the_newest_lacks_bytes(keep: Keep) -> None:
    for key in "ab":
        await keep.back_up(key)
    await keep.put("a")
    keep.node.node.shelf.held.clear()
    assert "unreadable" in (await keep.node.run("backup.run", policy="p")).error
    await keep.done("backup.prune", repo="r")
    assert list(await read_manifest_digests(keep.parts, "r")) == [2, 3]


async def test_prune_leaves_only_the_newest_end_marker(keep: Keep) -> None:
    await keep.retain(continuous=True)
    await keep.back_up()
    for key in "ab":
        await keep.ship(key)
    _, newest = keep.files("reached")
    await keep.done("backup.prune", repo="r")
    assert keep.files("reached") == [newest]


async def test_archive_goes_on_when_a_directory_keeps_end_markers(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True)
    await keep.back_up()
    track = await policy_cursors(keep.parts).find("p")
    assert track
    shipper = Shipper(keep.parts, "p", keep.policy, track.value)
    monkeypatch.setattr(DirectoryTarget, "delete", AsyncMock(side_effect=StorageFailed("storage.failed", "EPERM")))
    for key in "ab":
        await keep.put(key)
        await shipper.archive_changes(Stamp(0))
    assert len(keep.files("reached")) == 2


async def test_plan_says_so_when_what_stays_was_never_read_back(keep: Keep) -> None:
    async def said() -> str:
        return "".join((await keep.parts.jobs.plan("backup.prune", {"repo": "r"}, force=False))[0].estimates)

    for _ in range(2):
        await keep.back_up("a")
    assert "--depth content" in await said()
    await keep.done("backup.verify", repo="r", depth="content")
    assert not await said()
