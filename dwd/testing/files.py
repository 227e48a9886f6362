"""An in-memory `Files` implementation for tests and the simulator. A simulated power loss drops unsynced data.

`MemoryFiles.power_loss` is harsher than most real file systems. Each sector of an unsynced write may survive or be
lost, in any order. The same holds for each unsynced size change, and for each directory change since the last
`sync_directory`. A rename is atomic. Synced data always survives.
"""

import threading
from collections.abc import Sequence
from pathlib import Path

from dwd.base.clock import Rng
from dwd.base.errors import DwError, NoSpace, StorageFailed
from dwd.base.units import GIB
from dwd.runtime.files import Buffer, File
from dwd.runtime.os_files import write_durably
from dwd.testing.errors import build_eio_error, build_enoent_error
from dwd.testing.inodes import Inode, NameChange, Resize, Write, after_power_loss, apply_content, apply_names


class MemoryFiles:
    """A file system in memory that can lose power. Safe for use from several threads."""

    def __init__(self, *, capacity_bytes: int = GIB) -> None:
        self.lock = threading.RLock()
        self.life = 0
        """The number of simulated crashes so far. Files opened before a crash reject all operations."""
        self.capacity_bytes = capacity_bytes
        self.loses_next_sync = False
        """Set this to make the next sync fail the way it does on Linux.

        The unsynced writes then never reach the device, but reads still return them until `drop_cache` is called.
        """
        self._names: dict[Path, Inode] = {}
        self._durable_names: dict[Path, Inode] = {}
        self._changes: list[NameChange] = []
        self._directories: set[Path] = {Path("/")}

    def open(self, path: Path, *, create: bool = False, writable: bool = True) -> File:
        del writable
        with self.lock:
            inode = self._names.get(path)
            if inode is None:
                if not create:
                    raise build_enoent_error(path)
                self._check_directory(path.parent)
                inode = Inode()
                self._apply_name_change(NameChange(directories=frozenset({path.parent}), links=((path, inode),)))
            return _MemoryFile(self, inode, path)

    def read(self, path: Path) -> bytes:
        with self.lock:
            return bytes(self._get_inode(path).seen)

    def write_durably(self, path: Path, content: Buffer) -> None:
        write_durably(self, path, content)

    def list(self, path: Path) -> list[str]:
        with self.lock:
            self._check_directory(path)
            inside = [p for p in (*self._names, *self._directories) if p.parent == path and p != path]
            return sorted(p.name for p in inside)

    def exists(self, path: Path) -> bool:
        with self.lock:
            return path in self._names or path in self._directories

    def make_directory(self, path: Path) -> None:
        with self.lock:
            self._directories.update((path, *path.parents))

    def remove(self, path: Path) -> None:
        with self.lock:
            _ = self._get_inode(path)
            self._apply_name_change(NameChange(directories=frozenset({path.parent}), unlinks=(path,)))

    def rename(self, source: Path, target: Path) -> None:
        with self.lock:
            inode = self._get_inode(source)
            self._check_directory(target.parent)
            parents = frozenset({source.parent, target.parent})
            self._apply_name_change(NameChange(directories=parents, links=((target, inode),), unlinks=(source,)))

    def sync_directory(self, path: Path) -> None:
        with self.lock:
            self._check_directory(path)
            pending: list[NameChange] = []
            for change in self._changes:
                if path in change.directories:
                    apply_names(self._durable_names, change)
                else:
                    pending.append(change)
            self._changes = pending

    def free_bytes(self, path: Path) -> tuple[int, int]:
        del path
        return max(0, self.capacity_bytes - self.used_bytes()), self.capacity_bytes

    def is_read_only(self, path: Path) -> bool:
        del path
        return False

    def used_bytes(self) -> int:
        with self.lock:
            return sum(len(inode.seen) for inode in {id(i): i for i in self._names.values()}.values())

    def flip(self, path: Path, offset: int, mask: int = 1) -> None:
        """Simulates bit rot by flipping bits of one byte, both on the device and in the cache."""
        with self.lock:
            inode = self._get_inode(path)
            for content in (inode.seen, inode.durable):
                if offset < len(content):
                    content[offset] ^= mask

    def process_crash(self) -> None:
        """Simulates a process crash: all writes remain visible, and open files become invalid."""
        with self.lock:
            self.life += 1

    def power_loss(self, rng: Rng) -> None:
        """Simulates a power failure: unsynced changes are kept, lost or partly lost. Open files become invalid."""
        with self.lock:
            self.life += 1
            for change in self._changes:
                if rng.below(2):
                    apply_names(self._durable_names, change)
            self._changes = []
            self._names = dict(self._durable_names)
            for inode in {id(i): i for i in self._names.values()}.values():
                inode.durable = after_power_loss(inode, rng)
                inode.seen = bytearray(inode.durable)
                inode.unsynced = []

    def _apply_name_change(self, change: NameChange) -> None:
        apply_names(self._names, change)
        self._changes.append(change)

    def is_linked(self, inode: Inode) -> bool:
        return any(named is inode for named in self._names.values())

    def _get_inode(self, path: Path) -> Inode:
        inode = self._names.get(path)
        if inode is None:
            raise build_enoent_error(path)
        return inode

    def _check_directory(self, path: Path) -> None:
        if path not in self._directories:
            raise build_enoent_error(path)


