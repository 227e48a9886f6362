"""Copies the SQLite WAL of a Raft group into its database file, and keeps the WAL within a size limit.

Invariant: after an I/O error, no further checkpoint runs, not even when the database closes. A failed sync may have
lost pages that SQLite considers copied. Another checkpoint would skip those pages, sync successfully, and then remove
the WAL, which holds their only copy.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import apsw

from dwd.base.errors import Busy, NoSpace, StorageFailed
from dwd.meta.store.database import PAGE_BYTES, translate_db_errors
from dwd.runtime.failed_syncs import skip_closing_checkpoint


class Checkpointer:
    """Runs the WAL checkpoints of a database. It uses the writer's connection and runs on the group's thread."""

    def __init__(self, connection: apsw.Connection, wal_bytes_max: Callable[[], float]) -> None:
        self._connection, self._wal_bytes_max = connection, wal_bytes_max
        self._wal = Path(connection.filename_wal)
        self._failure: StorageFailed | None = None
        self._wal_pages = self._pages_at_last_attempt = 0
        connection.set_wal_hook(self._record_wal_size)

    def run(self, *, truncate: bool = False) -> bool:
        """Checkpoints the WAL, and returns whether all commits are now durable in the database file.

        A long-running read can prevent a complete checkpoint.

        Raises NoSpace, Busy, Corrupt or StorageFailed.
        """
        if self._failure is not None:
            raise self._failure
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

    def limit_wal(self) -> None:
        """Truncates the WAL if it exceeds its size limit.

        After a failed attempt, the next attempt waits until the WAL has grown by the size limit again.
        """
        if (self._wal_pages - self._pages_at_last_attempt) * PAGE_BYTES > self._wal_bytes_max():
            self._pages_at_last_attempt = self._wal_pages
            with suppress(NoSpace, Busy):
                self.run(truncate=True)

    @contextmanager
    def release_space_on_failure(self) -> Iterator[None]:
        """Wraps exactly one transaction. If it raises NoSpace, shrinks the WAL to its earlier size and checkpoints it.

        SQLite leaves rolled-back pages at the end of the WAL, where they hold the disk's last free space. A checkpoint
        alone cannot remove them, because it first needs space to grow the database. The rest of the file stays
        allocated, so that the next transaction can reuse it.
        """
        size_before = self._measure_wal()
        try:
            yield
        except NoSpace:
            if not self._connection.in_transaction:
                if size_before is not None and size_before < (self._measure_wal() or 0):
                    with suppress(OSError):
                        os.truncate(self._wal, size_before)
                with suppress(NoSpace, Busy):
                    self.run()
            raise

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

    def _measure_wal(self) -> int | None:
        try:
            return self._wal.stat().st_size
        except OSError:
            return None

    def _record_wal_size(self, _connection: apsw.Connection, _schema: str, wal_pages: int) -> int:
        self._wal_pages = wal_pages
        self._pages_at_last_attempt = min(self._pages_at_last_attempt, wal_pages)
        return apsw.SQLITE_OK
