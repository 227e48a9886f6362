"""Simulates a full disk for SQLite by wrapping another APSW VFS. It is for tests on development clusters.

As on a real disk, a file's existing bytes can still be overwritten. Only writes that would grow a file are refused.
"""

import ctypes
from collections.abc import Buffer, Callable
from pathlib import Path

import apsw

from dwd.runtime import portable

FULL_VFS = "dwd-full"


class FullVfs(apsw.VFS):
    """A VFS registered as `name` while it exists. It wraps the VFS `base`, or the default if that is empty."""

    def __init__(self, is_full: Callable[[], bool], name: str = FULL_VFS, *, base: str = "") -> None:
        self._is_full = is_full
        self._base = base
        super().__init__(name, base)

    def xOpen(self, name: str | apsw.URIFilename | None, flags: list[int]) -> apsw.VFSFile:  # noqa: N802 - SQLite's name
        return _FullVfsFile(self._is_full, self._base, name, flags)


class _FullVfsFile(apsw.VFSFile):
    def __init__(
        self, is_full: Callable[[], bool], base: str, name: str | apsw.URIFilename | None, flags: list[int]
    ) -> None:
        super().__init__(base, name, flags)
        self._is_full = is_full
        self._chunk_bytes = 0
        self._log = f"{name.filename() if isinstance(name, apsw.URIFilename) else name}-wal"

    def xFileControl(self, op: int, ptr: int) -> bool:  # noqa: N802 - SQLite's name
        """Refuses a size hint that would grow the file while the disk is full. Hints act only with a chunk size."""
        if op == apsw.SQLITE_FCNTL_CHUNK_SIZE:
            self._chunk_bytes = ctypes.c_int.from_address(ptr).value
        is_allocation = op == apsw.SQLITE_FCNTL_SIZE_HINT and self._chunk_bytes
        if is_allocation and self._is_full() and ctypes.c_int64.from_address(ptr).value > self.xFileSize():
            raise apsw.IOError("the disk was told to be full")
        return super().xFileControl(op, ptr)

    def xLock(self, level: int) -> None:  # noqa: N802 - SQLite's name
        """Takes a file lock, but refuses an exclusive lock while the disk is full.

        In WAL mode, this makes a closing connection skip its final checkpoint. On a real full disk, that checkpoint
        fails silently. Here it would fail in `xWrite`, and APSW would raise that error from `close`.
        """
        if level == apsw.SQLITE_LOCK_EXCLUSIVE and self._is_full() and portable.exists(Path(self._log)):
            raise apsw.BusyError("the disk was told to be full")
        super().xLock(level)

    def xWrite(self, data: Buffer, offset: int) -> None:  # noqa: N802 - SQLite's name
        """Writes the data, but refuses to grow the file while the disk is full."""
        if self._is_full() and offset + memoryview(data).nbytes > self.xFileSize():
            raise apsw.FullError("the disk was told to be full")
        super().xWrite(data, offset)
