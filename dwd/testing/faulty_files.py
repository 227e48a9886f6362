"""Wraps a `Files` implementation to inject failures on demand."""

import errno
from collections.abc import Callable, Sequence
from pathlib import Path

from dwd.base.errors import NoSpace, StorageFailed
from dwd.runtime.files import Buffer, File, Files
from dwd.runtime.os_files import write_durably
from dwd.runtime.system_errors import build_shortage_error
from dwd.testing.errors import build_eio_error, build_erofs_error
from dwd.testing.files import read_whole_range


class FaultyFiles:
    """Wraps another file system and fails as told. Set the attributes at any time, from any thread."""

    def __init__(self, inner: Files) -> None:
        self.inner = inner
        self.space_bytes: int | None = None
        """Bytes that may still be written or allocated before NoSpace; None: no limit."""
        self.steps: int | None = None
        """The number of mutations that may still succeed before a simulated machine crash, or None for no crash.

        The next mutation fails, and writes half of its data if it is a write. All later mutations and reads fail too.
        """
        self.dead = False
        self.sync_fails = False
        self.failing_writes = 0
        """The number of upcoming writes that fail after writing half of their data."""
        self.read_fails = False
        self.failing_ranges: dict[Path, tuple[int, int]] = {}
        """The start and end offsets of unreadable data, by path."""
        self.read_only = False
        """Simulates a file system that was remounted read-only."""
        self.lacks_descriptors = False
        """Simulates running out of file descriptors. Files that are already open keep working."""
        self.before_sync: Callable[[], None] | None = None
        """Called before every file sync. Sleep in it to simulate a slow device."""
        self.read_flips: dict[Path, dict[int, int]] = {}
        """XOR masks applied to the data read, by path and offset."""

    def open(self, path: Path, *, create: bool = False, writable: bool = True) -> File:
        self.check()
        self._require_descriptor(path)
        if writable and self.read_only:
            raise build_erofs_error(f"opening {path}")
        if create and not self.inner.exists(path):
            self.step()
        return _FaultyFile(self, self.inner.open(path, create=create, writable=writable), path)

    def read(self, path: Path) -> bytes:
        file = self.open(path, writable=False)
        try:
            return file.read_at(0, file.size())
        finally:
            file.close()

    def write_durably(self, path: Path, content: Buffer) -> None:
        write_durably(self, path, content)

    def list(self, path: Path) -> list[str]:
        self.check()
        self._require_descriptor(path)
        return self.inner.list(path)

    def exists(self, path: Path) -> bool:
        return self.inner.exists(path)

    def make_directory(self, path: Path) -> None:
        self.check()
        self.inner.make_directory(path)

    def remove(self, path: Path) -> None:
        self.step()
        self.inner.remove(path)

    def rename(self, source: Path, target: Path) -> None:
        self.step()
        self.inner.rename(source, target)

    def sync_directory(self, path: Path) -> None:
        self._require_descriptor(path)
        self.step()
        self.inner.sync_directory(path)

    def free_bytes(self, path: Path) -> tuple[int, int]:
        available, total = self.inner.free_bytes(path)
        return (available if self.space_bytes is None else min(available, self.space_bytes)), total

    def is_read_only(self, path: Path) -> bool:
        return self.read_only or self.inner.is_read_only(path)

    def _require_descriptor(self, path: Path) -> None:
        if self.lacks_descriptors:
            raise build_shortage_error(errno.EMFILE, f"opening {path}")

    def check(self) -> None:
        """Raises StorageFailed if the simulated machine has crashed."""
        if self.dead:
            raise build_eio_error("the machine stopped")

    def step(self) -> None:
        """Counts one mutation. Raises StorageFailed once `steps` is used up."""
        self.check()
        if self.read_only:
            raise build_erofs_error("writing")
        if self.steps is not None:
            if self.steps == 0:
                self.dead = True
                raise build_eio_error("the machine stopped")
            self.steps -= 1

    def take_space(self, growth: int) -> int:
        """Consumes up to `growth` bytes of free space, and returns how many fit."""
        if self.space_bytes is None:
            return growth
        taken = min(growth, self.space_bytes)
        self.space_bytes -= taken
        return taken


class _FaultyFile:
    def __init__(self, files: FaultyFiles, inner: File, path: Path) -> None:
        self._files = files
        self._inner = inner
        self._path = path

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> int:
        """Writes the buffers. An injected crash, write error or full disk may leave a partial write."""
        content = b"".join(buffers)
        try:
            self._files.step()
        except StorageFailed:
            if self._files.steps == 0 and content:
                # The machine stopped inside this write.
                _ = self._inner.write_at(offset, [content[: len(content) // 2]])
                self._files.steps = -1
            raise
        if self._files.failing_writes > 0:
            self._files.failing_writes -= 1
            _ = self._inner.write_at(offset, [content[: len(content) // 2]])
            raise build_eio_error(f"writing {self._path}")
        growth = max(0, offset + len(content) - self._inner.size())
        fits = len(content) - growth + self._files.take_space(growth)
        written = self._inner.write_at(offset, [content[:fits]])
        if fits < len(content):
            raise NoSpace("storage.no_space", f"no space left while writing {self._path}", errno="ENOSPC")
        return written

    def read_at(self, offset: int, length: int) -> bytes:
        self._files.check()
        begin, end = self._files.failing_ranges.get(self._path, (0, 0))
        if self._files.read_fails or (offset < end and begin < offset + length):
            raise build_eio_error(f"reading {self._path}")
        content = bytearray(self._inner.read_at(offset, length))
        for position, mask in self._files.read_flips.get(self._path, {}).items():
            if offset <= position < offset + len(content):
                content[position - offset] ^= mask
        return bytes(content)

    def read_cached(self, offset: int, length: int) -> Buffer | None:
        return read_whole_range(self, offset, length)

    def sync(self) -> None:
        if self._files.before_sync is not None:
            self._files.before_sync()
        self._files.step()
        if self._files.sync_fails:
            raise build_eio_error(f"syncing {self._path}")
        self._inner.sync()

    def allocate(self, length: int) -> None:
        self._files.step()
        growth = max(0, length - self._inner.size())
        if self._files.take_space(growth) < growth:
            raise NoSpace("storage.no_space", f"no space left while allocating {self._path}", errno="ENOSPC")
        self._inner.allocate(length)

    def truncate(self, length: int) -> None:
        self._files.step()
        if self._files.space_bytes is not None:
            self._files.space_bytes += max(0, self._inner.size() - length)
        self._inner.truncate(length)

    def size(self) -> int:
        self._files.check()
        return self._inner.size()

    def find_data_end(self) -> int:
        self._files.check()
        return self._inner.find_data_end()

    def drop_cache(self, offset: int, length: int) -> None:
        self._inner.drop_cache(offset, length)

    def bypass_cache(self) -> None:
        self._inner.bypass_cache()

    def close(self) -> None:
        self._inner.close()
