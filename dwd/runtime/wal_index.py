"""Keeps SQLite's WAL index, the `-shm` file, usable on btrfs, and detects FUSE mounts that cannot hold one.

SQLite writes the index through a shared mapping. On btrfs every such write needs free space, and the process gets
SIGBUS without it. So the index is marked NOCOW, and is overwritten in place. All other files keep their checksums.

A snapshot makes the next write to each page need space again. So while free space shrinks, a thread writes to all
pages in advance, with a call that fails instead of raising a signal. For a snapshot of an already full file
system, the process holds a reserve, and releases a piece on each SIGBUS. The reserve is a file without a name, which
btrfs drops from snapshots. Once it is used up, the process exits with an explanation.

Hazard: closing any descriptor of a file drops all POSIX locks that this process holds on it. An index that this process
has mapped is therefore never opened here.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import struct
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

from dwd.base.errors import StorageFailed
from dwd.base.units import KIB, MIB
from dwd.runtime import portable
from dwd.runtime.bus_errors import handle_bus_errors

RESERVE_BYTES = 8 * MIB
PIECE_BYTES = 128 * KIB
"""Each piece of the reserve is allocated separately, because btrfs frees only whole extents."""
RELEASE_SECONDS = 0.05
"""The pause after releasing a piece. A snapshot that is still being created pins it."""
WATCH_SECONDS = 1.0
SHRUNK_SHARE = 0.95
"""The pages are written once free space falls below this share of what it was. An idle disk is left alone."""

_BTRFS, _FUSE = 0x9123683E, 0x65735546
_FS_IOC_SETFLAGS, _FS_NOCOW_FL = 0x40086602, 0x00800000
_MADV_POPULATE_WRITE = 23
_LOCK_WHOLE_FILE = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
_libc = ctypes.CDLL(None)
_reserves: dict[Path, _Reserve] = {}
"""The reserve for each watched mount point."""


class _Reserve:
    """Disk space for this process's indexes below one mount point."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._lock = threading.RLock()
        self._descriptor: int | None = None
        self._mapping = ""
        """The entry in /proc of one index's mapping. While it exists, the mappings need not be listed again."""

    def refill(self, free_bytes: int) -> None:
        """Fills the reserve if there is room. Drops it if no index is mapped, so that the disk can be unmounted."""
        with self._lock:
            if not os.path.realpath(self._mapping).endswith("-shm"):
                self._follow_mappings()
            if self._descriptor is not None and free_bytes > 2 * RESERVE_BYTES:
                for offset in range(os.fstat(self._descriptor).st_size, RESERVE_BYTES, PIECE_BYTES):
                    portable.preallocate(self._descriptor, offset, PIECE_BYTES)

    def release_piece(self) -> bool:
        """Returns whether any space was released."""
        with self._lock, suppress(OSError):
            if self._descriptor is not None and (size := os.fstat(self._descriptor).st_size):
                os.ftruncate(self._descriptor, max(0, size - PIECE_BYTES))
                return True
        return False

    def _follow_mappings(self) -> None:
        for path, start, end in _list_mapped_indexes():
            if _find_mount_point(path) == self._root:
                if self._descriptor is None:
                    with tempfile.TemporaryFile(dir=path.parent) as file:
                        self._descriptor = os.dup(file.fileno())
                self._mapping = f"/proc/self/map_files/{start:x}-{end:x}"
                return
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)


def create_wal_index(database: Path) -> None:
    """On btrfs, creates a missing index as NOCOW. Call it before a connection's first statement."""
    if _read_file_system_type(database.parent) != _BTRFS:
        return
    with suppress(OSError):  # SQLite reports what keeps it from using the index
        _watch_file_system(database)
        if not os.path.lexists(index := f"{database}-shm"):
            with (
                tempfile.NamedTemporaryFile(dir=database.parent, suffix="-shm", delete=False) as draft,
                ExitStack() as cleanup,
            ):
                cleanup.callback(os.unlink, draft.name)
                fcntl.ioctl(draft, _FS_IOC_SETFLAGS, struct.pack("l", _FS_NOCOW_FL))
                draft.close()  # before another thread can lock it
                os.link(draft.name, index)


