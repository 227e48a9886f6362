"""Returns the free pages of a group's database to the file system. No row changes, so each replica does this alone.

A database shrinks in place, a few pages at a time. Releases before 1.3 did not create their databases for that. Such a
database is rewritten once, when most of it is free, and its group applies no entries meanwhile.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.meta.store import database
from dwd.meta.store.database import PAGE_BYTES, translated
from dwd.meta.store.generations import MIRROR
from dwd.meta.store.machine import SqliteMachine

PAGES_A_STEP = 256
WAL_BYTES_KEPT = MIB // 4
FREE_SHARE_KEPT = 0.1
"""Unless the disk is low on space, this share of a file may stay free for new rows."""
REWRITE_BYTES_MAX = 256 * MIB
"""A database with more data is rewritten only when the disk is low on space."""


@frozen
class VacuumResult:
    """`reusable_bytes` are the free pages that remain in the file."""

    reusable_bytes: int = 0
    has_more: bool = False


def vacuum(machine: SqliteMachine, *, urgent: bool, spare_bytes: int, vfs: str = "") -> VacuumResult:
    """Takes one step, on the group's thread. A rewrite may use `spare_bytes` of the disk.

    Raises NoSpace, Busy, Corrupt or StorageFailed.
    """
    if machine.mirrors or machine.quarantined() is not None:
        return VacuumResult()
    with machine.writing("vacuuming the database") as (connection, checkpointer):
        if urgent or Path(f"{machine.live.path}-wal").stat().st_size > WAL_BYTES_KEPT:
            checkpointer.run(truncate=True)
        size, free = database.size(connection), connection.pragma("freelist_count") * PAGE_BYTES
        excess = free - (0 if urgent else size * FREE_SHARE_KEPT)
        if excess < PAGES_A_STEP * PAGE_BYTES:
            return VacuumResult(reusable_bytes=free)
        if connection.pragma("auto_vacuum"):
            connection.execute(f"PRAGMA incremental_vacuum({PAGES_A_STEP})").fetchall()
            return VacuumResult(reusable_bytes=free, has_more=checkpointer.run(truncate=True))
    if size - free > min(free, spare_bytes, size if urgent else REWRITE_BYTES_MAX):
        return VacuumResult(reusable_bytes=free)
    _rewrite(machine, vfs)
    return VacuumResult()


def _rewrite(machine: SqliteMachine, vfs: str) -> None:
    copy = machine.live.path.parent.with_name(f"{MIRROR}vacuum.db")  # the next start removes files with this prefix
    try:
        with translated("rewriting the database"), closing(database.connect(machine.live.path, vfs=vfs)) as source:
            source.pragma("auto_vacuum", "INCREMENTAL")
            source.execute("VACUUM INTO ?", (str(copy),))
        machine.install_snapshot(copy, machine.position())
    finally:
        for suffix in ("", "-journal", "-wal", "-shm"):
            Path(f"{copy}{suffix}").unlink(missing_ok=True)
    machine.rest()  # readers keep the old file's space until they close it
