"""Returns the free pages of a Raft group's SQLite database to the file system.

Vacuuming changes no rows, so each replica vacuums independently.

A database shrinks in place, a few pages at a time. Databases created before release 1.3 do not support that. Such a
database is rewritten once, when most of it is free, and its group applies no entries meanwhile.
"""

from contextlib import closing
from pathlib import Path

import apsw

from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.meta.core.tx import Reader
from dwd.meta.store import database
from dwd.meta.store.checkpoints import Checkpointer
from dwd.meta.store.database import PAGE_BYTES, translate_db_errors
from dwd.meta.store.generations import MIRROR
from dwd.meta.store.machine import SqliteMachine

PAGES_A_STEP = 256
SEARCHED_PAGES_A_STEP = 2**25
"""Limits the work of one vacuum step on a database with many free pages.

SQLite searches its free list once for each page that it releases. The longer the list, the fewer pages a step releases.
"""
FREE_SHARE_KEPT = 0.1
"""The fraction of a database file that vacuuming leaves free for new rows, unless the disk is low on space."""
REWRITE_BYTES_MAX = 256 * MIB
"""The most data that vacuuming normally rewrites. A larger database is rewritten only if the disk is low on space."""


@frozen
class VacuumResult:
    """The result of one vacuum step. `reusable_bytes` is the free space left in the file.

    `is_postponed` means that the step could not run now. Either a reader blocked it, or the database is being copied in
    order to split or merge its shard.
    """

    reusable_bytes: int = 0
    has_more: bool = False
    is_postponed: bool = False


def vacuum(machine: SqliteMachine, *, urgent: bool, spare_bytes: int, vfs: str = "") -> VacuumResult:
    """Runs one vacuum step, on the group's thread. A rewrite may use `spare_bytes` of the disk.

    Raises NoSpace, Busy, Corrupt or StorageFailed.
    """
    if machine.quarantined() is not None:
        return VacuumResult()
    if (result := vacuum_in_place(machine, urgent=urgent, spare_bytes=spare_bytes)) is not None:
        return result
    _rewrite(machine, vfs)
    return VacuumResult()


def vacuum_in_place(machine: SqliteMachine, *, urgent: bool, spare_bytes: int) -> VacuumResult | None:
    """Runs one vacuum step without replacing the file. Returns None if the database should be rewritten instead."""
    with machine.borrow_connection("vacuuming the database") as (connection, checkpointer):
        if not urgent:
            connection.pragma("secure_delete", "ON")
        size, free = database.size(connection), connection.pragma("freelist_count") * PAGE_BYTES
        excess = free - (0 if urgent else size * FREE_SHARE_KEPT)
        has_excess = excess >= PAGES_A_STEP * PAGE_BYTES
        empties_wal = urgent or has_excess or checkpointer.is_wal_large()
        if machine.mirrors or (empties_wal and not checkpointer.run(truncate=True)):
            return VacuumResult(reusable_bytes=free, is_postponed=True)
        if not has_excess:  # a reader may have kept the WAL, with the old pages of purged objects
            return VacuumResult(reusable_bytes=free, is_postponed=checkpointer.is_wal_large())
        if connection.pragma("auto_vacuum"):
            pages = min(PAGES_A_STEP, 1 + SEARCHED_PAGES_A_STEP * PAGE_BYTES // free)
            _release_pages(connection, checkpointer, pages)
            return VacuumResult(reusable_bytes=free, has_more=True)
    if size - free > min(free, spare_bytes, size if urgent else REWRITE_BYTES_MAX):
        return VacuumResult(reusable_bytes=free)
    return None


def measure_used_bytes(reader: Reader) -> int:
    """Returns the size of the database without its free pages."""
    ((used,),) = reader.rows(
        "SELECT (page_count - freelist_count) * page_size"
        " FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
    )
    return int(used)


def _release_pages(connection: apsw.Connection, checkpointer: Checkpointer, pages: int) -> None:
    """Shrinks the database by `pages`, or by fewer if the disk has no room for them in the WAL.

    Hazard: a failed attempt leaves its pages in the WAL. They would hold the disk's last space, and stop all groups.
    """
    while True:
        try:
            connection.pragma("incremental_vacuum", pages)
        except apsw.FullError:
            checkpointer.run(truncate=True)
            pages //= 4
            if not pages:
                raise
        else:
            checkpointer.run(truncate=True)
            return


def _rewrite(machine: SqliteMachine, vfs: str) -> None:
    copy = machine.live.path.parent.with_name(f"{MIRROR}vacuum.db")  # the next start removes files with this prefix
    try:
        with (
            translate_db_errors("rewriting the database"),
            closing(database.connect(machine.live.path, vfs=vfs)) as source,
        ):
            source.pragma("auto_vacuum", "INCREMENTAL")
            source.execute("VACUUM INTO ?", (str(copy),))
        machine.install_snapshot(copy, machine.position())
    finally:
        for suffix in ("", "-journal", "-wal", "-shm"):
            Path(f"{copy}{suffix}").unlink(missing_ok=True)
    machine.rest()  # readers keep the old file's space until they close it
