"""Prepares a database for use: creates a Raft group's first database, or verifies a received snapshot."""

from contextlib import closing
from pathlib import Path

import apsw

from dwd.base.errors import Corrupt
from dwd.base.ids import ClusterId, GroupId
from dwd.meta.core.versions import Versions
from dwd.meta.store import database
from dwd.meta.store.generations import Generations
from dwd.raft.core.types import SnapshotMeta


def create_first_database(generations: Generations, cluster: ClusterId, group: GroupId, version: int, vfs: str) -> Path:
    """Creates an empty database, and points the group's CURRENT file to it. That file names the database in use.

    Raises Corrupt if the directory already has a database with applied entries. In that case the CURRENT file was lost,
    and that database may be the last copy of the data.
    """
    for path in generations.list_databases():
        if database.read_applied_index(path, vfs) > 0:
            raise Corrupt("meta.current_missing", f"{path} contains data, but the CURRENT file is missing")
    generations.remove_unused()
    path = generations.create_next()
    with closing(database.connect(path, vfs=vfs, create=True)) as connection:
        database.create(connection, cluster=cluster, group=group, version=version)
        connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
    generations.make_live(path)
    return path


def verify_snapshot(
    source: Path, expected: SnapshotMeta, cluster: ClusterId, group: GroupId, versions: Versions, vfs: str
) -> None:
    """Raises Corrupt or VersionRefused unless `source` is the group's database at the expected position."""
    with closing(database.connect(source, vfs=vfs)) as connection:
        try:
            database.validate_database(connection, cluster=cluster, group=group, versions=versions)
            position = database.read_position(connection)
        except apsw.Error as error:
            raise Corrupt("meta.snapshot_damaged", f"the snapshot is corrupt: {error}") from error
    if position != expected:
        raise Corrupt(
            "meta.snapshot_position",
            f"the snapshot is at index {position.index} of term {position.term}, expected index {expected.index}",
        )
