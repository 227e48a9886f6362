"""A legal hold reaches the target's object lock, and a release lifts only what no other hold needs."""

from typing import Any
from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import InvalidArgument, PermissionDenied
from dwd.features.backup.catalogue.entries import read_manifest_digests
from dwd.features.backup.maintenance import lock_job
from dwd.features.backup.maintenance.legal_holds import set_legal_hold
from dwd.features.backup.repository.inventory import list_needed_files
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from tests.support.fakes.meta_nodes import soon
from tests.support.fakes.waiting import until
from tests.support.jobs.on_real_node import kill_at_each_change
from tests.unit.features.backup.maintenance.conftest import Keep


def give_object_lock(patch: pytest.MonkeyPatch) -> set[str]:
    """Returns the files that the target holds."""
    paths: set[str] = set()

    async def can_retain(_: object) -> bool:
        return True

    async def hold(_: object, path: str, *, held: bool) -> None:
        if held != (path in paths):
            paths.symmetric_difference_update({path})

    patch.setattr(DirectoryTarget, "can_retain", can_retain)
    patch.setattr(DirectoryTarget, "hold", hold)
    patch.setattr(lock_job, "BATCH", 2)
    return paths


async def needed(keep: Keep, backup: str) -> set[str]:
    reader = await keep.reader()
    return {reader.repository.config.path, *await list_needed_files(reader.repository, await reader.manifest(backup))}


async def hold(keep: Keep, backup: str, **how: Any) -> str:
    assert (await keep.call("HoldBackup", backup=backup, **how)).job
    (job,) = (await keep.parts.jobs.page(over=True, limit=1, deadline=soon())).jobs
    return (await keep.node.ended(job.job)).result


@pytest.mark.slow
async def test_target_holds_just_the_files_of_held_backups_when_the_runner_is_killed_at_each_change(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "ab":
        await keep.back_up(key)
    held, first, second = give_object_lock(monkeypatch), await needed(keep, "b1"), await needed(keep, "b2")
    kills = kill_at_each_change(monkeypatch, keep.node, "backup.lock")
    assert "target has a legal hold on" in await hold(keep, "b1", reason="case 7")
    assert len(kills) > 10
    assert held == first
    await hold(keep, "b2", reason="case 8")
    await hold(keep, "b1", release=True)
    assert held == second
    await hold(keep, "b2", release=True)
    assert (held, keep.files("locks")) == (set(), [])


async def test_prune_passes_on_what_the_target_was_not_told(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    for key in "ab":
        await keep.back_up(key)
    assert not (await keep.call("HoldBackup", backup="b1", reason="case 7")).job
    held = give_object_lock(monkeypatch)
    await keep.done("backup.prune", repo="r")
    first = await needed(keep, "b1")
    await until(lambda: held == first and not keep.parts.jobs.live())
    keep.files("holds")[0].unlink()  # a release that ends before it starts its job
    await keep.done("backup.prune", repo="r")
    await until(lambda: not keep.files("locks"))
    assert (held, list(await read_manifest_digests(keep.parts, "r"))) == (set(), [1, 2])


@pytest.mark.parametrize("upkeep", ["backup.prune", "backup.verify"])
async def test_hold_is_passed_on_again_when_its_job_failed(
    keep: Keep, monkeypatch: pytest.MonkeyPatch, upkeep: str
) -> None:
    await keep.back_up("a")
    held = give_object_lock(monkeypatch)
    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "hold", AsyncMock(side_effect=PermissionDenied("test.denied", "no right")))
        await hold(keep, "b1", reason="case 7")
    files = await needed(keep, "b1")  # a prune writes the next configuration, and the hold keeps this one
    for _ in range(2):
        await keep.done(upkeep, repo="r")
        await until(lambda: not keep.parts.jobs.live())
        assert held == files
    assert len((await keep.parts.jobs.page(over=True, kind="backup.lock", limit=9, deadline=soon())).jobs) == 2


@pytest.mark.parametrize("backup", ["", "7", "b", "b-1", "b" + "9" * 11])
async def test_job_is_refused_when_it_names_no_backup(keep: Keep, backup: str) -> None:
    with pytest.raises(InvalidArgument):
        await keep.node.start("backup.lock", repo="r", backup=backup, after="hold")


@pytest.mark.slow
@pytest.mark.usefixtures("cloud")
@pytest.mark.parametrize("reasons", [["case 7"], ["case 7", None, "case 8", None]])
async def test_backup_on_s3_is_pruned_when_the_files_of_its_hold_were_deleted(keep: Keep, reasons: list) -> None:
    await keep.retain(last=1)
    for key in "ab":
        await keep.back_up(key)
    for reason in reasons:
        await set_legal_hold(keep.parts, "r", "b1", reason)
    target = (await keep.reader()).repository.target
    async for file in target.files("holds/"):
        await target.delete(file.path)
    await keep.done("backup.prune", repo="r")
    assert list(await read_manifest_digests(keep.parts, "r")) == [2]
