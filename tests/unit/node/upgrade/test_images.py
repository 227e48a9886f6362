"""Images are of one commit, bounded, and gone afterwards."""

import fcntl
import os
import shutil
from contextlib import closing
from pathlib import Path
from typing import Any, BinaryIO

import apsw
import pytest

from dwd.base.errors import Busy, NoSpace
from dwd.node.upgrade import images as module
from dwd.node.upgrade.images import Images, open_image_directory, remove_stale_images


def run(path, sql, *values):
    with closing(apsw.Connection(str(path))) as db:
        return db.execute(sql, values).fetchall()


def test_image_is_whole_when_the_daemon_writes_and_checkpoints_meanwhile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    take = Images._clone_or_copy

    def take_and_write(images: Images, source: BinaryIO, name: str) -> Path:
        image = take(images, source, name)
        daemon.wal_checkpoint()
        daemon.execute("INSERT INTO second VALUES (1)")  # this would begin the log anew, but for the reader
        return image

    with closing(apsw.Connection(str(tmp_path / "live.db"))) as daemon:
        daemon.pragma("journal_mode", "WAL")
        daemon.execute("CREATE TABLE first (n); CREATE TABLE second (n)")
        daemon.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        daemon.execute("INSERT INTO first VALUES (1)")
        monkeypatch.setattr(Images, "_clone_or_copy", take_and_write)
        with open_image_directory(tmp_path / "images") as images:
            assert run(images.snapshot_database(tmp_path / "live.db", "image.db"), "SELECT n FROM first") == [(1,)]


def test_budget_binds_copies_but_not_shared_blocks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def cannot_share(*_: Any) -> None:
        raise OSError

    def share(target: int, _request: int, source: int) -> None:
        os.write(target, os.pread(source, 100, 0))

    (original := tmp_path / "file").write_bytes(b"123456")
    monkeypatch.setattr(module, "COPY_BYTES_MAX", 10)
    monkeypatch.setattr(fcntl, "ioctl", cannot_share)
    with open_image_directory(tmp_path / "images") as images:
        assert images.snapshot_file(original, "a").read_bytes() == b"123456"
        with pytest.raises(NoSpace, match="too_large"):
            images.snapshot_file(original, "b")
        monkeypatch.setattr(fcntl, "ioctl", share)
        assert images.snapshot_file(original, "c").read_bytes() == b"123456"


def test_images_go_when_their_maker_ends_or_was_killed(tmp_path: Path) -> None:
    (original := tmp_path / "file").write_bytes(b"1")
    with open_image_directory(tmp_path / "images") as images:
        image = images.snapshot_file(original, "a")
        shutil.copytree(tmp_path / "images", tmp_path / "killed")
        with pytest.raises(Busy), open_image_directory(tmp_path / "images"):
            pytest.fail("two at once")
        assert image.exists()
    assert not image.exists()
    with open_image_directory(tmp_path / "killed") as images:
        assert not list(images.directory.iterdir())


def test_sweep_clears_what_a_killed_trial_left_and_spares_a_running_one(tmp_path: Path) -> None:
    with open_image_directory(tmp_path) as images:
        (image := images.directory / "image").touch()
        remove_stale_images(tmp_path)
        assert image.exists()
    images.directory.mkdir()
    image.touch()
    remove_stale_images(tmp_path)
    assert not image.exists()
