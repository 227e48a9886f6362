"""Migrates one SQLite file that nothing uses, on a working copy beside it that takes its place at the end.

    NAME              the store; nothing is written to it
    NAME.migrating    the working copy; its table `migrating` says where it came from, and how far the work is

Invariants: the store is whole in the one format or the other, whatever fails. A batch and its cursor are one
transaction, so the work goes on after a crash at any row. A copy is begun anew if the store has changed since.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import apsw

from dwd.base.errors import Corrupt, DwError, NoSpace, StorageFailed
from dwd.base.migrations import Description
from dwd.base.units import MIB, format_bytes
from dwd.features.upgrade.offline.definitions import Batches, Way
from dwd.runtime.files import Files

SUFFIX = ".migrating"
BATCH_ROWS = 10_000
SPACE_LEFT_BYTES = 64 * MIB
"""What a copy must leave free when it is begun."""
_SIDE_FILES = ("-wal", "-shm", "-journal")
_UNHARMED = "the store is as it was, and the daemon runs on it"


def format_of(path: Path, vfs: str) -> int:
    """Returns the format of a store, or 0 where it has none. Raises StorageFailed, Corrupt."""
    with _translated(f"reading {path}"), closing(_connect(path, vfs)) as store:
        return int(store.pragma("user_version"))


class WorkingCopy:
    """Call `write`, and then `publish` or `discard`. They block, and raise NoSpace, StorageFailed and Corrupt."""

    def __init__(self, store: Path, files: Files, vfs: str) -> None:
        self._store = store
        self._path = store.with_name(store.name + SUFFIX)
        self._files = files
        self._vfs = vfs

    def write(self, migration: Description, way: Way, to_format: int) -> int:
        """Makes a verified copy of the format asked for, and returns how many rows its batches changed."""
        with _translated(f"applying {migration} to {self._store}"):
            origin = f"{migration.checksum} {to_format} {self._settle()}"
            if not self._is_of(origin):
                self._begin(origin, way)
            with closing(_connect(self._path, self._vfs)) as copy:
                while way.batches is not None and _batch(copy, way.batches):
                    continue
                rows: int = copy.execute("SELECT done FROM migrating").get
                with _transaction(copy):
                    for statement in way.finish:
                        copy.execute(statement)  # nosemgrep: sql-from-values - declared as a literal
                    # nosemgrep: sql-from-values - declared as a literal
                    if copy.execute(way.verify).fetchall():
                        message = f"{migration} left {self._store} with rows that fail its verification"
                        raise Corrupt("migration.unverified", message, hint=_UNHARMED)
                    copy.execute("DROP TABLE migrating")
                    copy.pragma("user_version", to_format)
                copy.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        return rows

    def require_room(self) -> None:
        with _translated(f"measuring {self._store}"):
            needed, free = self._store.stat().st_size + SPACE_LEFT_BYTES, self._files.free_bytes(self._store.parent)[0]
        if free < needed:
            message = f"migrating {self._store} needs {format_bytes(needed)}, and {format_bytes(free)} are free"
            raise NoSpace("migration.no_space", message, hint=f"make room; {_UNHARMED}")

    def publish(self) -> None:
        # A write-ahead log that was left beside the store would be replayed into the copy.
        self._remove(self._store, _SIDE_FILES)
        with closing(self._files.open(self._path)) as file:
            file.sync()
        self._files.sync_directory(self._store.parent)
        self._files.rename(self._path, self._store)
        self._files.sync_directory(self._store.parent)

    def discard(self) -> None:
        self._remove(self._path, (*_SIDE_FILES, ""))

    def _settle(self) -> str:
        """Moves the store's write-ahead log into its file. Returns a text that changes whenever that file does."""
        with closing(_connect(self._store, self._vfs)) as store:
            store.pragma("user_version")
            store.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        found = self._store.stat()
        return f"{found.st_ino} {found.st_size} {found.st_mtime_ns}"

    def _is_of(self, origin: str) -> bool:
        with suppress(apsw.Error), closing(_connect(self._path, self._vfs)) as copy:
            return bool(copy.execute("SELECT origin FROM migrating").get == origin)
        return False

    def _begin(self, origin: str, way: Way) -> None:
        self.discard()
        self.require_room()
        with closing(apsw.Connection(str(self._path), vfs=self._vfs or None)) as copy:
            with closing(_connect(self._store, self._vfs)) as store, copy.backup("main", store, "main") as backup:
                backup.step()
            with _transaction(copy):
                copy.execute("CREATE TABLE migrating (origin TEXT NOT NULL, after NOT NULL, done INTEGER NOT NULL)")
                copy.execute("INSERT INTO migrating VALUES (?, ?, 0)", (origin, -math.inf))
                for statement in way.prepare:
                    copy.execute(statement)  # nosemgrep: sql-from-values - declared as a literal

    def _remove(self, path: Path, suffixes: tuple[str, ...]) -> None:
        for suffix in suffixes:
            if self._files.exists(side := path.with_name(path.name + suffix)):
                self._files.remove(side)


def _batch(copy: apsw.Connection, batches: Batches) -> bool:
    """Changes the next rows. Returns whether there were any."""
    with _transaction(copy):
        after = copy.execute("SELECT after FROM migrating").get
        # nosemgrep: sql-from-values - declared as a literal
        keys: list[Any] = copy.execute(batches.keys, (after, BATCH_ROWS)).fetchall()
        if keys:
            copy.execute(batches.change, (after, keys[-1][0]))  # nosemgrep: sql-from-values - declared as a literal
            changed = copy.changes()
            copy.execute("UPDATE migrating SET after = ?, done = done + ?", (keys[-1][0], changed))
    return bool(keys)


def _connect(path: Path, vfs: str) -> apsw.Connection:
    return apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE, vfs=vfs or None)


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    """One that fails is rolled back when its connection closes. A rollback here would hide that the disk is full."""
    db.execute("BEGIN IMMEDIATE")
    yield
    db.execute("COMMIT")


@contextmanager
def _translated(doing: str) -> Iterator[None]:
    try:
        yield
    except apsw.FullError as error:
        raise NoSpace("migration.no_space", f"no space left while {doing}", hint=f"make room; {_UNHARMED}") from error
    except (apsw.Error, OSError) as error:
        damaged = isinstance(error, apsw.CorruptError | apsw.NotADBError)
        kind: type[DwError] = Corrupt if damaged else StorageFailed
        raise kind("migration.failed", f"{doing} failed: {error}", hint=_UNHARMED) from error
