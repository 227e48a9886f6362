"""A node's databases as a gateway worker reads them."""

from contextlib import closing
from pathlib import Path

import apsw
import pytest

from dwd.base.errors import Busy, Unavailable
from dwd.meta.core.shard.commands import PutObject
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.store.database import translate_db_errors
from dwd.meta.store.databases import get_group_directory
from dwd.meta.store.guest import GuestDatabases
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.meta_group import SHARD, Group

PUT = PutObject(bucket="b", key="k", bucket_epoch=1, size=1, etag="e", inline=b"x")
HEAD = HeadObject(bucket="b", key="k")


async def test_guest_follows_a_snapshot_and_leaves_the_files_as_they_are(tmp_path: Path) -> None:
    guest = GuestDatabases(tmp_path, OsFiles())
    with closing(Group(get_group_directory(tmp_path, SHARD))) as group:
        machine = group.machine
        guest.update_generation(SHARD, machine.live.number)
        assert not (await guest.readers(SHARD).answer(HEAD, index_min=machine.position().index)).object
        machine.install_snapshot(tmp_path / "copy", machine.copy_snapshot(tmp_path / "copy"))
        group.send(PUT)
        with pytest.raises(Unavailable):
            await guest.readers(SHARD).answer(HEAD, index_min=machine.position().index)
        guest.update_generation(SHARD, machine.live.number)
        assert (await guest.readers(SHARD).answer(HEAD, index_min=machine.position().index)).object
    guest.update_replicas({})
    assert OsFiles().exists(Path(f"{machine.live.path}-wal"))
    with pytest.raises(Unavailable):
        guest.readers(SHARD)


def test_applying_can_be_tried_again_when_another_process_held_the_database(shard: Group) -> None:
    with closing(apsw.Connection(str(shard.machine.live.path))) as other:
        other.execute("BEGIN IMMEDIATE")
        with pytest.raises(Busy):
            shard.send(PUT)
    shard.send(PUT)
    assert shard.ask(HEAD).object


def test_reader_that_sqlite_gave_up_on_breaks_no_invariant() -> None:
    with pytest.raises(Busy), translate_db_errors("reading"):
        raise apsw.ProtocolError("locking protocol")
