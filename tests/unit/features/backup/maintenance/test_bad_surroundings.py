"""Targets that lie or vanish, clocks that jump, and shipments that take long cost nothing that is needed."""

from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from dwctl.commands.features.backup.offline import Opened
from dwd.base.errors import Busy, Corrupt, Unavailable
from dwd.features.backup.capture import status
from dwd.features.backup.catalogue import repo_lock
from dwd.features.backup.catalogue.entries import Repo, repos
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance.prune_plan import plan_prune
from dwd.features.backup.maintenance.repo_scan import RepoScan
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.features.backup.repository.chain import read_chain
from dwd.features.backup.repository.core.segments import Segment, archive_folder_path, parse_archive_path
from dwd.features.backup.repository.targets.directory import DirectoryTarget
from dwd.features.backup.schedules import Schedule, Scheduler, schedules
from dwd.features.backup.startup import is_job_repo_unmounted
from dwd.runtime.private_files import write_private
from tests.support.fakes.waiting import until
from tests.unit.features.backup.maintenance.conftest import Keep

pytestmark = pytest.mark.slow

YEAR_MS = 365 * 86_400_000


async def test_hidden_or_disowned_segments_are_missed_and_keep_their_packs(keep: Keep) -> None:
    await keep.retain(continuous=True)
    stamps = [await keep.back_up("a"), await keep.ship("a")]
    archive, forged = keep.directory / "archive", keep.directory / "ended" / "0000000001"
    aside = archive.rename(keep.directory.parent / "aside")
    for kind in ("backup.prune", "backup.verify"):
        assert "archive/p/" in await keep.failed(kind)
    aside.rename(archive)
    forged.parent.mkdir()
    forged.touch()
    for kind in ("backup.prune", "backup.verify"):
        assert "ended/0000000001" in await keep.failed(kind)
    assert "the prune of r FAILED" in (await keep.call("ShowRepository")).alarms[-1]
    forged.unlink()
    assert await keep.restorable() == stamps


async def test_a_segment_that_arrives_during_a_listing_is_no_hole(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True)
    stamps = [await step("a") for step in (keep.back_up, keep.ship, keep.ship)]
    overlooked, files = {keep.files("archive")[0]}, DirectoryTarget.files

    async def racing(target: DirectoryTarget, folder: str = "", after: str = "") -> AsyncIterator[Any]:
        async for one in files(target, folder, after=after):
            if keep.directory / one.path in overlooked:
                overlooked.clear()
            else:
                yield one

    monkeypatch.setattr(DirectoryTarget, "files", racing)
    assert (await (await keep.reader()).latest())[1] == stamps[-1]


