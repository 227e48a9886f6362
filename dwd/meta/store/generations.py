r"""Manages a group's successive database files (generations), and the fsynced file that points to the one in use.

    <group>/CURRENT            "gen-00000003\n"
    <group>/gen-00000003/state.db (and SQLite's -wal, -shm)
    <group>/gen-00000003/QUARANTINE (why this state is not to be trusted; mostly absent)

Invariant: each database file has its own directory, and is never renamed over another database. Otherwise SQLite would
replay the old database's leftover -wal file into the new one.
"""

import re
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import Busy, Corrupt, StorageFailed
from dwd.runtime.files import Files

CURRENT = "CURRENT"
DATABASE = "state.db"
QUARANTINE = "QUARANTINE"
"""The file that marks a generation as untrusted and gives the reason. It is deleted with the generation."""
MIRROR = "mirror-"
"""The name prefix of the copies that a split or merge makes (`dwd.meta.store.mirrors`)."""
_NAME = re.compile(r"gen-(\d{8})")


class Generations:
    def __init__(self, directory: Path, files: Files) -> None:
        self._directory = directory
        self._files = files

    def live(self) -> Path | None:
        """Returns the path of the database in use, or None if there is none yet.

        Raises Corrupt if the CURRENT file is malformed or names a missing database.
        """
        pointer = self._directory / CURRENT
        if not self._files.exists(pointer):
            return None
        name = self._files.read(pointer).decode(errors="replace").strip()
        if _NAME.fullmatch(name) is None:
            raise Corrupt("meta.current_malformed", f"{pointer} does not point to a valid generation")
        path = self._directory / name / DATABASE
        if not self._files.exists(path):
            raise Corrupt("meta.database_missing", f"{path} does not exist")
        return path

    def list_databases(self) -> list[Path]:
        """Returns the paths of all databases, live or not."""
        paths = [self._directory / name / DATABASE for name in self._list_names() if _NAME.fullmatch(name) is not None]
        return [path for path in paths if self._files.exists(path)]

    def create_next(self) -> Path:
        """Creates the directory of the next generation, and returns the path for its database."""
        self._files.make_directory(self._directory)
        numbers = [int(match.group(1)) for name in self._list_names() if (match := _NAME.fullmatch(name))]
        folder = self._directory / f"gen-{max(numbers, default=0) + 1:08d}"
        self._files.make_directory(folder)
        return folder / DATABASE

    def make_live(self, database: Path) -> None:
        """Syncs the database file and its directory entry, then durably points CURRENT to it."""
        self.sync(database)
        self.point_to(database)

    def sync(self, database: Path) -> None:
        """Syncs the database file and its directories.

        No connection may be open, because closing any descriptor of a file drops all the process's locks on it.
        """
        opened = self._files.open(database)
        try:
            opened.sync()
        finally:
            opened.close()
        self._files.sync_directory(database.parent)
        self._files.sync_directory(self._directory)

    def point_to(self, database: Path) -> None:
        """Points the CURRENT file to a database that is already synced.

        If this raises NoSpace or Busy, the previous database is still live.
        """
        staged = self._directory / f"{CURRENT}.next"
        self._files.write_durably(staged, f"{database.parent.name}\n".encode())
        self._files.rename(staged, self._directory / CURRENT)
        try:
            self._files.sync_directory(self._directory)
        except Busy as error:
            raise StorageFailed("storage.failed", error.message, hint=error.hint) from error

    def quarantine(self, reason: str) -> None:
        """Durably marks the live generation as untrusted."""
        path = self._require_live().parent / QUARANTINE
        self._files.write_durably(path, reason.encode())

    def read_quarantine_reason(self) -> str | None:
        path = self._require_live().parent / QUARANTINE
        return self._files.read(path).decode(errors="replace") if self._files.exists(path) else None

    def _require_live(self) -> Path:
        path = self.live()
        if path is None:
            raise Corrupt("meta.database_missing", f"{self._directory} has no live database")
        return path

    def remove_unused(self) -> None:
        """Removes every generation but the live one."""
        live = self.live()
        for name in self._list_names():
            folder = self._directory / name
            if _NAME.fullmatch(name) is None or (live is not None and folder == live.parent):
                continue
            self._remove(folder)
            self._files.sync_directory(self._directory)

    def delete_leftover_copies(self) -> None:
        """Deletes the database copies left by a split or merge. Call this only while no copy is in use."""
        for name in self._list_names():
            if name.startswith(MIRROR):
                self._files.remove(self._directory / name)

    def discard(self) -> None:
        """Removes all generations. The CURRENT file goes first, so that it never points to a partly deleted database.

        The removals are synced. Otherwise a database file could reappear after a power loss, and would look like a
        database whose CURRENT file was lost.
        """
        if not self._files.exists(self._directory):
            return
        pointer = self._directory / CURRENT
        if self._files.exists(pointer):
            self._files.remove(pointer)
            self._files.sync_directory(self._directory)
        self.remove_unused()
        self.delete_leftover_copies()

    def _list_names(self) -> list[str]:
        return self._files.list(self._directory) if self._files.exists(self._directory) else []

    def _remove(self, folder: Path) -> None:
        for name in self._files.list(folder):
            self._files.remove(folder / name)
        self._files.sync_directory(folder)
        with suppress(OSError):  # an empty directory that stays is harmless: its number is never used again
            folder.rmdir()
