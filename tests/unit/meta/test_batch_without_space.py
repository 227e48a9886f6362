"""On a full disk, a failed batch of entries gives back the space that it took, and the WAL can be emptied."""

import errno
import math
import os
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import apsw
import pytest

from dwd.base.errors import Corrupt, NoSpace, StorageFailed
from dwd.base.units import KIB, MIB
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.store import database
from dwd.meta.store.checkpoints import Checkpointer
from dwd.meta.store.vacuum import vacuum
from dwd.testing.full_vfs import FullVfs
from tests.support.fakes.meta_group import Group, content_hash

BODY = b"x" * 200 * KIB


def put(key: str) -> PutObject:
    return PutObject(bucket="b", key=key, bucket_epoch=1, size=len(BODY), etag="e", inline=BODY)


class Shard(Group):
    """A shard whose files cannot grow beyond `capacity` bytes in total."""

    capacity = math.inf

    def __init__(self, directory: Path) -> None:
        self.vfs = FullVfs(lambda: self.measure_used() >= self.capacity, name=str(directory))
        super().__init__(directory, vfs=str(directory))

    def measure_used(self) -> int:
        return sum(path.stat().st_size for path in self.directory.glob("*/state.db*"))

    def fail_large_batch(self) -> None:
        entries = [self.entry(put(f"k{n}"), after=n, sequence=self.sequence + 1 + n) for n in range(8)]
        with pytest.raises(NoSpace):
            self.machine.apply(entries)


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Shard]:
    (tmp_path / "shard").mkdir()
    with closing(Shard(tmp_path / "shard")) as shard:
        shard.send(put("earlier"))
        yield shard
        shard.capacity = math.inf
    shard.vfs.unregister()


def test_free_space_returns_when_the_wal_holds_earlier_commits(shard: Shard) -> None:
    shard.capacity = shard.measure_used() + MIB
    shard.fail_large_batch()
    assert shard.capacity - shard.measure_used() > MIB - 2 * len(BODY)


def test_transaction_is_refused_when_its_checkpoint_would_not_fit(shard: Shard) -> None:
    """The WAL has room for it, because its start is reused after a checkpoint."""
    shard.machine.checkpoint()
    shard.capacity = used = shard.measure_used()
    with pytest.raises(NoSpace):
        shard.machine.apply([shard.entry(put("late"), sequence=shard.sequence + 1)])
    assert shard.measure_used() == used
    vacuum(shard.machine, urgent=True, spare_bytes=0)
    assert shard.measure_used() < used - len(BODY)


def test_database_file_shrinks_again_when_the_commit_does_not_fit(shard: Shard) -> None:
    vacuum(shard.machine, urgent=True, spare_bytes=0)
    used = shard.measure_used()
    shard.capacity = used + len(BODY)
    with pytest.raises(NoSpace):
        shard.machine.apply([shard.entry(put("late"), sequence=shard.sequence + 1)])
    assert shard.measure_used() == used


def test_growth_is_allocated_again_when_a_vacuum_has_shortened_the_file(shard: Shard) -> None:
    for key in "abcdefgh":
        shard.send(put(key))
    for key in "abcdefgh":
        shard.send(DeleteObject(bucket="b", key=key, bucket_epoch=1))
    assert vacuum(shard.machine, urgent=True, spare_bytes=0).has_more
    for key in "abcdef":
        shard.send(put(key))
    shard.capacity = 0
    assert shard.machine.checkpoint() == shard.machine.position().index


def test_checkpoint_that_a_long_read_delayed_needs_no_more_space(shard: Shard, tmp_path: Path) -> None:
    path, durable = shard.machine.live.path, shard.machine.checkpoint()
    with closing(database.connect_reader(path, vfs="")) as reader, reader:
        database.read_position(reader)
        shard.send(put("during the read"))
        assert shard.machine.checkpoint() is None
        assert (database.read_position(reader).index, reader.pragma("integrity_check")) == (durable, "ok")
    shutil.copytree(shard.directory, tmp_path / "power-cut", ignore=shutil.ignore_patterns("*-shm", "*-wal"))
    with closing(Group(tmp_path / "power-cut")) as recovered:
        assert recovered.machine.position().index == durable
    shard.capacity = 0
    assert shard.machine.checkpoint() == durable + 1


def test_database_is_left_alone_when_the_rollback_finds_damage(shard: Shard, monkeypatch: pytest.MonkeyPatch) -> None:
    shard.capacity, stored = shard.measure_used() + MIB, shard.machine.live.path.read_bytes()
    monkeypatch.setattr(type(shard.machine._hasher), "load", Mock(side_effect=apsw.IOError("unreadable")))
    with pytest.raises(Corrupt):
        shard.fail_large_batch()
    assert shard.machine.live.path.read_bytes().rstrip(b"\0") == stored.rstrip(b"\0")


