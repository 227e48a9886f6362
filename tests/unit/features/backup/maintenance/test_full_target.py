"""A full target is pruned without free room, and runs get going again by themselves."""

import errno
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import DwError, NotFound, PermissionDenied, Unavailable
from dwd.features.backup.capture import tree_builder
from dwd.features.backup.capture.archiver import Archiver
from dwd.features.backup.capture.status import BLOCKED, BackupWatch, read_policy_status
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import read_manifest_digests
from dwd.features.backup.repository.targets import directory
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.repository.targets.port import is_target_full
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.meta.core.control.job_rows import JobState
from dwd.objects.s3client.core.refusals import parse_error_response
from dwd.runtime.pacing import PACE_FULL
from tests.support.fakes.waiting import until
from tests.unit.features.backup.maintenance.conftest import Keep

pytestmark = pytest.mark.slow


def fill(keep: Keep, patch: pytest.MonkeyPatch, free_bytes: int = 0) -> None:
    """Gives the target's file system the size of what it holds now, and `free_bytes` more."""

    def used() -> int:
        return sum(sizes.get(one, 0) for one in sizes.copy() if one.exists())

    def create(file: Path, pieces: Sequence[bytes], partial: Path) -> bool:
        if used() + (size := sum(map(len, pieces))) > capacity:
            raise OSError(errno.ENOSPC, "full")
        sizes.setdefault(file, size)
        return real(file, pieces, partial)

    sizes = {one: one.stat().st_size for one in keep.files("")}
    real, capacity = directory._create, used() + free_bytes
    patch.setattr(directory, "_create", create)


async def alarms(keep: Keep) -> tuple[str, bool]:
    """Returns the policy's alarms, and whether the gauge of the alert is raised."""
    watch = BackupWatch(keep.parts)
    await watch.work()
    readings: Any = BLOCKED.callbacks()[0]()
    raised, watch.found = any(value for value, _ in readings), []
    return "".join((await read_policy_status(keep.parts, "p", keep.policy)).alarms), raised


def is_waiting(keep: Keep) -> bool:
    return any("no space left" in row.blocker for row in keep.parts.jobs.live())


