"""A shard that is delegated to a process, which dies at the worst moments, against one that is applied in place."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.base import wire
from dwd.base.errors import Busy, DwError, NoSpace, StorageFailed
from dwd.base.ids import GroupId
from dwd.meta.core.apply import Checkpoint
from dwd.meta.core.outcome import decode_outcome, encode_outcome
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.shard.replication.queries import ListChangedShares
from dwd.meta.store import database
from dwd.meta.store.delegating_machine import DelegatingMachine
from dwd.meta.store.machine_server import MachineServer
from dwd.meta.store.row_hash import DEFINITION
from dwd.runtime.failed_syncs import skip_closing_checkpoint
from dwd.runtime.os_files import OsFiles
from dwd.runtime.undo_log import UndoLog, drop_unsynced
from dwd.testing.recording_vfs import RecordingVfs
from tests.support.fakes.meta_group import CLUSTER, SHARD, Group


class Process:
    def __init__(self, vfs: str) -> None:
        self.server, self.machines = MachineServer(OsFiles(), vfs), set[int]()
        self.dies = ""
        self.error: DwError | None = None

    def call(self, request: Sequence[bytes]) -> list[bytes] | None:
        if self.error is not None:
            return [wire.encode(self.error)]
        reply = None if self.dies == "before" else self.server.handle(request)
        while self.dies and self.server._machines:
            connection = self.server._machines.popitem()[1]._connection
            skip_closing_checkpoint(connection)  # a killed process syncs nothing
            connection.close()
        return None if self.dies else reply


class Shard(Group):
    def __init__(self, directory: Path, vfs: str = "") -> None:
        super().__init__(directory)
        self.machine.close()
        self.process = Process(vfs)
        self.machine: Any = DelegatingMachine(directory, cluster=CLUSTER, group=SHARD, files=OsFiles(), vfs=vfs)
        self.machine.choose_process = lambda _: None if self.process.dies else self.process

    def is_delegated(self) -> bool:
        assert not (self.process.server._machines and self.machine._opened), "two writers"
        return bool(self.process.server._machines)


def put(key: str) -> PutObject:
    return PutObject(bucket="b", key=key, bucket_epoch=1, size=1, etag="e", inline=b"x")


@pytest.fixture
def shard(tmp_path: Path) -> Iterator[Shard]:
    shard = Shard(tmp_path / "shard")
    shard.outcome(put("first"))
    assert shard.is_delegated()
    yield shard
    shard.machine.close()
    shard.reader.close()


@pytest.mark.parametrize("dies", ["", "before", "after"])
def test_state_is_that_of_a_plain_machine_whenever_the_process_dies(shard: Shard, tmp_path: Path, dies: str) -> None:
    plain = Group(tmp_path / "plain")
    plain.send(put("first"))
    shard.process.dies = dies
    receipt = plain.send(put("k"))
    assert shard.outcome(put("k")) == {"": encode_outcome(receipt), "before": receipt, "after": b""}[dies]
    shard.process.dies = ""
    assert decode_outcome(shard.outcome(put("k"), sequence=2)) == plain.outcome(put("k"), sequence=2) == receipt
    for group in (shard, plain) * 2:
        group.outcome(Checkpoint(definition=DEFINITION))
    index = plain.machine.position().index
    assert shard.machine.position() == plain.machine.position()
    assert shard.machine.state_hash() == plain.machine.state_hash() is not None
    assert shard.machine.state_hash(index - 1) == plain.machine.state_hash(index - 1) is not None
    assert shard.machine.checkpoint() == index
    shard.machine.rest()
    assert not shard.machine.vacuum(urgent=True, spare_bytes=0).has_more
    while not (scan := shard.machine.scan(100)).finished:
        assert shard.is_delegated()
    assert scan.found is None
    plain.machine.close()


@pytest.mark.parametrize("dies", ["", "before", "after"])
def test_power_loss_keeps_what_a_checkpoint_let_the_log_drop(tmp_path: Path, dies: str) -> None:
    vfs = RecordingVfs(UndoLog(tmp_path / "undo", [tmp_path / "shard"]), "delegated")
    shard = Shard(tmp_path / "shard", "delegated")
    shard.outcome(put("synced"))
    shard.process.dies = dies
    durable = shard.machine.checkpoint()
    shard.process.dies = ""
    shard.outcome(put("unsynced"))
    assert shard.is_delegated()
    shard.process.dies = "before"
    shard.machine.close()
    vfs.unregister()
    drop_unsynced(tmp_path / "undo")
    assert database.read_applied_index(shard.machine.live.path, "") == durable == 2


@pytest.mark.parametrize("dies", ["", "before", "after"])
def test_changed_bucket_is_not_missed_whenever_the_process_dies(shard: Shard, dies: str) -> None:
    seen = shard.ask(ListChangedShares())
    shard.process.dies = dies
    shard.outcome(replace(put("k"), bucket="c"))
    shard.process.dies = ""
    shard.outcome(replace(put("k"), bucket="d"))
    changes = shard.ask(ListChangedShares(index=seen.index, stamp=seen.stamp))
    assert (changes.is_complete, changes.buckets) == ((False, ()) if dies == "after" else (True, ("d", "c")))


def test_time_of_the_stop_counts_a_replayed_batch_whose_reply_was_lost(shard: Shard) -> None:
    shard.machine._started_unix_ms, shard.process.dies = shard.now_ms + 1_000, "after"
    shard.outcome(put("replayed"))
    assert shard.machine.stopped_unix_ms == shard.now_ms


def test_longer_batch_skips_what_a_dead_process_committed(shard: Shard, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise Busy("test.descriptors", "none is left")

    entries = [shard.entry(put(f"k{number}"), after=number, sequence=2 + number) for number in range(2)]
    shard.process.dies = "after"
    monkeypatch.setattr(database, "connect", refuse)
    with pytest.raises(Busy):
        shard.machine.apply(entries[:1])
    monkeypatch.undo()
    shard.process.dies = ""
    with pytest.raises(Busy):
        shard.machine.checkpoint()
    lost, receipt = shard.machine.apply(entries)
    assert (lost, receipt.index) == (b"", entries[1].index)


def test_shorter_batches_skip_what_a_dead_process_committed(shard: Shard, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise NoSpace("test.disk", "the disk is full")

    entries = [shard.entry(put(f"k{number}"), after=number, sequence=2 + number) for number in range(3)]
    shard.process.dies = "after"
    monkeypatch.setattr(database, "connect", refuse)
    with pytest.raises(NoSpace):
        shard.machine.apply(entries[:2])
    monkeypatch.undo()
    shard.process.dies = ""
    assert shard.machine.apply(entries[:1]) == [b""]
    lost, receipt = shard.machine.apply(entries[1:])
    assert (lost, receipt.index) == (b"", entries[2].index)
    assert shard.machine.checkpoint() == entries[2].index


def test_space_can_be_freed_when_the_disk_is_full_after_a_death(shard: Shard, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise NoSpace("test.disk", "the disk is full")

    shard.process.dies = "before"
    monkeypatch.setattr(database, "advance_position", refuse)
    with pytest.raises(NoSpace):
        shard.outcome(put("k"))
    assert shard.machine.checkpoint() == 2
    assert not shard.machine.vacuum(urgent=True, spare_bytes=0).is_postponed


def test_split_takes_the_database_back_until_its_copy_is_finished(shard: Shard) -> None:
    assert shard.machine.mirrors.copy_next_pages([GroupId(2)])
    receipt = shard.send(put("during"))
    assert not shard.is_delegated()
    copy = shard.machine.mirrors.finish(GroupId(2))
    shard.outcome(put("later"))
    assert shard.is_delegated()
    assert database.read_applied_index(copy, "") == receipt.index


def test_installed_snapshot_is_delegated_again(shard: Shard, tmp_path: Path) -> None:
    position = shard.machine.copy_snapshot(tmp_path / "copy")
    shard.outcome(put("replaced"))
    shard.machine.install_snapshot(tmp_path / "copy", position)
    assert not shard.is_delegated()
    shard.outcome(put("later"))
    assert shard.is_delegated()
    assert shard.ask(GetObject(bucket="b", key="replaced")).object is None
    assert shard.ask(GetObject(bucket="b", key="later")).inline == b"x"


@pytest.mark.parametrize("kind", [NoSpace, StorageFailed])
def test_database_is_reopened_after_a_full_disk_but_not_after_a_failed_sync(shard: Shard, kind: type[DwError]) -> None:
    shard.process.error = kind("test.disk", "the disk refuses")
    with pytest.raises(kind):
        shard.machine.checkpoint()
    shard.process.error, shard.process.dies = None, "before"
    if kind is NoSpace:
        assert shard.machine.checkpoint() == 2
    else:
        with pytest.raises(StorageFailed):
            shard.machine.checkpoint()
