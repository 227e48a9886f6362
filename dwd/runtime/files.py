"""Defines the interface for all durable file I/O, so that tests can inject lost, torn and failed writes.

`OsFiles` (dwd.runtime.os_files) is the real implementation. In dwd.testing, `MemoryFiles` simulates power loss and
`FaultyFiles` injects errors.

Methods block, so callers run them on worker threads. System errors become StorageFailed, NoSpace or Busy
(`dwd.runtime.system_errors`). Busy means that descriptors or memory ran out and nothing was done.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

Buffer = bytes | bytearray | memoryview


class File(Protocol):
    """An open file. Offsets and lengths are bytes."""

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> int:
        """Writes all buffers from `offset` with pwritev, continuing short writes. Returns the bytes written."""
        ...

    def read_at(self, offset: int, length: int) -> bytes:
        """Reads `length` bytes, or fewer at the end of the file."""
        ...

    def read_cached(self, offset: int, length: int) -> Buffer | None:
        """Returns the bytes if all are in the page cache, otherwise None. It never blocks or raises."""
        ...

    def sync(self) -> None:
        """Calls fdatasync. After an error, the caller must not trust earlier unsynced writes or sync again.

        Also raises StorageFailed if the file was unlinked, because its data would vanish with the process.
        """
        ...

    def allocate(self, length: int) -> None:
        """Preallocates the file to `length` bytes, adding zeros, so that later syncs write no metadata."""
        ...

    def truncate(self, length: int) -> None: ...

    def size(self) -> int: ...

    def find_data_end(self) -> int:
        """Returns an offset from which the file holds only zeros, without reading it. That may be its size.

        Reads and cached pages can raise the result, so ask once before reading up to it.
        """
        ...

    def drop_cache(self, offset: int, length: int) -> None:
        """Hints that synced bytes should leave the page cache, so that the next read comes from the device.

        A `length` of 0 means to the end. Never raises.
        """
        ...

    def bypass_cache(self) -> None:
        """Hints that large writes may skip the page cache. Only one thread may use the file afterward."""
        ...

    def close(self) -> None: ...


class Files(Protocol):
    """A file system. A created, removed or replaced name is durable after `sync_directory` of its parent."""

    def open(self, path: Path, *, create: bool = False, writable: bool = True) -> File:
        """Opens a file for reading and, by default, writing.

        Raises StorageFailed if it is missing and `create` is false, and Busy if descriptors have run out.
        """
        ...

    def read(self, path: Path) -> bytes: ...

    def write_durably(self, path: Path, content: Buffer) -> None:
        """Replaces the file atomically: writes a temporary file, syncs it, renames it and syncs the directory."""
        ...

    def list(self, path: Path) -> list[str]:
        """Returns the sorted names in the directory."""
        ...

    def exists(self, path: Path) -> bool: ...

    def make_directory(self, path: Path) -> None:
        """Durably creates the directory and its parents, unless they exist."""
        ...

    def remove(self, path: Path) -> None: ...

    def rename(self, source: Path, target: Path) -> None: ...

    def sync_directory(self, path: Path) -> None:
        """Makes the directory's entries durable. Raises Busy, before syncing, if descriptors have run out."""
        ...

    def free_bytes(self, path: Path) -> tuple[int, int]:
        """Returns the available and total bytes of the file system that holds `path`."""
        ...

    def is_read_only(self, path: Path) -> bool:
        """Returns whether the file system that holds `path` is currently read-only."""
        ...
