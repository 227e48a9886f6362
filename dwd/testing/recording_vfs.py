"""Wraps SQLite's default VFS to record changes in the same undo log as `RecordingFiles`, for tests of power loss.

Create one `RecordingVfs` and keep a reference to it. Then open databases with `vfs=RECORDING_VFS`. The shared memory of
WAL mode is not recorded, because SQLite rebuilds it after a crash.
"""

from collections.abc import Buffer
from pathlib import Path

import apsw

from dwd.runtime.undo_log import FileUndo, UndoLog

RECORDING_VFS = "dwd-recording"

_DIRECTORY_SYNCED = apsw.SQLITE_OPEN_MAIN_JOURNAL | apsw.SQLITE_OPEN_SUPER_JOURNAL | apsw.SQLITE_OPEN_WAL


class RecordingVfs(apsw.VFS):
    """A VFS registered as `name` while it exists. It wraps the VFS `base`, or the default if that is empty."""

    def __init__(self, undo: UndoLog, name: str = RECORDING_VFS, *, base: str = "") -> None:
        self._undo = undo
        self._base = base
        super().__init__(name, base)

    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _RecordingVfsFile(self._undo, self._base, name, flags)

    def xDelete(self, filename: str, syncdir: bool) -> None:  # noqa: N802 - SQLite's name
        path = Path(filename)
        if path.exists():
            self._undo.removing(path)
        super().xDelete(filename, syncdir)
        if syncdir:
            self._undo.names_synced(path.parent)


class _RecordingVfsFile(apsw.VFSFile):
    def __init__(self, undo: UndoLog, base: str, name: str | apsw.URIFilename | None, flags: list[int]) -> None:
        filename = name.filename() if isinstance(name, apsw.URIFilename) else name
        path = Path(filename) if filename else None
        syncs_directory = flags[0] & apsw.SQLITE_OPEN_CREATE and flags[0] & _DIRECTORY_SYNCED
        if path is not None and not path.exists():
            undo.created(path)
        super().__init__(base, name, flags)
        self._created_in = path.parent if path is not None and syncs_directory else None
        self._undo = undo
        # A name of None is a temporary file: nobody expects it to survive.
        self._log: FileUndo | None = undo.file(path) if path is not None else None

    def xWrite(self, data: Buffer, offset: int) -> None:  # noqa: N802 - SQLite's name
        if self._log is None:
            super().xWrite(data, offset)
            return
        with self._log.lock:
            self._log.before(offset, memoryview(data).nbytes)
            super().xWrite(data, offset)

    def xTruncate(self, newsize: int) -> None:  # noqa: N802 - SQLite's name
        if self._log is None:
            super().xTruncate(newsize)
            return
        with self._log.lock:
            self._log.before(newsize, None)
            super().xTruncate(newsize)

    def xSync(self, flags: int) -> None:  # noqa: N802 - SQLite's name
        """Syncs the file and records the sync.

        For the first sync of a journal or WAL file, it also records a sync of the directory. SQLite's own VFS syncs the
        directory at that point, whichever process created the file.
        """
        if self._log is None:
            super().xSync(flags)
            return
        with self._log.lock:
            super().xSync(flags)
            self._log.synced()
        if self._created_in is not None:
            self._undo.names_synced(self._created_in)
            self._created_in = None