class _MemoryFile:
    def __init__(self, files: MemoryFiles, inode: Inode, path: Path) -> None:
        self._files = files
        self._inode = inode
        self._path = path
        self._life = files.life
        self._closed = False

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> int:
        content = b"".join(buffers)
        with self._files.lock:
            self._require_open()
            self._require_space(offset + len(content))
            if content:
                change = Write(offset=offset, content=content)
                apply_content(self._inode.seen, change)
                self._inode.unsynced.append(change)
        return len(content)

    def read_at(self, offset: int, length: int) -> bytes:
        with self._files.lock:
            self._require_open()
            return bytes(self._inode.seen[offset : offset + length])

    def read_cached(self, offset: int, length: int) -> Buffer | None:
        return read_whole_range(self, offset, length)

    def sync(self) -> None:
        """Makes unsynced changes durable. If `loses_next_sync` is set, loses the writes and fails with EIO."""
        with self._files.lock:
            self._require_open()
            inode = self._inode
            if self._files.loses_next_sync:
                self._files.loses_next_sync, inode.has_lost_pages = False, True
                inode.unsynced = [change for change in inode.unsynced if isinstance(change, Resize)]
                raise build_eio_error(f"syncing {self._path}")
            for change in inode.unsynced:
                apply_content(inode.durable, change)
            inode.unsynced = []
            if not self._files.is_linked(inode):
                raise build_enoent_error(self._path)

    def allocate(self, length: int) -> None:
        with self._files.lock:
            self._require_open()
            if length > len(self._inode.seen):
                self._require_space(length)
                self._resize(length)

    def truncate(self, length: int) -> None:
        with self._files.lock:
            self._require_open()
            self._require_space(length)
            self._resize(length)

    def size(self) -> int:
        with self._files.lock:
            self._require_open()
            return len(self._inode.seen)

    def find_data_end(self) -> int:
        """Returns the size, as a file system without holes does."""
        return self.size()

    def drop_cache(self, offset: int, length: int) -> None:
        """Evicts the writes lost by a failed sync, so that reads no longer return them. The range is ignored."""
        del offset, length
        with self._files.lock:
            inode = self._inode
            if inode.has_lost_pages:
                inode.seen, inode.has_lost_pages = bytearray(inode.durable), False
                for change in inode.unsynced:
                    apply_content(inode.seen, change)

    def bypass_cache(self) -> None:
        """Does nothing, because there is no cache to bypass."""

    def close(self) -> None:
        self._closed = True

    def _resize(self, length: int) -> None:
        change = Resize(length=length)
        apply_content(self._inode.seen, change)
        self._inode.unsynced.append(change)

    def _require_space(self, end: int) -> None:
        growth = end - len(self._inode.seen)
        if growth > 0 and self._files.used_bytes() + growth > self._files.capacity_bytes:
            raise NoSpace("storage.no_space", f"no space left while writing {self._path}", errno="ENOSPC")

    def _require_open(self) -> None:
        if self._closed or self._life != self._files.life:
            raise StorageFailed("storage.failed", f"EBADF while using {self._path}", errno="EBADF")


def read_whole_range(file: File, offset: int, length: int) -> bytes | None:
    """Reads a range for a fake `File.read_cached`, and returns None if the read fails or is short."""
    try:
        content = file.read_at(offset, length)
    except DwError:
        return None
    return content if len(content) == length else None
