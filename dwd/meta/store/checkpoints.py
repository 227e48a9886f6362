"""Copies the SQLite WAL of a Raft group into its database file, and keeps the WAL within a size limit.

Invariants:
* a transaction that grows the database extends the file before it commits. Otherwise, the WAL could take the disk's
  last space, and could then never be emptied. A checkpoint needs free space only on a copy-on-write file system, or for
  a WAL that an earlier release or a power loss left behind;
* after an I/O error, no further checkpoint runs, not even when the database closes. A failed sync may have lost pages
  that SQLite considers copied. Another checkpoint would skip those pages, sync successfully, and then remove the WAL,
  which holds their only copy.
"""

import errno
import os
from array import array
from collections.abc import Callable
from contextlib import suppress

import apsw

from dwd.base.errors import Busy, NoSpace, StorageFailed
from dwd.base.units import MIB
from dwd.meta.store.database import PAGE_BYTES, size, translate_db_errors
from dwd.runtime.failed_syncs import skip_closing_checkpoint

SMALL_WAL_BYTES = MIB // 4


class Checkpointer:
    """Runs the WAL checkpoints of a database. It uses the writer's connection and runs on the group's thread."""

    def __init__(self, connection: apsw.Connection, wal_bytes_max: Callable[[], float]) -> None:
        self._connection, self._wal_bytes_max = connection, wal_bytes_max
        self._database, self._wal = connection.filename, connection.filename_wal
        self._failure: StorageFailed | None = None
        self._wal_pages = self._pages_at_last_attempt = 0
        self._committed_pages = 0
        """The database's size in pages as of the last commit, or 0 if it must be read again."""
        self._size_before_growth: int | None = None
        """The size of the database file before the current transaction extended it."""
        self._wal_size_before: int | None = None
        """The size of the WAL before the current transaction."""
        connection.set_wal_hook(self._record_wal_size)

    def run(self, *, truncate: bool = False) -> bool:
        """Checkpoints the WAL, and returns whether all commits are now durable in the database file.

        A long-running read can prevent a complete checkpoint.

        Raises NoSpace, Busy, Corrupt or StorageFailed.
        """
        if self._failure is not None:
            raise self._failure
        self._committed_pages = 0  # a vacuum may have shrunk the database
        mode = apsw.SQLITE_CHECKPOINT_TRUNCATE if truncate else apsw.SQLITE_CHECKPOINT_RESTART
        try:
            with translate_db_errors("creating a checkpoint"):
                try:
                    self._connection.wal_checkpoint(mode=mode)
                except apsw.BusyError:
                    frames, moved = self._connection.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_PASSIVE)
                    return frames == moved
        except StorageFailed as error:
            self.record_failure(error)
            raise
        self._wal_pages = self._pages_at_last_attempt = 0
        return True

    def is_wal_large(self) -> bool:
        return (_measure_file(self._wal) or 0) > SMALL_WAL_BYTES

    def limit_wal(self) -> None:
        """Truncates the WAL if it exceeds its size limit.

        After a failed attempt, the next attempt waits until the WAL has grown by the size limit again.
        """
        if (self._wal_pages - self._pages_at_last_attempt) * PAGE_BYTES > self._wal_bytes_max():
            self._pages_at_last_attempt = self._wal_pages
            with suppress(NoSpace, Busy):
                self.run(truncate=True)

    def begin(self) -> None:
        """Begins a transaction. If it fails for lack of space, roll it back and call `release_space`."""
        self._wal_size_before = self._size_before_growth = None
        if not self._committed_pages:
            self._trim_database()
            self._committed_pages = self._connection.pragma("page_count")
        self._wal_size_before = _measure_file(self._wal)
        self._connection.execute("BEGIN IMMEDIATE")

    def commit(self) -> None:
        """Allocates the space for the open transaction's checkpoint, and commits."""
        if (pages := self._connection.pragma("page_count")) > self._committed_pages:
            self._extend_database(pages)
        self._connection.execute("COMMIT")
        self._committed_pages = pages

    def release_space(self) -> None:
        """Gives back the space that a rolled-back transaction took, and checkpoints.

        SQLite leaves rolled-back pages at the end of the WAL, where they hold the disk's last free space. The rest of
        the WAL stays allocated, so that the next transaction can reuse it even if another program fills the disk.
        """
        self._connection.pragma("secure_delete", "FAST")  # zeroed pages take room in the WAL; vacuuming resets it
        with suppress(OSError, NoSpace, Busy), translate_db_errors("releasing space"):
            for path, size_before in ((self._wal, self._wal_size_before), (self._database, self._size_before_growth)):
                if size_before is not None and size_before < (_measure_file(path) or 0):
                    os.truncate(path, size_before)
            self.run()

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

    def _extend_database(self, pages: int) -> None:
        self._size_before_growth = _measure_file(self._database)
        # Closing a descriptor of our own would drop SQLite's locks. A size hint needs a chunk size.
        self._control_file(apsw.SQLITE_FCNTL_CHUNK_SIZE, array("i", [PAGE_BYTES]))
        try:
            self._control_file(apsw.SQLITE_FCNTL_SIZE_HINT, array("q", [pages * PAGE_BYTES]))
        except apsw.IOError as error:  # a size hint reports even a full disk this way
            self._control_file(apsw.SQLITE_FCNTL_LAST_ERRNO, last_errno := array("i", [0]))
            if last_errno[0] in {errno.EIO, errno.EROFS}:
                raise
            raise apsw.FullError("cannot extend the database file") from error
        finally:
            self._control_file(apsw.SQLITE_FCNTL_CHUNK_SIZE, array("i", [0]))

    def _trim_database(self) -> None:
        """Cuts off space that was allocated for transactions that a crash has undone.

        While the WAL is empty, SQLite takes the file's size for the database's, and the next commit would record it. If
        a power loss then undid the allocation, SQLite would report corruption.
        """
        used_bytes = size(self._connection)
        with suppress(OSError, NoSpace, Busy):
            if (_measure_file(self._database) or 0) > used_bytes and self.run(truncate=True):
                os.truncate(self._database, used_bytes)

    def _control_file(self, operation: int, argument: array[int]) -> None:
        self._connection.file_control("main", operation, argument.buffer_info()[0])

    def _record_wal_size(self, _connection: apsw.Connection, _schema: str, wal_pages: int) -> int:
        self._wal_pages = wal_pages
        self._pages_at_last_attempt = min(self._pages_at_last_attempt, wal_pages)
        return apsw.SQLITE_OK


def _measure_file(path: str) -> int | None:
    try:
        return os.stat(path).st_size  # noqa: PTH116 - every transaction calls this, and paths are slow
    except OSError:
        return None
