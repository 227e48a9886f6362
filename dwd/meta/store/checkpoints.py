"""Copies the SQLite WAL of a Raft group into its database file, and keeps the WAL within a size limit.

Invariant: after an I/O error, no further checkpoint runs, not even when the database closes. A failed sync may have
lost pages that SQLite considers copied. Another checkpoint would skip those pages, sync successfully, and then remove
the WAL, which holds their only copy.
"""

from __future__ import annotations

import os
import shutil
from array import array
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import apsw

from dwd.base.errors import Busy, NoSpace, StorageFailed
from dwd.meta.store.database import PAGE_BYTES, size, translate_db_errors
from dwd.runtime.failed_syncs import skip_closing_checkpoint

WAL_HEADER_BYTES, FRAME_HEADER_BYTES = 32, 24
"""A WAL consists of a header and one frame for each written page. Source: SQLite's file format, 4.1."""
UNRESERVED_PAGES_MAX = 256
"""How many pages the WAL may grow before the space for its checkpoint is allocated."""


class Checkpointer:
    """Runs the WAL checkpoints of a database. It uses the writer's connection and runs on the group's thread."""

    def __init__(self, connection: apsw.Connection, wal_bytes_max: Callable[[], float]) -> None:
        self._connection, self._wal_bytes_max = connection, wal_bytes_max
        self._database, self._wal = Path(connection.filename), Path(connection.filename_wal)
        self._failure: StorageFailed | None = None
        self._wal_pages = self._pages_at_last_attempt = self._unreserved_pages = 0
        connection.set_wal_hook(self._record_wal_size)

    def run(self, *, truncate: bool = False) -> bool:
        """Checkpoints the WAL, and returns whether all commits are now durable in the database file.

        A long-running read can prevent a complete checkpoint.

        Raises NoSpace, Busy, Corrupt or StorageFailed.
        """
        if self._failure is not None:
            raise self._failure
        self._reserve_growth()  # a partial checkpoint would otherwise leave unallocated holes in the file
        mode = apsw.SQLITE_CHECKPOINT_TRUNCATE if truncate else apsw.SQLITE_CHECKPOINT_RESTART
        try:
            with translate_db_errors("creating a checkpoint"):
                try:
                    self._connection.wal_checkpoint(mode=mode)
                except apsw.BusyError:
                    frames, moved = self._connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
                    return frames == moved
                except apsw.FullError:
                    if truncate and self._trim_wal_for_checkpoint():
                        return self.run(truncate=True)
                    raise
        except StorageFailed as error:
            self.record_failure(error)
            raise
        self._wal_pages = self._pages_at_last_attempt = 0
        return True

    def limit_wal(self) -> None:
        """Truncates the WAL if it exceeds its size limit.

        After a failed attempt, the next attempt waits until the WAL has grown by the size limit again.
        """
        if (self._wal_pages - self._pages_at_last_attempt) * PAGE_BYTES > self._wal_bytes_max():
            self._pages_at_last_attempt = self._wal_pages
            with suppress(NoSpace, Busy):
                self.run(truncate=True)

    @contextmanager
    def wrap_transaction(self, require_undamaged: Callable[[], None]) -> Iterator[None]:
        """Wraps exactly one transaction. If it raises NoSpace, shrinks the WAL to its earlier size and checkpoints it.

        SQLite leaves rolled-back pages at the end of the WAL, where they hold the disk's last free space. A checkpoint
        alone cannot remove them, because it first needs space to grow the database. The rest of the file stays
        allocated, so that the next transaction can reuse it. `require_undamaged` must raise if the rollback failed.

        After every UNRESERVED_PAGES_MAX committed pages, it allocates the space that their checkpoint will need.
        """
        size_before = self._measure_wal()
        try:
            yield
        except NoSpace:
            require_undamaged()
            with suppress(OSError, NoSpace, Busy), translate_db_errors("releasing space"):
                if size_before is not None and size_before < self._wal.stat().st_size:
                    os.truncate(self._wal, size_before)
                if self._measure_growth() <= shutil.disk_usage(self._wal).free:  # a failure would take all of it
                    self.run()
            raise
        if self._unreserved_pages >= UNRESERVED_PAGES_MAX:
            self._reserve_growth()

    def record_failure(self, error: StorageFailed) -> None:
        """Records an I/O error, so that all later checkpoints are refused. A full disk is not recorded."""
        if not isinstance(error, NoSpace):
            self._failure = error

    def close(self) -> None:
        """Empties the WAL if it can, and always closes the connection. Raises Corrupt or StorageFailed."""
        is_durable = False
        try:
            with suppress(NoSpace, Busy):
                is_durable = self.run(truncate=True)
        finally:
            if not is_durable:
                skip_closing_checkpoint(self._connection)
            self._connection.close()

    def _reserve_growth(self) -> None:
        """Extends the database file to the size that a complete checkpoint needs, unless the disk is nearly full.

        The WAL can be far larger than the ballast file. If another program then filled the disk, the ballast's space
        would be too little to empty the WAL. Because the space is taken early, the disk monitor also refuses new
        objects while deletes still have room.
        """
        self._unreserved_pages = 0
        with suppress(OSError, apsw.Error):
            if 0 < 2 * self._measure_growth() <= shutil.disk_usage(self._wal).free:
                # Closing a descriptor of our own would drop SQLite's locks. A size hint needs a chunk size.
                self._control_file(apsw.SQLITE_FCNTL_CHUNK_SIZE, array("i", [PAGE_BYTES]))
                try:
                    self._control_file(apsw.SQLITE_FCNTL_SIZE_HINT, array("q", [size(self._connection)]))
                finally:
                    self._control_file(apsw.SQLITE_FCNTL_CHUNK_SIZE, array("i", [0]))

    def _control_file(self, operation: int, argument: array[int]) -> None:
        self._connection.file_control("main", operation, argument.buffer_info()[0])

    def _trim_wal_for_checkpoint(self) -> bool:
        """Cuts off the unused end of the WAL if that gives the database room to grow. Returns whether it did."""
        # `_wal_pages` would miss the commits of earlier connections.
        ((is_busy, frames, _),) = self._connection.execute("PRAGMA wal_checkpoint(NOOP)").fetchall()
        if is_busy or not isinstance(frames, int) or frames <= 0:
            return False
        used_bytes = WAL_HEADER_BYTES + frames * (FRAME_HEADER_BYTES + self._connection.pragma("page_size"))
        with suppress(OSError):
            if 0 < self._measure_growth() <= self._wal.stat().st_size - used_bytes:
                os.truncate(self._wal, used_bytes)
                return True
        return False

    def _measure_growth(self) -> int:
        """Returns the bytes that a checkpoint would add to the database file."""
        return size(self._connection) - self._database.stat().st_size

    def _measure_wal(self) -> int | None:
        try:
            return self._wal.stat().st_size
        except OSError:
            return None

    def _record_wal_size(self, _connection: apsw.Connection, _schema: str, wal_pages: int) -> int:
        has_restarted = wal_pages < self._wal_pages
        self._unreserved_pages += wal_pages if has_restarted else wal_pages - self._wal_pages
        self._wal_pages = wal_pages
        self._pages_at_last_attempt = min(self._pages_at_last_attempt, wal_pages)
        return apsw.SQLITE_OK