def convert_wal_index(database: Path) -> None:
    """On btrfs, empties an index that no process uses, and marks it NOCOW. SQLite rebuilds it from the WAL."""
    if _read_file_system_type(database.parent) != _BTRFS:
        return
    with suppress(OSError):
        index = Path(f"{database}-shm").resolve()
        if all(path != index for path, _, _ in _list_mapped_indexes()):
            with index.open("r+b") as file:
                fcntl.fcntl(file, fcntl.F_OFD_SETLK, _LOCK_WHOLE_FILE)
                file.truncate(0)  # btrfs marks only empty files
                fcntl.ioctl(file, _FS_IOC_SETFLAGS, struct.pack("l", _FS_NOCOW_FL))


def require_shared_mappings(directory: Path) -> None:
    """Raises StorageFailed if the directory is on a FUSE file system that cannot map files."""
    if _read_file_system_type(directory) != _FUSE:
        return
    try:
        with tempfile.TemporaryFile(dir=directory) as probe:
            probe.truncate(mmap.PAGESIZE)
            mmap.mmap(probe.fileno(), mmap.PAGESIZE).close()
    except OSError as error:
        if error.errno == errno.ENODEV:
            raise StorageFailed(
                "storage.no_mmap",
                f"the file system of {directory} does not support shared mmap, which SQLite needs",
                hint="use the underlying disks, or mount without direct_io (mergerfs: cache.files=auto-full)",
            ) from error


def _read_file_system_type(directory: Path) -> int:
    """Returns `f_type` of statfs(2), or 0 if the call fails."""
    fields = (ctypes.c_ulong * 32)()
    _libc.statfs(os.fsencode(directory), fields)
    return int(fields[0])


def _list_mapped_indexes() -> Iterator[tuple[Path, int, int]]:
    """Yields the path, start address and end address of each mapping of an index in this process."""
    with Path("/proc/self/maps").open(errors="surrogateescape") as mappings:
        for line in mappings:
            if line.endswith("-shm\n"):
                addresses, *_, path = line.removesuffix("\n").split(maxsplit=5)
                start, end = addresses.split("-")
                yield Path(path), int(start, 16), int(end, 16)


def _find_mount_point(path: Path) -> Path:
    return next(parent for parent in path.parents if parent.is_mount())


def _make_room(address: int) -> bool:
    """Releases space after a SIGBUS, or exits if none is left. Returns False if no index on btrfs caused it."""
    index = next((path for path, start, end in _list_mapped_indexes() if start <= address < end), None)
    if index is None or (reserve := _reserves.get(_find_mount_point(index))) is None:
        return False
    if not reserve.release_piece():
        message = f"cannot write {index}: the disk is full or failing; free space or delete snapshots, then start dwd\n"
        with suppress(OSError):
            os.write(2, os.fsencode(message))
        os._exit(1)  # SQLite cannot be unwound from here, and recovers from its WAL
    time.sleep(RELEASE_SECONDS)
    return True


def _watch_file_system(database: Path) -> None:
    root = _find_mount_point(database.resolve())
    if not _reserves:
        handle_bus_errors(_make_room)
    if _reserves.setdefault(root, reserve := _Reserve(root)) is reserve:
        threading.Thread(target=_unshare_while_filling, args=(root,), name="dwd-wal-index", daemon=True).start()


def _unshare_while_filling(root: Path) -> None:
    most_free = 0
    while True:
        with suppress(OSError):
            usage = os.statvfs(root)
            free = usage.f_bavail * usage.f_frsize
            if free < most_free * SHRUNK_SHARE:
                for path, start, end in _list_mapped_indexes():
                    if path.is_relative_to(root):  # no byte changes, so a mapping that was replaced takes no harm
                        _libc.madvise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), _MADV_POPULATE_WRITE)
                most_free = free
            most_free = max(most_free, free)
            _reserves[root].refill(free)
        time.sleep(WATCH_SECONDS)
