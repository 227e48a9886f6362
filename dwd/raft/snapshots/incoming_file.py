"""The file that receives a snapshot. It starts as a copy of the local state, and differing pages are overwritten.

Any initial content is safe, because every page whose hash differs from the sender's is fetched. A transfer can
therefore reuse a partial file, even one from another sender or from before a restart. All methods block, and run on
worker threads one at a time.

Invariant: `finish` returns only if the file is durable, and has the size and digest that the sender announced.
"""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from dwd.base.errors import Corrupt, DwError, NoSpace, StorageFailed
from dwd.raft.snapshots.pages import RANGE_BYTES, Extent, file_digest, hash_extent
from dwd.runtime import portable
from dwd.runtime.files import File
from dwd.runtime.os_files import OsFiles, sync_temporary_file

CopyOwn = Callable[[Path], object]
"""A blocking function that copies the local replica's state to the given path."""


class IncomingFile:
    def __init__(self, path: Path) -> None:
        self.path = path
        self._files = OsFiles()
        self._filled = 0
        """The offset up to which the file may contain data."""

    def begin(self, size: int, reserve_bytes: int, copy_own: CopyOwn) -> None:
        """Allocates `size` bytes, leaving `reserve_bytes` free, and seeds a new file with the local state.

        Raises NoSpace or StorageFailed.
        """
        present = self._read_size()
        if present < size:
            free = shutil.disk_usage(self.path.parent).free
            needed = size - present + reserve_bytes
            if free < needed:
                raise NoSpace(
                    "raft.snapshot_space", "not enough free space for a snapshot", free_bytes=free, needed_bytes=needed
                )
        if not present:
            try:
                copy_own(self.path)
            except DwError:  # the local state is unusable, so the whole file is fetched
                self.path.unlink(missing_ok=True)
            present = self._read_size()
        self._filled = min(present, size)
        file = self._open()
        try:
            if present > size:
                file.truncate(size)
            file.allocate(size)
        finally:
            file.close()

    def hash_range(self, offset: int) -> bytes:
        """Returns the hashes of the existing pages in the range that starts at `offset`."""
        return hash_extent(self.path, Extent(offset=offset, length=min(RANGE_BYTES, self._filled - offset)))

    def write(self, extents: Sequence[Extent], data: bytes) -> None:
        view, start = memoryview(data), 0
        file = self._open()
        try:
            for extent in extents:
                file.write_at(extent.offset, [view[start : start + extent.length]])
                start += extent.length
        finally:
            file.close()
        self._filled = max(self._filled, extents[-1].end)

    def finish(self, size: int, digest: bytes) -> None:
        """Syncs and verifies the file. Raises Corrupt if its size or digest differs from the sender's."""
        file = self._open()
        try:
            sync_temporary_file(file)
            file.drop_cache(0, 0)  # a sync may have failed before a restart, so the digest must read the disk
            actual_size = file.size()
        except StorageFailed:
            self.discard()
            raise
        finally:
            file.close()
        self._filled = actual_size
        if actual_size != size:
            raise Corrupt("raft.snapshot_size", f"received {actual_size} bytes, expected {size}")
        if digest and file_digest(self.path, size) != digest:
            raise Corrupt("raft.snapshot_digest", "checksum mismatch in the received snapshot")

    def move(self, path: Path) -> None:
        self._files.rename(self.path, path)

    def discard(self) -> None:
        self.path.unlink(missing_ok=True)

    def _open(self) -> File:
        return self._files.open(self.path, create=True)

    def _read_size(self) -> int:
        return self.path.stat().st_size if portable.exists(self.path) else 0
