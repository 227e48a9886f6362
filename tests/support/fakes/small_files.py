"""A file system of the operating system that has only so much room: what a small device is, without one."""

from collections.abc import Sequence
from pathlib import Path

from dwd.base.errors import NoSpace
from dwd.runtime.files import Buffer, File
from dwd.runtime.os_files import OsFile, OsFiles

PAGE_BYTES = 4096


class SmallFiles(OsFiles):
    """`capacity_bytes` for everything below `root`; allocating takes no real room, only what is written does."""

    def __init__(self, root: Path, capacity_bytes: int) -> None:
        self.root, self.capacity_bytes = root, capacity_bytes

    def open(self, path: Path, *, create: bool = False, writable: bool = True) -> File:
        inner = super().open(path, create=create, writable=writable)
        assert isinstance(inner, OsFile)
        return _SmallFile(self, inner)

    def used_bytes(self) -> int:
        sizes = (path.stat().st_size for path in self.root.rglob("*") if path.is_file())
        return sum(-(-size // PAGE_BYTES) * PAGE_BYTES for size in sizes)

    def free_bytes(self, path: Path) -> tuple[int, int]:
        del path
        return max(0, self.capacity_bytes - self.used_bytes()), self.capacity_bytes

    def require(self, growth: int) -> None:
        if growth > 0 and self.used_bytes() + growth > self.capacity_bytes:
            raise NoSpace("storage.no_space", "no space left", errno="ENOSPC")


class _SmallFile:
    def __init__(self, files: SmallFiles, inner: OsFile) -> None:
        self._files, self._inner = files, inner
        self.read_at, self.sync, self.size = inner.read_at, inner.sync, inner.size
        self.drop_cache, self.close, self.truncate = inner.drop_cache, inner.close, inner.truncate
        self.bypass_cache, self.find_data_end = inner.bypass_cache, inner.find_data_end

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> int:
        self._files.require(offset + sum(map(len, buffers)) - self._inner.size())
        return self._inner.write_at(offset, buffers)

    def allocate(self, length: int) -> None:
        growth = length - self._inner.size()
        self._files.require(growth)
        if growth > 0:
            self._inner.truncate(length)
