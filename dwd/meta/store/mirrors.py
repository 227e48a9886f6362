"""Copies a shard's database while it is in use, so that a split does not block requests during the copy.

The copy is a SQLite online backup on the writer's own connection. While that backup is unfinished, SQLite writes each
changed page to the copy too. The last page is therefore left uncopied, which keeps the backup open and the copy
current.

All calls are made on the group's thread, between batches.

Source: SQLite, "Online Backup API": modifications by the connection that a backup reads from.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

import apsw

from dwd.base.errors import DwError, NoSpace, StorageFailed
from dwd.base.ids import GroupId
from dwd.meta.store import database
from dwd.meta.store.database import translate_db_errors
from dwd.meta.store.generations import MIRROR
from dwd.meta.store.online_copy import SPACE_LEFT_BYTES
from dwd.runtime.files import Files
from dwd.runtime.os_files import sync_temporary_file

PAGES_A_STEP = 256
"""The pages copied per step. The group applies nothing while they are written and synced."""


class Mirrors:
    """Copies of a shard's database, one per child shard. They are discarded when the writer's connection closes."""

    def __init__(self, directory: Path, files: Files, vfs: str, writer: Callable[[], apsw.Connection]) -> None:
        self._directory, self._files, self._vfs, self._writer = directory, files, vfs, writer
        self._running: dict[GroupId, tuple[apsw.Connection, apsw.Backup]] = {}

    def __bool__(self) -> bool:
        return bool(self._running)

    def copy_next_pages(self, children: Iterable[GroupId]) -> bool:
        """Copies some more pages. Returns whether all copies have caught up. Raises NoSpace, Busy, StorageFailed."""
        for child in children:
            backup = self._ensure_backup(child)
            with translate_db_errors("copying the database"):
                backup.step(0)
                behind = backup.remaining - 1
                backup.step(min(behind, PAGES_A_STEP))
            self._sync(child)
            if behind > PAGES_A_STEP:
                return False
        return True

    def finish(self, child: GroupId) -> Path:
        """Finishes the child's copy, once it has caught up, and returns its path. The caller then owns the file.

        Raises the same errors as `copy_next_pages`.
        """
        backup = self._ensure_backup(child)
        with translate_db_errors("copying the database"):
            backup.step()
            backup.finish()
            self._running.pop(child)[0].close()
        return self._path(child)

    def discard(self) -> None:
        """Deletes the unfinished copies."""
        while self._running:
            child, (copy, backup) = self._running.popitem()
            backup.close(force=True)
            copy.close(force=True)
            with suppress(DwError):  # the next sweep removes it
                self._files.remove(self._path(child))

    def _ensure_backup(self, child: GroupId) -> apsw.Backup:
        if child not in self._running:
            source = self._writer()
            with translate_db_errors("starting a copy of the database"):
                for suffix in ("", "-wal", "-shm"):
                    if self._files.exists(leftover := Path(f"{self._path(child)}{suffix}")):
                        self._files.remove(leftover)
                self._require_space(database.size(source))
                copy = apsw.Connection(str(self._path(child)), vfs=self._vfs or None)
                copy.execute("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF").fetchall()
                self._running[child] = (copy, copy.backup("main", source, "main"))
        return self._running[child][1]

    def _require_space(self, size: int) -> None:
        free, _ = self._files.free_bytes(self._directory)
        if free < size + SPACE_LEFT_BYTES:
            raise NoSpace(
                "meta.no_space", "not enough free space to copy the database", free_bytes=free, needed_bytes=size
            )

    def _sync(self, child: GroupId) -> None:
        """Syncs the copy now, so that less remains to be synced later, while the split blocks the shard's requests."""
        opened = self._files.open(self._path(child))
        try:
            sync_temporary_file(opened)
        except StorageFailed:
            self.discard()  # a second sync would succeed without the lost pages
            raise
        finally:
            opened.close()

    def _path(self, child: GroupId) -> Path:
        return self._directory / f"{MIRROR}{child}.db"