async def test_run_asks_for_a_prune_and_ends_when_no_byte_is_free(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    stamps = [await keep.back_up("a") for _ in range(3)]
    fill(keep, monkeypatch)
    newest = await keep.back_up("a")
    assert await keep.restorable() == [stamps[-1], newest]
    assert await alarms(keep) == ("", False)


async def test_waiting_run_alarms_and_keeps_its_work_through_a_prune(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tree_builder, "CHECKPOINT_SECONDS", 0)
    monkeypatch.setattr(tree_builder, "ROWS_A_PAGE", 1)
    await keep.call("ScheduleUpkeep", work="prune", cron="off")
    await keep.put("a")
    await keep.put("b")
    with monkeypatch.context() as patch:
        fill(keep, patch, 30_000)
        job = await keep.node.start("backup.run", policy="p")
        await until(lambda: is_waiting(keep))
        said, raised = await alarms(keep)
        assert ("no space left" in said, raised, len(keep.parts.jobs.live())) == (True, True, 1)
        saved = keep.files("packs")
        await keep.done("backup.prune", repo="r")
        assert keep.files("packs") == saved != []
    assert (await keep.node.ended(job)).state is JobState.DONE
    assert await keep.back_up() in await keep.restorable()


async def test_archiver_asks_for_a_prune_when_the_target_is_full(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True, last=1)
    for _ in range(2):
        await keep.back_up("a")
    fill(keep, monkeypatch)
    monkeypatch.setattr(Archiver, "idle_seconds", 0.02)
    monkeypatch.setattr("dwd.features.backup.capture.archiver.RETRY_SECONDS", 0.02)
    keep.node.workers.add(Archiver(keep.parts), pace=PACE_FULL)
    await until(lambda: keep.files("stubs") and keep.files("archive"))


async def test_prune_of_a_full_target_ends_when_it_dies_after_each_change(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep.retain(continuous=True, last=1)
    stamps = [await step("a") for _ in range(2) for step in (keep.back_up, keep.ship)]
    fill(keep, monkeypatch)
    seen: set[object] = set()

    def mortal(real: Any, kind_of: Any) -> Any:
        async def change(*arguments: Any) -> Any:
            answer = await real(*arguments)
            if (kind := (real, kind_of(*arguments))) in seen:
                return answer
            seen.add(kind)
            raise Unavailable("test.died", "the runner died")

        return change

    monkeypatch.setattr(
        "dwd.features.backup.maintenance.repo_scan.SEGMENTS_AT_ONCE", 1
    )  # a death would hide the changes beside it
    for method in ("put", "delete"):
        real = getattr(DirectoryTarget, method)
        monkeypatch.setattr(DirectoryTarget, method, mortal(real, lambda _, path, *__: path.partition("/")[0]))
    monkeypatch.setattr(
        repo_lock, "defer_withdrawal", mortal(repo_lock.defer_withdrawal, lambda *given: given[-1] is None)
    )
    await keep.done("backup.prune", repo="r")
    assert len(seen) >= 9
    assert (await keep.restorable(), list(await read_manifest_digests(keep.parts, "r"))) == (stamps[2:], [2])
    assert (await repo_lock.read_claims(keep.parts, "r")).owed is None


async def test_writers_finish_for_a_prune_that_ended_before_it_could_write(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    await keep.back_up("a")
    (doomed,) = keep.files("packs")
    stamp = await keep.back_up("a")
    (keep.directory / "reserve").unlink()

    async def ended(target: DirectoryTarget, path: str) -> None:
        if not path.startswith("manifests/"):
            raise DwError("test.ended", "the job ends here")
        await delete(target, path)

    delete = DirectoryTarget.delete
    with monkeypatch.context() as patch:
        fill(keep, patch, -10_000)
        patch.setattr(DirectoryTarget, "delete", ended)
        await keep.failed("backup.prune")
    assert not keep.files("stubs")
    with pytest.raises(NotFound, match="was pruned"):
        await keep.call("HoldBackup", backup="b1", reason="too late")
    assert [one.name for one in keep.files("condemned")] == [doomed.name]
    assert (await keep.restorable(), len(keep.files("config"))) == ([stamp], 2)


async def lose_cluster_in_a_prune(keep: Keep, free_bytes: int = 0) -> None:
    """Ends a prune of the full target once it has deleted a pack, and forgets what control knew of that."""

    async def delete(target: DirectoryTarget, path: str) -> None:
        await real(target, path)
        if path.startswith("packs/"):
            raise DwError("test.ended", "the cluster is lost")

    real = DirectoryTarget.delete
    with pytest.MonkeyPatch.context() as patch:
        fill(keep, patch, free_bytes)
        patch.setattr(DirectoryTarget, "delete", delete)
        await keep.failed("backup.prune")
    await repo_lock.repo_locks(keep.parts).remove("r")


@pytest.mark.parametrize("reserve", [True, False])
async def test_no_backup_is_damaged_when_the_cluster_is_lost_in_a_prune_of_a_full_target(
    keep: Keep, reserve: bool
) -> None:
    stamps = [await keep.back_up("a") for _ in range(2)]
    if not reserve:
        (keep.directory / "reserve").unlink()
    await lose_cluster_in_a_prune(keep)
    await keep.done("backup.verify", repo="r")
    assert await keep.restorable() == stamps[1:]
    await keep.done("backup.prune", repo="r")
    assert (keep.directory / "reserve").exists()


async def test_no_damaged_backup_is_listed_when_that_target_was_far_over_its_quota(keep: Keep) -> None:
    await keep.retain(continuous=True, last=1)
    stamps = [await step("a") for _ in range(2) for step in (keep.back_up, keep.ship)]
    (keep.directory / "reserve").unlink()
    await lose_cluster_in_a_prune(keep, -15_000)
    assert await keep.restorable() == stamps[2:]
    assert "dwctl backup prune r --forget b1" in await keep.failed("backup.verify")
    await keep.done("backup.prune", repo="r", forget="b1")
    await keep.done("backup.verify", repo="r")


async def test_full_target_can_be_taken_over(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.back_up("a")
    fill(keep, monkeypatch)
    await (await keep.reader()).repository.take_over("another")
    assert (await keep.reader()).repository.config.owner == "another"


async def test_run_alarms_and_writes_nothing_when_the_target_is_not_mounted(keep: Keep) -> None:
    aside = keep.directory.rename(keep.directory.with_name("aside"))
    keep.directory.mkdir()
    assert "no repository found at this location" in (await keep.node.run("backup.run", policy="p")).error
    assert ((await alarms(keep))[1], list(keep.directory.iterdir())) == (True, [])
    aside.replace(keep.directory)
    await keep.back_up("a")
    assert await alarms(keep) == ("", False)


@pytest.mark.parametrize(
    ("status", "code", "full"), [(403, "QuotaExceeded", True), (507, "Other", True), (403, "AccessDenied", False)]
)
async def test_server_without_room_counts_as_full(status: int, code: str, *, full: bool) -> None:
    async def insist(_: object) -> None:
        raise parse_error_response(status, {}, f"<Error><Code>{code}</Code></Error>".encode()).error

    bucket: Any = SimpleNamespace(insist=insist)
    with pytest.raises(DwError) as raised:
        await S3Target(bucket, "").put("packs/a", [b"a"])
    assert is_target_full(raised.value) is full


@pytest.mark.parametrize("kept", [("",), ("manifests/", "reserve")])
async def test_prune_says_that_the_target_is_full_when_it_refuses_deletions(
    keep: Keep, monkeypatch: pytest.MonkeyPatch, kept: tuple[str, ...]
) -> None:
    async def delete(target: DirectoryTarget, path: str) -> None:
        if path.startswith(kept):
            raise PermissionDenied("test.refused", "the file is locked")
        await real(target, path)

    stamps, real = [await keep.back_up("a") for _ in range(2)], DirectoryTarget.delete
    monkeypatch.setattr(DirectoryTarget, "delete", delete)
    with monkeypatch.context() as patch:
        fill(keep, patch)
        assert (await keep.node.run("backup.prune", repo="r")).error_code == "backup.target_full"
    assert await keep.restorable() == stamps
    await keep.done("backup.prune", repo="r")
