"""Offline migrations of stores: in order, once, both ways, and whatever fails."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import apsw
import pytest

from dwd.base.errors import Corrupt, InvariantViolation, VersionRefused
from dwd.base.migrations import Scope
from dwd.blocks.devices.marker import lock_directory
from dwd.features.upgrade.offline import migrator
from dwd.features.upgrade.offline.definitions import Catalogue, Reformatting, Way
from dwd.features.upgrade.offline.history import MigrationHistory
from dwd.features.upgrade.offline.images import open_image_directory
from dwd.features.upgrade.offline.migrator import Direction, Migrator, Run, Store
from dwd.runtime.files import Files
from dwd.runtime.os_files import OsFiles
from dwd.testing.faulty_files import FaultyFiles
from dwd.testing.full_vfs import FULL_VFS, FullVfs
from tests.support.fakes.manual_clock import ManualClock
from tests.support.features.offline_samples import (
    ENDS,
    NEXT,
    NOW,
    PREFIXED,
    dump,
    populate_archive,
    populate_index,
    run,
)

FORWARD, BACKWARD = Direction.FORWARD, Direction.BACKWARD
ROWS = 20


class Killed(BaseException):
    """No handler of the product sees it, as none sees SIGKILL."""


class Machine:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.index = Store(scope=Scope.DEVICE_INDEX, path=root / "d0" / "index.sqlite")
        self.archive = Store(scope=Scope.ARCHIVE, path=root / "metrics.sqlite")
        self.history = MigrationHistory(OsFiles(), root / "migrations")

    def migrator(self, *migrations: Reformatting, files: Files | None = None, vfs: str = "") -> Migrator:
        files = files or OsFiles()
        ledger = MigrationHistory(files, self.root / "migrations")
        catalogue = Catalogue(migrations or (ENDS,))
        return Migrator(catalogue=catalogue, history=ledger, files=files, vfs=vfs, clock=ManualClock(), by="ann")

    def forward(self, *migrations: Reformatting) -> list[Run]:
        return self.migrator(*migrations).migrate([self.index, self.archive], NEXT, FORWARD)

    def backward(self, *migrations: Reformatting) -> list[Run]:
        return self.migrator(*migrations).migrate([self.index, self.archive], NOW, BACKWARD)

    def copies(self) -> list[Path]:
        return list(self.root.rglob(f"*{migrator.SUFFIX}*"))


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setattr(migrator, "BATCH_ROWS", 7)
    made = Machine(tmp_path / "node")
    populate_index(made.index.path, ROWS)
    return made


@pytest.fixture
def commits_left() -> Iterator[list[int]]:
    """Kills the process at a commit, once its one number has counted down to zero."""
    left = [-1]

    def commit() -> bool:
        left[0] -= 1
        if left[0] == -1:
            raise Killed
        return False

    def hook(connection: apsw.Connection) -> None:
        connection.set_commit_hook(commit)

    apsw.connection_hooks.append(hook)
    yield left
    apsw.connection_hooks.remove(hook)


def codes(runs: list[Run]) -> list[str]:
    return [one.error.code if one.error else "done" for one in runs]


def test_store_is_the_same_when_it_goes_forward_back_and_forward(machine: Machine) -> None:
    before = dump(machine.index.path)
    assert codes(machine.forward()) == ["done"]
    after = dump(machine.index.path)
    assert (after["user_version"], len(after["ends"]), after["journal_mode"]) == ([(3,)], ROWS, [("wal",)])
    (row,) = machine.history.rows()
    assert (row.number, row.checksum, row.by) == (ENDS.number, ENDS.description.checksum, "ann")
    assert machine.forward() == []
    assert codes(machine.backward()) == ["done"]
    assert (dump(machine.index.path), machine.history.rows(), machine.backward()) == (before, [], [])
    assert codes(machine.forward()) == ["done"]
    assert (dump(machine.index.path), machine.copies()) == (after, [])


def test_nothing_runs_when_the_active_version_does_not_allow_it(machine: Machine) -> None:
    assert machine.migrator().migrate([machine.index], NOW, FORWARD) == []
    machine.forward()
    assert machine.migrator().migrate([machine.index], NEXT, BACKWARD) == []
    assert len(machine.history.rows()) == 1


def test_migrations_run_in_order_when_a_store_is_two_formats_behind(machine: Machine) -> None:
    add, drop = ("ALTER TABLE ends ADD COLUMN more",), ("ALTER TABLE ends DROP COLUMN more",)
    forward, backward = (Way(prepare=way, verify="SELECT 1 WHERE 0") for way in (add, drop))
    second = replace(ENDS, number=9005, name="more", format=4, forward=forward, backward=backward)
    before = dump(machine.index.path)
    assert [one.migration.number for one in machine.forward(ENDS, second)] == [9001, 9005]
    assert [one.migration.number for one in machine.backward(ENDS, second)] == [9005, 9001]
    assert dump(machine.index.path) == before
    with pytest.raises(InvariantViolation, match="skip a format"):
        Catalogue((ENDS, replace(second, format=5)))


def test_rows_in_the_write_ahead_log_are_kept_when_the_daemon_was_killed(machine: Machine, tmp_path: Path) -> None:
    with closing(apsw.Connection(str(machine.index.path))) as daemon:
        daemon.execute("INSERT INTO fragments VALUES (x'ff', 0, 1, 5000, 10, 90)")
        killed = Machine(Path(shutil.copytree(machine.root, tmp_path / "killed")))
    assert codes(killed.forward()) == ["done"]
    assert len(dump(killed.index.path)["ends"]) == ROWS + 1


@pytest.mark.parametrize("direction", list(Direction))
def test_work_goes_on_when_it_is_killed_at_any_commit(
    machine: Machine, tmp_path: Path, commits_left: list[int], direction: Direction
) -> None:
    forms = [dump(machine.index.path), machine.forward() and dump(machine.index.path)]
    if direction is FORWARD:
        machine.backward()
    before, after = forms if direction is FORWARD else reversed(forms)
    resumed_at = set()
    for step in count():
        copy = Machine(Path(shutil.copytree(machine.root, tmp_path / str(step))))
        go = copy.forward if direction is FORWARD else copy.backward
        commits_left[0] = step
        with suppress(Killed):
            go()
            break
        assert dump(copy.index.path) == before
        commits_left[0] = 1_000
        assert codes(go()) == ["done"]
        resumed_at.add(commits_left[0])
        assert (dump(copy.index.path), copy.copies()) == (after, [])
    assert step >= 2
    assert len(resumed_at) >= step - 1, "each later kill has to leave fewer commits to do"


def test_ledger_never_lacks_a_migration_when_the_disk_dies_at_any_step(machine: Machine, tmp_path: Path) -> None:
    before = dump(machine.index.path)
    for step in count():
        copy = Machine(Path(shutil.copytree(machine.root, tmp_path / str(step))))
        files = FaultyFiles(OsFiles())
        files.steps = step
        if codes(copy.migrator(files=files).migrate([copy.index], NEXT, FORWARD)) == ["done"]:
            break
        assert dump(copy.index.path) == before or copy.history.rows()
        copy.backward()
        assert (dump(copy.index.path), copy.history.rows(), copy.copies()) == (before, [], [])
    assert step >= 5


def test_copy_is_begun_anew_when_the_store_changed_after_a_crash(machine: Machine, commits_left: list[int]) -> None:
    commits_left[0] = 3
    with pytest.raises(Killed):
        machine.forward()
    run(machine.index.path, "INSERT INTO fragments VALUES (x'00', 0, 1, 5000, 10, 90)")
    assert codes(machine.forward()) == ["done"]
    assert len(dump(machine.index.path)["ends"]) == ROWS + 1


def test_store_is_untouched_when_the_disk_fills_in_mid_migration(machine: Machine) -> None:
    before, writes, full_from = dump(machine.index.path), [0], [0]

    def is_full() -> bool:
        writes[0] += 1
        return writes[0] > full_from[0]

    vfs = FullVfs(is_full)
    try:
        for full_from[0] in count(0, 9):
            writes[0] = 0
            outcome = codes(machine.migrator(vfs=FULL_VFS).migrate([machine.index], NEXT, FORWARD))
            if outcome == ["done"]:
                break
            assert outcome == ["migration.no_space"]
            assert (dump(machine.index.path), machine.history.rows(), machine.copies()) == (before, [], [])
    finally:
        vfs.unregister()
    assert full_from[0] > 30


def test_no_copy_is_begun_when_it_would_fill_the_disk(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(OsFiles, "free_bytes", lambda _files, _path: (migrator.SPACE_LEFT_BYTES, 1 << 40))
    (refused,) = machine.forward()
    assert refused.error is not None
    assert "needs 64" in refused.error.message


@pytest.mark.parametrize("rows", [ROWS, pytest.param(1_000_000, marks=pytest.mark.campaign)])
def test_store_is_untouched_and_others_go_on_when_the_last_row_fails(tmp_path: Path, rows: int) -> None:
    machine = Machine(tmp_path)
    populate_index(machine.index.path, rows)
    populate_archive(machine.archive.path, 3)
    run(machine.index.path, "UPDATE fragments SET offset = -1000 WHERE offset = ?", (rows - 1) * 100)
    before = machine.index.path.read_bytes()
    assert codes(machine.forward(ENDS, PREFIXED)) == ["migration.failed", "done"]
    assert machine.index.path.read_bytes() == before
    assert ([row.number for row in machine.history.rows()], machine.copies()) == ([PREFIXED.number], [])


def test_store_is_untouched_when_the_verification_fails(machine: Machine) -> None:
    before = dump(machine.index.path)
    assert codes(machine.forward(replace(ENDS, forward=replace(ENDS.forward, batches=None)))) == [
        "migration.unverified"
    ]
    assert dump(machine.index.path) == before


def test_way_back_is_refused_with_the_reason_when_there_is_none(machine: Machine) -> None:
    populate_archive(machine.archive.path, 10)
    assert [one.rows for one in machine.forward(PREFIXED)] == [10]
    assert run(machine.archive.path, "SELECT DISTINCT metric FROM chunks") == [("x.m",)]
    (refused,) = machine.backward(PREFIXED)
    assert refused.error is not None
    assert "Nobody wrote a way back" in refused.error.message
    assert len(machine.history.rows()) == 1


def test_device_is_left_alone_when_another_process_has_it(machine: Machine) -> None:
    with closing(lock_directory(machine.index.path.parent)):
        assert codes(machine.forward()) == ["blocks.device_locked"]


def test_store_is_passed_over_when_it_is_damaged(machine: Machine) -> None:
    machine.index.path.write_bytes(b"no database" * 1_000)
    assert machine.forward() == []


def test_binary_is_refused_when_it_lacks_a_migration_or_has_it_changed(machine: Machine) -> None:
    machine.forward()
    machine.history.require_known(Catalogue((ENDS,)))
    changed = replace(ENDS, forward=replace(ENDS.forward, finish=()))
    for migrations, code in (((changed,), "migration.checksum_changed"), ((), "migration.unknown")):
        with pytest.raises(VersionRefused, match=code):
            machine.history.require_known(Catalogue(migrations))
    next((machine.root / "migrations").iterdir()).write_text("{")
    with pytest.raises(Corrupt, match="ledger_damaged"):
        machine.history.rows()


def test_dry_run_counts_and_changes_nothing_when_the_daemon_has_the_store(machine: Machine) -> None:
    before = dump(machine.index.path)
    with closing(lock_directory(machine.index.path.parent)), open_image_directory(machine.root / "images") as images:
        (tried,) = machine.migrator().dry_run([machine.index, machine.archive], NOW, images)
    assert (tried.direction, tried.target, tried.rows, tried.error) == (FORWARD, machine.index.path, ROWS, None)
    assert (dump(machine.index.path), machine.history.rows()) == (before, [])


def test_dry_run_fails_when_only_the_device_lacks_room(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    device = machine.index.path.parent
    monkeypatch.setattr(OsFiles, "free_bytes", lambda _files, path: (0 if path == device else 1 << 40, 1 << 40))
    with open_image_directory(machine.root / "images") as images:
        assert codes(machine.migrator().dry_run([machine.index], NOW, images)) == ["migration.no_space"]
