"""Databases on a disk whose failed sync loses what was written since the last one."""

import errno
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import apsw
import pytest

from dwd.base.errors import NoSpace, StorageFailed
from dwd.base.ids import GroupId
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.store import database
from dwd.raft.snapshots.incoming_file import IncomingFile
from dwd.runtime.failed_syncs import install_checkpoint_hook
from dwd.runtime.os_files import OsFile, OsFiles
from tests.support.fakes.meta_group import Group

VFS = "losing"


class LosingVfs(apsw.VFS):
    """Fails the next sync of the file named `failing`."""

    failing = ""

    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> apsw.VFSFile:  # noqa: N802
        return LosingFile(self, name, flags)


class LosingFile(apsw.VFSFile):
    def __init__(self, disk: LosingVfs, name: str | apsw.URIFilename | None, flags: list[int]) -> None:
        super().__init__("", name, flags)
        self.disk, self.name = disk, Path(name.filename() if isinstance(name, apsw.URIFilename) else name or "-").name
        self.unsynced: dict[int, int] = {}

    def xWrite(self, data: bytes, offset: int) -> None:  # noqa: N802
        self.unsynced[offset] = len(data)
        super().xWrite(data, offset)

    def xSync(self, flags: int) -> None:  # noqa: N802
        unsynced, self.unsynced = self.unsynced, {}
        if self.disk.failing == self.name:
            self.disk.failing = ""
            for offset in unsynced.keys() - {0}:
                super().xWrite(bytes(unsynced[offset]), offset)
            raise apsw.IOError("the sync failed")


@pytest.fixture
def disk() -> Iterator[LosingVfs]:
    vfs = LosingVfs(VFS, "")
    yield vfs
    vfs.unregister()


def put(group: Group, key: str) -> None:
    group.send(PutObject(bucket="b", key=key, bucket_epoch=1, size=1, etag="e", inline=b"x" * 20_000))


def test_database_stays_whole_when_a_sync_fails_after_a_partial_checkpoint(
    tmp_path: Path, disk: LosingVfs, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(database, "BUSY_MS", 0)
    group = Group(tmp_path, vfs=VFS)
    put(group, "first")
    with closing(database.connect_reader(group.machine.live.path, vfs=VFS)) as reader:
        with reader:
            database.read_position(reader)
            put(group, "second")
            assert group.machine.checkpoint() is None
        disk.failing = "state.db"
        for _ in range(2):
            with pytest.raises(StorageFailed):
                group.machine.checkpoint()
        group.machine.close()
    with closing(Group(tmp_path).machine) as reopened:
        assert reopened.position() == group.machine.position()


def test_failed_sync_is_reported_when_a_group_hibernates(tmp_path: Path, disk: LosingVfs) -> None:
    group = Group(tmp_path, vfs=VFS)
    disk.failing = "state.db-wal"
    for call in (group.machine.rest, group.machine.checkpoint):
        with pytest.raises(StorageFailed):
            call()


def test_wal_is_read_from_the_disk_when_a_database_opens(
    tmp_path: Path, disk: LosingVfs, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group(tmp_path, vfs=VFS)
    durable = group.machine.checkpoint()
    put(group, "only in the page cache")
    wal = Path(f"{group.machine.live.path}-wal")
    cached, disk.failing = wal.read_bytes(), wal.name
    group.machine.close()
    on_disk = wal.read_bytes()
    wal.write_bytes(cached)
    monkeypatch.setattr(OsFile, "drop_cache", lambda file, *_: file.write_at(0, [on_disk]))
    with closing(Group(tmp_path).machine) as reopened:
        assert reopened.position().index == durable


def test_commit_fails_when_its_automatic_checkpoint_cannot_sync(tmp_path: Path, disk: LosingVfs) -> None:
    with closing(database.connect(tmp_path / "index", vfs=VFS, create=True)) as connection:
        install_checkpoint_hook(connection, pages=1)
        connection.execute("CREATE TABLE t (x)")
        disk.failing = "index"
        with pytest.raises(apsw.IOError):
            connection.execute("INSERT INTO t VALUES (1)")


def test_full_disk_at_a_sync_invites_a_retry_only_when_the_file_is_discarded(
    shard: Group, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "full")

    monkeypatch.setattr(os, "fdatasync", refuse)
    with closing(OsFiles().open(tmp_path / "file", create=True)) as file, pytest.raises(StorageFailed) as raised:
        file.sync()
    assert not isinstance(raised.value, NoSpace)
    with pytest.raises(NoSpace):
        shard.machine.mirrors.copy_next_pages([GroupId(2)])
    assert not shard.machine.mirrors
    with pytest.raises(NoSpace):
        IncomingFile(tmp_path / "file").finish(0, b"")
    assert not (tmp_path / "file").exists()
