"""Copies a live database with SQLite's backup API, at full speed, in a separate read transaction.

The log position and all pages are read in that one transaction, so the copy is consistent. The transaction ends as soon
as the copy is done, because an open reader blocks full WAL checkpoints.

The copy is written without syncs or a journal. It is temporary, and does not have to survive a crash.
"""

import shutil
from pathlib import Path

import apsw

from dwd.base.errors import NoSpace
from dwd.base.units import MIB
from dwd.meta.store import database
from dwd.raft.core.types import SnapshotMeta

SPACE_LEFT_BYTES = 64 * MIB
"""The disk space that must remain free after a database is copied."""
PAGES_A_STEP = 4_096
"""The pages copied per step. Other threads can use the disk and the interpreter between steps."""


def copy_database(path: Path, target: Path, *, vfs: str) -> SnapshotMeta:
    """Copies `path` to `target` and returns the copy's log position. Blocks. Raises NoSpace, Corrupt, apsw.Error."""
    target.unlink(missing_ok=True)
    source = database.connect_reader(path, vfs=vfs)
    try:
        source.execute("BEGIN")
        position = database.read_position(source)
        _require_space(target.parent, database.size(source))
        copy = apsw.Connection(str(target), vfs=vfs or None)
        try:
            copy.execute("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF").fetchall()
            with copy.backup("main", source, "main") as backup:
                while not backup.done:
                    backup.step(PAGES_A_STEP)
        finally:
            copy.close()
    finally:
        source.close()
    return position


def _require_space(directory: Path, size: int) -> None:
    free = shutil.disk_usage(directory).free
    if free < size + SPACE_LEFT_BYTES:
        raise NoSpace("meta.no_space", "not enough free space to copy the database", free_bytes=free, needed_bytes=size)