async def test_no_segment_names_a_pack_that_was_pruned_meanwhile(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")
    packs_of = BlobWriter.packs_of

    async def frozen(writer: BlobWriter, blobs: set[bytes]) -> tuple[str, ...]:
        if packs := await packs_of(writer, blobs):
            await keep.done("backup.prune", repo="r")
        return packs

    with monkeypatch.context() as patch:
        patch.setattr(repo_lock, "VISIT_MS", -60_000)
        patch.setattr(BlobWriter, "packs_of", frozen)
        with pytest.raises(Busy):
            await keep.ship("b")
    assert await keep.ship("c") in await keep.restorable()
    await keep.done("backup.verify", repo="r")


@pytest.mark.parametrize("listed_max", [2, 0])
async def test_a_prune_spares_the_packs_of_a_segment_that_a_frozen_archiver_may_still_write(
    keep: Keep, monkeypatch: pytest.MonkeyPatch, listed_max: int
) -> None:
    await keep.retain(continuous=True, last=1)
    await keep.back_up("a")
    put = DirectoryTarget.put

    async def frozen(target: DirectoryTarget, path: str, pieces: Any) -> bool:
        for _ in range(2 * isinstance(parse_archive_path(path), Segment)):
            await keep.done("backup.prune", repo="r")
        return await put(target, path, pieces)

    with monkeypatch.context() as patch:
        patch.setattr(repo_lock, "VISIT_MS", -60_000)
        patch.setattr("dwd.features.backup.repository.writer.ANNOUNCED_PACKS_MAX", listed_max, raising=False)
        patch.setattr(DirectoryTarget, "put", frozen)
        with pytest.raises(Busy):
            await keep.ship("b")
    assert await keep._noted() in await keep.restorable()
    await keep.done("backup.verify", repo="r")

    await keep.ship("c")
    assert len((await repo_lock.read_claims(keep.parts, "r")).pending) == 1
    await keep.back_up()
    await keep.done("backup.prune", repo="r", forget="b1")
    assert not (await repo_lock.read_claims(keep.parts, "r")).pending
    assert not keep.files("partial")


async def test_a_long_visit_keeps_its_claim(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repo_lock, "RENEW_SECONDS", 0.01)
    ends: set[int] = set()
    change = repo_lock._update_lock

    async def noted(*arguments: Any) -> repo_lock.RepoLock:
        changed = await change(*arguments)
        ends.update(changed.visitors.values())
        return changed

    monkeypatch.setattr(repo_lock, "_update_lock", noted)
    async with repo_lock.repo_lease(keep.parts, "r", "archiver"):
        await until(lambda: len(ends) > 1)
    assert not (await repo_lock.read_claims(keep.parts, "r")).visitors


async def test_a_closed_gate_waits_only_for_the_newest_archive(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")
    await keep.ship("a")
    old = {one for one in keep.files("archive") if one.parent.name != "control"}
    await keep.back_up("a")
    await keep.ship("a")
    files, list_archive = DirectoryTarget.files, RepoScan.list_archive

    async def watched(target: DirectoryTarget, folder: str = "", after: str = "") -> AsyncIterator[Any]:
        closed = (await repo_lock.read_claims(keep.parts, "r")).closed_by
        async for one in files(target, folder, after=after):
            assert not (closed and keep.directory / one.path in old)
            yield one

    async def amid_shipments(scan: Any) -> None:
        await keep.ship("b")
        await list_archive(scan)
        await keep.ship("c")

    with monkeypatch.context() as patch:
        patch.setattr(DirectoryTarget, "files", watched)
        patch.setattr(RepoScan, "list_archive", amid_shipments)
        await keep.done("backup.prune", repo="r")
    assert await keep.restorable() == list(keep.states)


async def test_a_directory_that_was_unmounted_is_neither_written_nor_believed(keep: Keep) -> None:
    target = (await keep.reader()).repository.target
    keep.directory.rename(keep.directory.parent / "aside")
    with pytest.raises(Unavailable):
        await target.put("packs/a", [b"a"])
    with pytest.raises(Unavailable):
        await target.exists("holds/0000000001")
    assert not keep.directory.exists()


async def test_a_clock_that_is_ahead_expires_no_window(keep: Keep) -> None:
    await keep.retain(point_in_time_days=7)
    await keep.back_up("a")
    await keep.back_up()
    repository, far = (await keep.reader()).repository, keep.parts.clock.unix_ms() + YEAR_MS
    ahead: Any = SimpleNamespace(clock=SimpleNamespace(unix_ms=lambda: far), records=keep.parts.records)
    pruning, _ = await plan_prune(ahead, "r", repository, await read_chain(repository), ())
    assert not pruning.remove


async def test_schedules_outlive_a_wrong_clock_and_an_unknown_zone(keep: Keep) -> None:
    far, records = keep.parts.clock.unix_ms() + YEAR_MS, schedules(keep.parts)
    late = Schedule(kind="none", arguments={}, timetable=Timetable(cron="daily"), asked_by="", due_unix_ms=far)
    await records.put("a", replace(late, timetable=Timetable(cron="daily", zone="Mars/Olympus"), due_unix_ms=0))
    await records.put("b", late)
    await until(lambda: keep.parts.meta.view.has_records("schedule"))
    await Scheduler(keep.parts).work()
    found = {kept.name: kept.value async for kept in records.each()}
    assert "unknown time zone" in found["a"].trouble
    assert found["b"].due_unix_ms < far


async def test_a_retention_is_applied_or_an_alarm_sounds(keep: Keep) -> None:
    assert await schedules(keep.parts).find("prune/r")
    await repos(keep.parts).put("r", Repo(location=str(keep.directory), added_unix_ms=1))
    assert "prune of r is overdue" in (await keep.call("ScheduleUpkeep", work="prune", cron="off")).alarms[-1]
    await keep.done("backup.prune", repo="r")
    assert "prune" not in "".join((await keep.call("ShowRepository")).alarms)


async def test_a_newest_backup_that_lacks_bytes_is_not_successful(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    async def unreadable(*_: object, **__: object) -> None:
        raise Corrupt("blocks.corrupt", "no fragment is intact")

    await keep.put("a")
    with monkeypatch.context() as patch:
        patch.setattr(keep.parts.objects.blocks, "read", unreadable)
        await keep.node.run("backup.run", policy="p")
    assert "b1 is missing the data of 1 " in await keep.failed("backup.verify")
    await keep.back_up()
    await keep.done("backup.verify", repo="r")


async def test_an_archive_that_no_backup_ends_is_an_alarm(keep: Keep, monkeypatch: pytest.MonkeyPatch) -> None:
    await keep.retain(continuous=True)
    await keep.back_up()
    monkeypatch.setattr(status, "UNSCHEDULED_MS_MAX", -YEAR_MS)
    assert "--schedule" in "".join((await status.read_policy_status(keep.parts, "p", keep.policy)).alarms)


async def test_lost_end_of_an_archive_is_noticed_when_control_has_forgotten_it(
    keep: Keep, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repo_lock, "ARCHIVES_MAX", 1)
    monkeypatch.setattr("dwd.features.backup.capture.flush.WAIT_SECONDS", 0)
    await keep.retain(continuous=True)
    await keep.back_up("a")
    await keep.ship("a")
    segment = keep.files("archive")[0]
    await keep.done("backup.run", policy="p", full="true")
    await keep.ship("a")
    assert len((await repo_lock.read_claims(keep.parts, "r")).shipped) == 1
    await keep.done("backup.verify", repo="r")
    segment.unlink()
    assert "the archive after b1" in await keep.failed("backup.verify")


async def test_lost_end_of_an_archive_is_noticed_when_other_policies_fill_the_gate(keep: Keep) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")
    stamp = await keep.ship("a")
    async with repo_lock.repo_lease(keep.parts, "r", "others") as visit:
        visit.shipped.update(
            {archive_folder_path(f"other{number}", 1): stamp + 1 for number in range(repo_lock.ARCHIVES_MAX)}
        )
    assert len((await repo_lock.read_claims(keep.parts, "r")).shipped) == repo_lock.ARCHIVES_MAX
    keep.files("archive")[0].unlink()
    assert "the archive after b1" in await keep.failed("backup.verify")


async def test_lost_end_of_an_archive_is_noticed_when_the_repository_was_attached(keep: Keep) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")
    await keep.ship("a")
    await repo_lock.repo_locks(keep.parts).remove("r")
    await keep.call("AddRepository", location=str(keep.directory), identity=keep.identity.text(), take_over=True)
    keep.files("archive")[0].unlink()
    assert "the archive after b1" in await keep.failed("backup.verify")


async def test_node_knows_that_it_lacks_the_directory_of_a_job(keep: Keep) -> None:
    jobs = {"backup.run": {"policy": "p"}, "backup.verify": {"repo": "r"}, "scrub": {"repo": "r"}}
    assert not any([await is_job_repo_unmounted(keep.parts, *job) for job in jobs.items()])
    keep.directory.rename(keep.directory.with_name("aside"))
    assert [await is_job_repo_unmounted(keep.parts, *job) for job in jobs.items()] == [True, True, False]


async def test_reader_without_a_cluster_is_told_of_a_prune(keep: Keep, tmp_path: Path) -> None:
    write_private(identity := tmp_path / "identity", keep.identity.text().encode())
    for _ in range(2):
        await keep.back_up("a")
    sink = Mock()
    async with Opened(str(keep.directory), identity, sink)._open_for_reading():
        await keep.done("backup.prune", repo="r")
    assert "pruned" in sink.note.call_args.args[0]
