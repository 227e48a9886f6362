"""Implements `Files` with system calls: pwritev, fdatasync, posix_fallocate, rename and directory fsync.

Hazard: after a failed fsync Linux may mark the lost pages clean, so a second fsync reports success over lost bytes.
After `sync` raises, the caller must not trust the file (Rebello et al. 2020, "Can Applications Recover from fsync
Failures?").
"""

import contextlib
import errno
import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from dwd.base.errors import NoSpace, StorageFailed
from dwd.base.units import KIB, MIB
from dwd.runtime import libc, portable
from dwd.runtime.buffers import allocate_write_once
from dwd.runtime.descriptors import RESERVED
from dwd.runtime.files import Buffer, File, Files
from dwd.runtime.system_errors import translate_os_error, translate_sync_error

BUFFERS_PER_CALL_MAX = 1024
"""IOV_MAX on Linux."""
HOLES_MAX = 64
"""A file with more holes counts as written to its end."""
DIRECT_BYTES_MIN = 512 * KIB
UNCHECKED_BYTES_MAX = 2 * MIB + 128 * KIB
"""The largest cached read that is tried without first asking whether its pages are cached.

A read that misses starts the kernel's read-ahead. For a larger range that reads only a part, and a busy hard disk must
then seek again for the rest.
"""


