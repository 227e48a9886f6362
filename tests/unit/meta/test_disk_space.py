"""The metadata disk: its reserve, the refusal of new objects, and giving space back."""

from contextlib import closing
from pathlib import Path

import apsw
import pytest

from dwd.base.errors import NoSpace
from dwd.base.ids import CONTROL_GROUP
from dwd.base.units import KIB, MIB
from dwd.meta.core.control.commands import UpdateNode
from dwd.meta.core.control.records.table import VERSION
from dwd.meta.core.shard.commands import DeleteObject, PutObject
from dwd.meta.core.shard.queries import GetObject
from dwd.meta.core.versions import NEWEST
from dwd.meta.disk.monitor import DiskMonitor
from dwd.meta.disk.report_worker import DiskReportWorker
from dwd.meta.store import database
from dwd.meta.store.checkpoints import Checkpointer
from dwd.meta.store.vacuum import vacuum
from dwd.runtime.os_files import OsFiles
from dwd.testing.files import MemoryFiles
from tests.support.fakes.meta_group import SHARD, Group
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon

BALLAST = Path("/ballast")
BODY = b"x" * 200 * KIB


def put(key: str) -> PutObject:
    return PutObject(bucket="b", key=key, bucket_epoch=1, size=len(BODY), etag="e", inline=BODY)


@pytest.mark.parametrize("from_earlier_release", [False, True])
def test_database_shrinks_and_keeps_its_rows_when_objects_were_deleted(
    tmp_path: Path, *, from_earlier_release: bool
) -> None:
    if from_earlier_release:
        with closing(Group(tmp_path)) as group:
            path = group.machine.live.path
        with closing(apsw.Connection(str(path))) as connection:
            connection.execute("PRAGMA auto_vacuum = NONE; VACUUM")
    with closing(Group(tmp_path)) as group:
        machine = group.machine
        for number in range(20):
            group.send(put(str(number)))
        for number in range(19):
            group.send(DeleteObject(bucket="b", key=str(number), bucket_epoch=1))
        first = vacuum(machine, urgent=True, spare_bytes=0)
        assert first.reusable_bytes > 3 * MIB
        assert first.has_more != from_earlier_release, "only a rewrite needs spare space"
        while vacuum(machine, urgent=True, spare_bytes=MIB).has_more:
            pass
        assert sum(file.stat().st_size for file in tmp_path.rglob("*")) < 1.5 * MIB
        group.send(put("later"))
        assert group.reader.answer(GetObject(bucket="b", key="19"), index_min=machine.position().index).inline == BODY
        while not (scan := machine.scan(100)).finished:
            pass
        assert scan.found is None
        with machine.borrow_connection("testing") as (connection, _):
            assert connection.pragma("auto_vacuum") == 2


def test_wal_is_emptied_when_it_outgrows_its_limit(tmp_path: Path) -> None:
    connection = database.connect(tmp_path / "db", vfs="", create=True)
    with closing(Checkpointer(connection, lambda: 300 * KIB)) as checkpointer:
        connection.execute("CREATE TABLE t (x)")
        for is_emptied in (False, True, False, True):
            connection.execute("INSERT INTO t VALUES (?)", (BODY,))
            checkpointer.limit_wal()
            assert ((tmp_path / "db-wal").stat().st_size == 0) == is_emptied


async def test_ballast_is_released_when_another_program_fills_the_disk() -> None:
    files = MemoryFiles(capacity_bytes=MIB)
    disk = DiskMonitor(lambda: files.free_bytes(BALLAST), files, BALLAST)
    await disk.refresh()
    filler = files.open(Path("/filler"), create=True)
    for starting, freed in ((False, 56 * KIB), (False, 0), (True, 8 * KIB)):
        filler.allocate(filler.size() + files.free_bytes(BALLAST)[0])
        await disk.refresh(starting=starting)
        assert (disk.free, disk.is_full) == (freed, True)
    filler.truncate(0)
    await disk.refresh()
    assert (len(files.read(BALLAST)), disk.is_low, disk.explain_if_full()) == (64 * KIB, False, "")


async def report(node: Node, free: int, reusable: int = 0) -> None:
    disk = DiskMonitor(lambda: (free, MIB), MemoryFiles(), BALLAST)
    disk.reusable = reusable
    await disk.refresh()
    await node.client.refresh_view(deadline=soon())
    await DiskReportWorker(node.id, disk, node.client, node.host, CLOCK).work()


async def test_only_new_objects_are_refused_when_most_voters_are_full(tmp_path: Path) -> None:
    async with running(tmp_path, 3) as nodes:
        first, second, third = nodes.values()
        client = third.client
        for row in client.view.topology().nodes:
            update = UpdateNode(node=row.node, addresses=row.addresses, domain=row.domain, version_newest=NEWEST)
            await client.control(update, deadline=soon())
        for version in range(client.version(CONTROL_GROUP), VERSION):
            await client.set_version(CONTROL_GROUP, version + 1, deadline=soon())

        async def store() -> None:
            await client.refresh_view(deadline=soon())
            await client.keyed(put("k"), deadline=soon())

        await report(first, 100 * KIB)
        await store()
        assert client.disk_shortages.limit_inline_bytes(16 * KIB) == 128
        await report(second, 100 * KIB)
        with pytest.raises(NoSpace):
            await store()
        assert (await client.keyed(DeleteObject(bucket="b", key="k", bucket_epoch=1), deadline=soon())).existed
        await report(second, 100 * KIB, reusable=100 * KIB)
        await store()
        await report(first, MIB)
        await report(second, MIB)
        await store()
        assert client.disk_shortages.limit_inline_bytes(16 * KIB) == 16 * KIB


async def test_node_goes_on_when_work_on_a_database_lacks_space(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_machine: object) -> None:
        raise NoSpace("meta.no_space", "full")

    fatal: list[BaseException] = []
    async with running(tmp_path, 1) as nodes:
        (node,) = nodes.values()
        monkeypatch.setattr(node.host, "_on_fatal", fatal.append)
        with pytest.raises(NoSpace):
            await node.host.examine(SHARD, refuse)
    assert not fatal


def test_vacuum_empties_the_wal_when_the_disk_has_space(shard: Group) -> None:
    shard.send(put("a"))
    shard.send(put("b"))
    vacuum(shard.machine, urgent=False, spare_bytes=0)
    assert Path(f"{shard.machine.live.path}-wal").stat().st_size == 0
    shard.machine.rest()
    assert not vacuum(shard.machine, urgent=False, spare_bytes=0).has_more


async def test_disk_is_measured_when_the_ballast_cannot_be_opened(tmp_path: Path) -> None:
    disk = DiskMonitor(lambda: (KIB, MIB), OsFiles(), tmp_path)
    await disk.refresh(starting=True)
    assert disk.is_full
