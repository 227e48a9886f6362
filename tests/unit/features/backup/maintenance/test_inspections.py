"""Status, flush and doctor rest on what the target holds now, and turn green only for a reason."""

import shutil
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest

from dwd.base.errors import Corrupt, NotFound, Unavailable
from dwd.base.ids import stamp_ms
from dwd.features.backup import doctor
from dwd.features.backup.api import backups
from dwd.features.backup.capture import flush, inspector
from dwd.features.backup.capture.status import LOST, BackupWatch
from dwd.features.backup.context import dr_context
from dwd.features.backup.inspections import Condition
from dwd.features.backup.repository import presence
from dwd.pb.admin.v1 import backups_pb2 as pb
from tests.support.fakes.features import FakeContext
from tests.unit.features.backup.maintenance.conftest import Keep, flip


async def read_status(keep: Keep, *, inspect: bool = True) -> pb.BackupPolicyInfo:
    servicer = backups.BackupsServicer(FakeContext(components={dr_context: keep.parts}))
    return (await servicer.ListBackupPolicies(pb.ListBackupPoliciesRequest(inspect=inspect), None)).policies[0]


async def fill_archive(keep: Keep) -> list[int]:
    await keep.retain(continuous=True)
    await keep.put("small", b"s" * 1_000)
    return [await keep.back_up("a"), await keep.ship("b"), await keep.ship("c"), await keep.ship("d")]


def truncate(file) -> None:
    file.write_bytes(file.read_bytes()[:-1])


def newest(keep: Keep, folder: str, suffix: str = ""):
    files = [file for file in keep.files(folder) if file.suffix == suffix]
    return max(files, key=lambda file: file.stat().st_mtime_ns)


def segments(keep: Keep):
    return [file for file in keep.files("archive") if file.parent.name != "control"]


HARMS = {
    "manifest deleted": lambda keep: keep.files("manifests")[-1].unlink(),
    "root flipped": lambda keep: flip(newest(keep, "trees", ".root")),
    "control deleted": lambda keep: keep.files("control")[0].unlink(),
    "run truncated": lambda keep: truncate(newest(keep, "pages", ".run")),
    "bodies truncated": lambda keep: truncate(newest(keep, "packs", ".bodies")),
    "all packs deleted": lambda keep: shutil.rmtree(keep.directory / "packs"),
    "archived pack emptied": lambda keep: newest(keep, "packs").write_bytes(b""),
    "archived pack truncated": lambda keep: truncate(newest(keep, "packs")),
    "first segment deleted": lambda keep: segments(keep)[0].unlink(),
    "last segment deleted": lambda keep: segments(keep)[-1].unlink(),
    "segment emptied": lambda keep: segments(keep)[0].write_bytes(b""),
}


@pytest.mark.slow
@pytest.mark.parametrize("harm", HARMS)
async def test_status_and_flush_fail_until_the_advised_backup_has_run(keep: Keep, monkeypatch, harm: str) -> None:
    monkeypatch.setattr(flush, "WAIT_SECONDS", 0)
    monkeypatch.setattr(presence, "SEGMENTS_READ_MAX", 1)
    await fill_archive(keep)
    assert not (await read_status(keep)).alarms
    HARMS[harm](keep)

    status = await read_status(keep)
    assert "run `dwctl backup run p`" in status.target_damage
    assert list(status.alarms) == [f"policy p: {status.target_damage}"]
    assert status.recoverable_until_unix_ms < stamp_ms(max(keep.states))
    with pytest.raises(Corrupt, match="not_kept"):
        await flush.require_restorable(keep.parts, "p")

    stamp = await keep.back_up()
    assert not (await read_status(keep)).alarms
    await flush.require_restorable(keep.parts, "p")
    keep.states = {stamp: keep.states[stamp]}
    assert await keep.restorable() == [stamp]