@contextlib.contextmanager
def _translate_errors(doing: str, path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise translate_os_error(error, f"{doing} {path}") from error


class OsFile:
    """An open file of the operating system."""

    def __init__(self, descriptor: int, path: Path) -> None:
        self._descriptor = descriptor
        self._path = path
        self._reads_nowait, self._writes_direct = True, False

    def write_at(self, offset: int, buffers: Sequence[Buffer]) -> int:
        total = sum(map(len, buffers))
        written = 0
        try:
            if self._writes_direct and total >= DIRECT_BYTES_MIN:
                written = portable.write_direct(self._descriptor, buffers, offset)
                self._writes_direct = written > 0
            elif len(buffers) <= BUFFERS_PER_CALL_MAX:
                written = portable.write_gathered(self._descriptor, buffers, offset)
            if written != total:
                _write_rest(self._descriptor, offset, buffers, written)
        except OSError as error:
            raise translate_os_error(error, f"writing {self._path}") from error
        return total

    def read_at(self, offset: int, length: int) -> bytes:
        with _translate_errors("reading", self._path):
            content = os.pread(self._descriptor, length, offset)
            if len(content) == length or not content:
                return content
            pieces = [content]
            read_bytes = len(content)
            while read_bytes < length and (
                piece := os.pread(self._descriptor, length - read_bytes, offset + read_bytes)
            ):
                pieces.append(piece)
                read_bytes += len(piece)
            return b"".join(pieces)

    def read_direct(self, offset: int, length: int) -> Buffer:
        with _translate_errors("reading", self._path):
            content = portable.read_direct(self._descriptor, offset, length) if length >= DIRECT_BYTES_MIN else None
        return self.read_at(offset, length) if content is None else content

    def read_direct_after(self, offset: int, length: int, first_page: bytes) -> Buffer:
        """Reads with O_DIRECT if possible, whatever the length. `first_page` is empty, or the page of `offset`."""
        with _translate_errors("reading", self._path):
            content = portable.read_direct(self._descriptor, offset, length, first_page)
        return self.read_at(offset, length) if content is None else content

    def read_cached(self, offset: int, length: int) -> Buffer | None:
        if not self._reads_nowait:
            return None
        try:
            if length > UNCHECKED_BYTES_MAX and not portable.is_cached(self._descriptor, offset, length):
                return None
            target, content = allocate_write_once(length)
            return content if portable.read_nowait(self._descriptor, target, offset) == length else None
        except OSError as error:  # the caller's ordinary read reports a real failure
            self._reads_nowait = error.errno not in libc.UNSUPPORTED
            return None

    def sync(self) -> None:
        """Calls fdatasync. Raises StorageFailed if that fails, or if the file was removed while open."""
        try:
            os.fdatasync(self._descriptor)
            linked = os.fstat(self._descriptor).st_nlink
        except OSError as error:
            raise translate_sync_error(error, f"syncing {self._path}") from error
        if not linked:
            raise StorageFailed("storage.failed", f"ENOENT: {self._path} was removed while in use", errno="ENOENT")

    def allocate(self, length: int) -> None:
        with _translate_errors("allocating", self._path):
            present = os.fstat(self._descriptor).st_size
            if length > present:
                portable.preallocate(self._descriptor, present, length - present)

    def truncate(self, length: int) -> None:
        with _translate_errors("truncating", self._path):
            os.ftruncate(self._descriptor, length)

    def size(self) -> int:
        with _translate_errors("measuring", self._path):
            return os.fstat(self._descriptor).st_size

    def find_data_end(self) -> int:
        """Asks the file system where the last hole begins. Space that was allocated and never written is a hole."""
        end = 0
        try:
            for _ in range(HOLES_MAX):
                end = os.lseek(self._descriptor, os.lseek(self._descriptor, end, os.SEEK_DATA), os.SEEK_HOLE)
        except OSError as error:
            if error.errno == errno.ENXIO:  # no data follows
                return end
        return self.size()

    def drop_cache(self, offset: int, length: int) -> None:
        portable.drop_cache(self._descriptor, offset, length)

    def bypass_cache(self) -> None:
        """Makes later large writes try O_DIRECT."""
        self._writes_direct = True

    def close(self) -> None:
        """Closes the file. A second call does nothing, because the descriptor may have been reused."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            with _translate_errors("closing", self._path):
                os.close(descriptor)
            RESERVED.refill()


def read_uncached(file: File, offset: int, length: int) -> Buffer:
    """Like `File.read_at`, for bytes that nobody needs again soon. Large reads of an `OsFile` skip the page cache."""
    return file.read_direct(offset, length) if isinstance(file, OsFile) else file.read_at(offset, length)


class OsFiles:
    """The operating system's file system."""

    def open(self, path: Path, *, create: bool = False, writable: bool = True) -> File:
        flags = (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC | (os.O_CREAT if create else 0)
        with _translate_errors("opening", path):
            if not writable:
                return OsFile(os.open(path, flags), path)
            return OsFile(RESERVED.call_with_reserve(lambda: os.open(path, flags, 0o640)), path)

    def read(self, path: Path) -> bytes:
        with _translate_errors("reading", path):
            return path.read_bytes()

    def write_durably(self, path: Path, content: Buffer) -> None:
        write_durably(self, path, content)

    def list(self, path: Path) -> list[str]:
        with _translate_errors("listing", path):
            return sorted(os.listdir(path))  # noqa: PTH208 - a device has thousands of volumes, and paths are slow

    def exists(self, path: Path) -> bool:
        with _translate_errors("looking for", path):
            return portable.exists(path)

    def make_directory(self, path: Path) -> None:
        missing = [part for part in (path, *path.parents) if not portable.exists(part)]
        with _translate_errors("creating directory", path):
            for part in reversed(missing):
                part.mkdir(exist_ok=True)
                self.sync_directory(part.parent)

    def remove(self, path: Path) -> None:
        with _translate_errors("removing", path):
            path.unlink()

    def rename(self, source: Path, target: Path) -> None:
        with _translate_errors("renaming", source):
            source.rename(target)

    def sync_directory(self, path: Path) -> None:
        flags = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
        with _translate_errors("opening directory", path):
            descriptor = RESERVED.call_with_reserve(lambda: os.open(path, flags))
        try:
            os.fsync(descriptor)
        except OSError as error:
            raise translate_sync_error(error, f"syncing directory {path}") from error
        finally:
            os.close(descriptor)
            RESERVED.refill()

    def free_bytes(self, path: Path) -> tuple[int, int]:
        with _translate_errors("measuring", path):
            stats = os.statvfs(path)
        return stats.f_bavail * stats.f_frsize, stats.f_blocks * stats.f_frsize

    def is_read_only(self, path: Path) -> bool:
        with _translate_errors("measuring", path):
            return bool(os.statvfs(path).f_flag & os.ST_RDONLY)


def write_durably(files: Files, path: Path, content: Buffer) -> None:
    """Replaces a file atomically and durably, using only the basic methods of any `Files` implementation."""
    temporary = path.with_name(f".{path.name}.new")
    file = files.open(temporary, create=True)
    try:
        file.truncate(0)
        file.write_at(0, [content])
        sync_temporary_file(file)
    finally:
        file.close()
    files.rename(temporary, path)
    files.sync_directory(path.parent)


def sync_temporary_file(file: File) -> None:
    """Syncs a file that the caller discards if this fails. Unlike `File.sync`, it reports a full disk as NoSpace."""
    try:
        file.sync()
    except StorageFailed as error:
        if (name := error.fields.get("errno")) in {"ENOSPC", "EDQUOT"}:
            raise NoSpace("storage.no_space", error.message, errno=str(name)) from error
        raise


def _write_rest(descriptor: int, offset: int, buffers: Sequence[Buffer], written: int) -> None:
    """Writes the rest of `buffers` after the first `written` bytes, at most IOV_MAX buffers per call."""
    position, skip = offset + written, written
    rest: list[Buffer] = []
    for buffer in buffers:
        if skip >= len(buffer):
            skip -= len(buffer)
            continue
        rest.append(memoryview(buffer)[skip:] if skip else buffer)
        skip = 0
    while rest:
        count = portable.write_gathered(descriptor, rest[:BUFFERS_PER_CALL_MAX], position)
        position += count
        while rest and count >= len(rest[0]):
            count -= len(rest.pop(0))
        if rest and count:
            rest[0] = memoryview(rest[0])[count:]