def test_delete_reuses_the_wal_when_another_program_takes_all_free_space(shard: Shard) -> None:
    shard.capacity = shard.measure_used() + MIB
    shard.fail_large_batch()
    shard.capacity = 0
    assert shard.send(DeleteObject(bucket="b", key="earlier", bucket_epoch=1)).existed


@pytest.mark.parametrize("free_bytes", [0, 50 * KIB, MIB])
@pytest.mark.parametrize("is_wal_empty", [False, True])
def test_earlier_and_later_commits_survive_a_crash(shard: Shard, tmp_path: Path, free_bytes, is_wal_empty) -> None:
    if is_wal_empty:
        shard.machine.rest()
        shard.machine.checkpoint()
    shard.capacity = shard.measure_used() + free_bytes
    shard.fail_large_batch()
    shard.capacity = math.inf
    shard.send(put("later"))
    shutil.copytree(shard.directory, tmp_path / "crashed", ignore=shutil.ignore_patterns("*-shm"))
    with closing(Group(tmp_path / "crashed")) as recovered:
        assert recovered.machine.position() == shard.machine.position()
        assert content_hash(recovered.machine.live.path) == content_hash(shard.machine.live.path)


@pytest.mark.parametrize("puts", [1, 30])
def test_checkpoint_needs_no_space_when_another_program_fills_the_disk(shard: Shard, puts: int) -> None:
    for number in range(puts):
        shard.send(put(f"k{number}"))
    content = content_hash(shard.machine.live.path)
    shard.capacity = shard.measure_used()
    vacuum(shard.machine, urgent=True, spare_bytes=0)
    assert shard.capacity - shard.measure_used() > puts * len(BODY)
    assert content_hash(shard.machine.live.path) == content


def test_database_opens_whole_after_a_power_loss_when_space_was_allocated_ahead(shard: Shard, tmp_path: Path) -> None:
    durable = shard.machine.checkpoint()
    path, content = shard.machine.live.path, content_hash(shard.machine.live.path)
    size = path.stat().st_size
    for key in "abcdefgh":
        shard.send(put(key))
    assert path.stat().st_size > size + MIB // 2
    shutil.copytree(shard.directory, tmp_path / "power-cut", ignore=shutil.ignore_patterns("*-shm", "*-wal"))
    with closing(Group(tmp_path / "power-cut")) as recovered:
        assert (recovered.machine.position().index, content_hash(recovered.machine.live.path)) == (durable, content)


def test_space_of_undone_transactions_is_given_back_after_a_crash(shard: Shard) -> None:
    shard.machine.rest()
    path = shard.machine.live.path
    size = path.stat().st_size
    os.truncate(path, size + 2 * MIB)
    shard.send(DeleteObject(bucket="b", key="earlier", bucket_epoch=1))
    shard.machine.checkpoint()
    assert path.stat().st_size == size


def test_delete_needs_no_space_when_a_power_loss_undid_the_allocation(shard: Shard, tmp_path: Path) -> None:
    for key in "abc":
        shard.send(put(key))
    shard.machine.checkpoint()
    size = shard.machine.live.path.stat().st_size
    shard.send(put("in the reused WAL"))
    shutil.copytree(shard.directory, tmp_path / "power-cut", ignore=shutil.ignore_patterns("*-shm"))
    os.truncate(tmp_path / "power-cut" / shard.machine.live.path.relative_to(shard.directory), size)
    with closing(Shard(tmp_path / "power-cut")) as recovered:
        recovered.sequence, recovered.capacity = shard.sequence, 0
        assert recovered.send(DeleteObject(bucket="b", key="a", bucket_epoch=1)).existed
        recovered.capacity = math.inf
    recovered.vfs.unregister()


@pytest.mark.parametrize(("code", "expected"), [(errno.ENOSPC, NoSpace), (errno.EIO, StorageFailed)])
def test_failed_allocation_is_a_full_disk_unless_the_disk_is_broken(shard: Shard, monkeypatch, code, expected) -> None:
    def control_file(_checkpointer, operation, argument) -> None:
        if operation == apsw.SQLITE_FCNTL_SIZE_HINT:
            raise apsw.IOError("disk I/O error")
        if operation == apsw.SQLITE_FCNTL_LAST_ERRNO:
            argument[0] = code

    monkeypatch.setattr(Checkpointer, "_control_file", control_file)
    with pytest.raises(StorageFailed) as raised:
        shard.machine.apply([shard.entry(put("late"), sequence=shard.sequence + 1)])
    assert raised.type is expected


def test_delete_is_retried_without_zeroing_its_pages_when_they_do_not_fit(shard: Shard) -> None:
    vacuum(shard.machine, urgent=True, spare_bytes=0)
    shard.capacity = shard.measure_used() + len(BODY) // 2
    entries = [shard.entry(DeleteObject(bucket="b", key="earlier", bucket_epoch=1), sequence=shard.sequence + 1)]
    with pytest.raises(NoSpace):
        shard.machine.apply(entries)
    assert shard.machine.apply(entries)[0].existed