async def test_flush_that_cannot_archive_says_what_is_wrong_with_the_target(keep: Keep, monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(flush, "WAIT_SECONDS", 0)
    await fill_archive(keep)
    await keep.put("waiting")
    keep.directory.rename(tmp_path / "unmounted")
    servicer = backups.BackupsServicer(FakeContext(components={dr_context: keep.parts}))
    with pytest.raises(Unavailable, match="flush_pending") as raised:
        await servicer.FlushBackupPolicy(pb.FlushBackupPolicyRequest(name="p"), None)
    assert keep.directory.name in raised.value.message


async def test_recovery_point_ends_where_an_older_copy_of_the_repository_ends(keep: Keep, tmp_path) -> None:
    await keep.retain(continuous=True)
    await keep.back_up("a")
    copied = await keep.ship("b")
    shutil.copytree(keep.directory, tmp_path / "copy")
    await keep.ship("c")
    keep.directory.rename(tmp_path / "newer")
    (tmp_path / "copy").rename(keep.directory)
    status = await read_status(keep)
    assert (status.recoverable_until_unix_ms, status.rpo_seconds > 0) == (stamp_ms(copied), True)
    assert "is missing from the repository" in status.target_damage


async def test_empty_directory_is_reported_everywhere_until_it_is_mounted_again(keep: Keep, monkeypatch, tmp_path):
    async def report() -> tuple[list[str], list[int]]:
        await watch.work()
        gauge = [value for read in LOST.callbacks() for value, _ in read()]
        facts = SimpleNamespace(of_features={doctor.SOURCE: await doctor._gather_policies(context)})
        return [finding.evidence for finding in doctor.backup_lost.look(facts)], gauge

    monkeypatch.setattr(inspector, "DIRECTORY_SECONDS", 0)
    monkeypatch.setattr(inspector, "PAUSE_FACTOR", 0)
    monkeypatch.setattr(inspector, "BRIEF_WAIT_SECONDS", 60)
    watch, context = BackupWatch(keep.parts), FakeContext(components={dr_context: keep.parts})
    await keep.back_up("a")
    keep.directory.rename(tmp_path / "disk")
    keep.directory.mkdir()
    (finding,), gauge = await report()
    status = await read_status(keep, inspect=False)
    assert ("was gone or replaced at 20" in finding, "mount it" in finding, 1 in gauge) == (True, True, True)
    assert (status.HasField("rpo_seconds"), status.recoverable_until_unix_ms) == (False, 0)
    (tmp_path / "disk").replace(keep.directory)
    assert (await report())[0] == []
    assert (await read_status(keep)).inspected_unix_ms > status.inspected_unix_ms


async def test_damaged_pack_stays_reported_when_newer_segments_follow(keep: Keep, monkeypatch) -> None:
    monkeypatch.setattr(presence, "SEGMENTS_READ_MAX", 1)
    await fill_archive(keep)
    (pack := newest(keep, "packs")).unlink()
    assert pack.name in (await read_status(keep)).target_damage
    await keep.ship("e")
    assert pack.name in (await read_status(keep)).target_damage


async def test_emptied_folder_of_a_large_backup_is_found(keep: Keep, monkeypatch) -> None:
    await keep.back_up("a")
    monkeypatch.setattr("dwd.features.backup.repository.core.nodes.SMALL_RUNS_MAX", 0)
    assert not (await read_status(keep)).alarms
    shutil.rmtree(keep.directory / "packs")
    assert "packs/" in (await read_status(keep)).target_damage


async def test_request_lists_only_new_segments_when_the_archive_is_slow_to_list(keep: Keep, monkeypatch) -> None:
    monkeypatch.setattr(inspector, "SLOW_SECONDS", 0)
    await fill_archive(keep)
    await read_status(keep)
    await keep.ship("e")
    segments(keep)[0].unlink()
    assert not (await read_status(keep)).alarms
    segments(keep)[-1].unlink()
    assert (await read_status(keep)).target_damage


async def test_hung_mount_raises_an_alarm_and_costs_one_thread(keep: Keep, monkeypatch) -> None:
    await keep.back_up("a")
    answers, calls = threading.Event(), []
    monkeypatch.setattr(inspector, "OPEN_SECONDS", 0.05)
    monkeypatch.setattr(inspector.os, "statvfs", lambda path: calls.append(path) or answers.wait())
    try:
        for _ in range(2):
            assert "could not be read" in (await read_status(keep)).alarms[0]
        with pytest.raises(Unavailable, match="no response"):
            await flush.require_restorable(keep.parts, "p")
    finally:
        answers.set()
    assert calls == [str(keep.directory)]


async def test_node_without_the_mount_reports_what_another_node_sees(keep: Keep, monkeypatch, tmp_path) -> None:
    async def ask_node(node: int, _policy: str):
        if node == 2:
            raise Unavailable("rpc.unreachable", "the node is down")
        return answer

    await keep.back_up("a")
    await read_status(keep)
    answer, keep.parts.inspections.ask_node = keep.parts.inspections.latest["p"], ask_node
    monkeypatch.setattr(inspector, "list_other_nodes", lambda _: [2, 3])
    keep.directory.rename(tmp_path / "elsewhere")
    assert not (await read_status(keep)).alarms
    answer = replace(answer, condition=Condition.ABSENT, problem="not here either")
    assert "no repository found" in (await read_status(keep)).target_damage


async def test_deleted_bucket_of_a_repository_is_a_loss(keep: Keep, monkeypatch) -> None:
    async def refuse(*_arguments, **_options):
        raise NotFound("remote.no_such_bucket", "the bucket does not exist")

    await keep.back_up("a")
    monkeypatch.setattr(inspector, "open_named_repo", refuse)
    status = await read_status(keep)
    assert ("was gone or replaced" in status.target_damage, status.HasField("rpo_seconds")) == (True, False)
