"""The vacuum worker resumes after a long read, and keeps the pauses of a group short."""

from contextlib import closing
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from dwd.base.errors import NoSpace
from dwd.base.units import GIB, KIB, MIB
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.disk.vacuum_worker import VacuumWorker
from dwd.meta.store import database, vacuum
from dwd.runtime.worker import Progress
from dwd.testing.full_vfs import FullVfs
from tests.support.fakes.meta_group import SHARD, Group


def make_worker(databases: Mock, *, leads: bool = False, voters: int = 1) -> VacuumWorker:
    host = Mock(
        groups=lambda: (SHARD,), leads=lambda _: leads, examine=AsyncMock(side_effect=lambda _, work: work(None))
    )
    host.status().configuration.voters.return_value = range(voters)
    return VacuumWorker(Mock(is_low=True, free=6 * GIB, total=1000 * GIB), host, databases)


def free_pages(shard: Group) -> None:
    body = bytes(200 * KIB)
    for key in "abcdefgh":
        shard.send(PutObject(bucket="b", key=key, bucket_epoch=1, size=len(body), etag="e", inline=body))
    for key in "abcdefgh":
        shard.send(DeleteObject(bucket="b", key=key, bucket_epoch=1))


async def test_idle_database_shrinks_when_a_long_read_has_ended(shard: Group) -> None:
    with shard.machine.borrow_connection("testing") as (connection, _):
        connection.set_busy_timeout(0)
    reader = database.connect_reader(shard.machine.live.path, vfs="")
    reader.execute("BEGIN")
    database.read_position(reader)
    free_pages(shard)
    size = database.size(connection)
    worker = make_worker(Mock(vacuum=lambda _, **options: vacuum.vacuum(shard.machine, **options)))
    assert await worker.work() is Progress.IDLE
    assert database.size(connection) == size, "a step would only lengthen the WAL"
    reader.close()
    await worker.work()
    assert database.size(connection) <= size - MIB


def test_step_is_smaller_when_many_pages_are_free(shard: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(vacuum, "SEARCHED_PAGES_A_STEP", 1000)
    free_pages(shard)
    before, after = (vacuum.vacuum(shard.machine, urgent=True, spare_bytes=0).reusable_bytes for _ in range(2))
    assert before - after == 3 * database.PAGE_BYTES


@pytest.mark.parametrize(("leads", "voters", "is_allowed"), [(True, 3, False), (False, 3, True), (True, 1, True)])
async def test_large_database_is_not_rewritten_when_it_leads_others(
    *, leads: bool, voters: int, is_allowed: bool
) -> None:
    step = Mock(return_value=vacuum.VacuumResult())
    await make_worker(Mock(vacuum=step), leads=leads, voters=voters).work()
    assert (step.call_args.kwargs["spare_bytes"] > GIB) == is_allowed


@pytest.mark.parametrize(("room_bytes", "can_shrink"), [(200 * KIB, True), (KIB, False)])
def test_step_leaves_the_wal_empty_when_the_disk_has_little_room(tmp_path: Path, room_bytes, can_shrink) -> None:
    wal, body = None, bytes(200 * KIB)
    vfs = FullVfs(lambda: wal is not None and wal.stat().st_size >= room_bytes, name=tmp_path.name)
    with closing(Group(tmp_path, vfs=tmp_path.name)) as shard:
        for key in "abcdefghijklmnop":
            shard.send(PutObject(bucket="b", key=key, bucket_epoch=1, size=len(body), etag="e", inline=body))
        for key in "abcdefgh":  # the pages of the other objects must then be moved
            shard.send(DeleteObject(bucket="b", key=key, bucket_epoch=1))
        with shard.machine.borrow_connection("testing") as (_, checkpointer):
            checkpointer.run(truncate=True)
        path = shard.machine.live.path
        size, wal = path.stat().st_size, Path(f"{path}-wal")
        if can_shrink:
            assert vacuum.vacuum(shard.machine, urgent=True, spare_bytes=0).has_more
        else:
            with pytest.raises(NoSpace):
                vacuum.vacuum(shard.machine, urgent=True, spare_bytes=0)
        assert (path.stat().st_size < size, wal.stat().st_size) == (can_shrink, 0)
        wal = None
    vfs.unregister()
