"""Wraps system calls that a Python build, kernel or file system may lack, and provides a fallback for each.

Python's support is probed once, at import. Missing support in the kernel or file system is detected when a call fails.
Every function raises OSError for a real failure. docs/plan.md#platforms lists the fallbacks.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import stat
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from dwd.base.buffer_address import address_of
from dwd.base.units import MIB
from dwd.runtime import libc
from dwd.runtime.buffers import allocate_write_once, iter_page_aligned
from dwd.runtime.files import Buffer

PIECE_BYTES = MIB
"""The chunk size in which the fallbacks copy or write data."""
DIRECT_PIECE_BYTES = 4 * MIB
SHARED_MEMORY = "/dev/shm"  # noqa: S108 - the file has no name there

_RWF_NOWAIT, _MFD_CLOEXEC, _RENAME_NOREPLACE, _AT_FDCWD, _FICLONE = 8, 1, 1, -100, 0x40049409
_ABSENT = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
_IoVector = ctypes.c_size_t * 2
_SYS_CACHESTAT = 451
_CacheRange, _CacheCounts = ctypes.c_uint64 * 2, ctypes.c_uint64 * 5


def _get_os_function(name: str) -> Callable[..., int]:
    """Returns the `os` function of this name, or a stub that fails with ENOSYS."""

    def raise_unsupported(*_arguments: object) -> int:
        raise OSError(errno.ENOSYS, f"this Python has no os.{name}")

    return getattr(os, name, raise_unsupported)


_preadv, _pwritev, _sendfile, _memfd_create = map(_get_os_function, ("preadv", "pwritev", "sendfile", "memfd_create"))
_fallocate, _fadvise = map(_get_os_function, ("posix_fallocate", "posix_fadvise"))
_affinity = getattr(os, "sched_getaffinity", None)
_DONT_NEED = getattr(os, "POSIX_FADV_DONTNEED", 0)
_DIRECT = getattr(os, "O_DIRECT", 0)
_PYTHON_HAS_NOWAIT = hasattr(os, "preadv") and hasattr(os, "RWF_NOWAIT")


def read_nowait(descriptor: int, into: bytearray | memoryview, offset: int) -> int:
    """Reads from the page cache only, and returns the number of bytes read.

    Fails with EAGAIN if nothing is cached, or with an errno in `libc.UNSUPPORTED` if the call is unavailable. Source:
    preadv2(2).
    """
    if _PYTHON_HAS_NOWAIT:
        with suppress(NotImplementedError):  # this Python was built with the flag, but without preadv2
            return _preadv(descriptor, (into,), offset, _RWF_NOWAIT)
    vector = _IoVector(ctypes.addressof(ctypes.c_char.from_buffer(into)) if into else 0, len(into))
    return libc.call("preadv2", descriptor, vector, 1, offset, _RWF_NOWAIT)


def is_cached(descriptor: int, offset: int, length: int) -> bool:
    """Returns whether the page cache has the whole range, without starting any I/O. Source: cachestat(2).

    Returns False if the kernel cannot tell, as before Linux 6.5.
    """
    if sys.platform != "linux":
        return False  # the number means another call there
    counts = _CacheCounts()
    try:
        libc.call("syscall", _SYS_CACHESTAT, descriptor, _CacheRange(offset, length), counts, 0)
    except OSError as error:
        if error.errno not in libc.UNSUPPORTED:
            raise
        return False
    cached_pages: int = counts[0]
    return cached_pages * mmap.PAGESIZE >= offset % mmap.PAGESIZE + length


def read_direct(descriptor: int, offset: int, length: int, first_page: bytes = b"") -> memoryview | None:
    """Reads a possibly unaligned range with O_DIRECT. Returns None if O_DIRECT is unavailable or the read is short.

    The file is opened a second time. Setting O_DIRECT on the shared descriptor would break the unaligned reads of other
    threads. `first_page` is the content of the page in which the range starts, if the caller has it already.
    """
    skipped = offset % mmap.PAGESIZE
    size = skipped + length + -(offset + length) % mmap.PAGESIZE
    target, content = allocate_write_once(size + mmap.PAGESIZE)
    start = -address_of(target) % mmap.PAGESIZE
    try:
        direct = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY | os.O_CLOEXEC | _DIRECT)
    except OSError:  # also for lack of descriptors, which an ordinary read does not need
        return None
    try:
        known = len(first_page)
        target[start : start + known] = first_page
        count = known + _preadv(direct, (target[start + known : start + size],), offset - skipped + known)
    except OSError as error:
        _raise_unless_unsupported(error)
        return None
    finally:
        os.close(direct)
    return content[start + skipped :][:length] if count >= skipped + length else None


def write_gathered(descriptor: int, buffers: Sequence[Buffer], offset: int) -> int:
    """Writes the buffers with one system call, and returns the number of bytes written. The write may be short."""
    try:
        return _pwritev(descriptor, buffers, offset)
    except OSError as error:
        _raise_unless_unsupported(error)
    return os.pwrite(descriptor, b"".join(buffers), offset)


def write_direct(descriptor: int, buffers: Sequence[Buffer], offset: int) -> int:
    """Writes with O_DIRECT and returns the number of bytes written, which may be short.

    Returns 0 if the file system lacks O_DIRECT, or if the offset or size is not sector-aligned. Source: open(2).
    """
    written, flags = 0, fcntl.fcntl(descriptor, fcntl.F_GETFL)
    try:
        _ = fcntl.fcntl(descriptor, fcntl.F_SETFL, flags | _DIRECT)
        for piece in iter_page_aligned(buffers, DIRECT_PIECE_BYTES):
            written += (count := os.pwrite(descriptor, piece, offset + written))
            if count < len(piece):
                break
    except OSError as error:
        _raise_unless_unsupported(error)
    finally:
        _ = fcntl.fcntl(descriptor, fcntl.F_SETFL, flags)
    return written


def preallocate(descriptor: int, offset: int, length: int) -> None:
    """Preallocates `length` zeroed bytes at the end of a file. `offset` is the file's current size."""
    try:
        _fallocate(descriptor, offset, length)
    except OSError as error:
        _raise_unless_unsupported(error)
        end, zeros = offset + length, bytes(min(length, PIECE_BYTES))
        while offset < end:
            offset += os.pwrite(descriptor, zeros[: end - offset], offset)


def drop_cache(descriptor: int, offset: int, length: int) -> bool:
    """Asks the kernel to evict cached pages, and returns whether the call succeeded. Length 0 means to the end."""
    try:
        _fadvise(descriptor, offset, length, _DONT_NEED)
    except OSError:
        return False
    return True


def reflink(source: int, target: int) -> bool:
    """Makes `target` share the blocks of `source`, and returns whether the file system could."""
    try:
        fcntl.ioctl(target, _FICLONE, source)
    except OSError:
        return False
    return True


def copy(source: int, target: int, size: int) -> None:
    """Copies at most `size` bytes, starting at each file's current position."""
    try:
        while size and (sent := _sendfile(target, source, None, size)):
            size -= sent
    except OSError as error:
        _raise_unless_unsupported(error)
        while size and (piece := os.read(source, min(size, PIECE_BYTES))):
            size -= len(piece)
            while piece:
                piece = piece[os.write(target, piece) :]


def link_or_rename(draft: Path, target: Path) -> None:
    """Atomically gives the file `draft` the name `target`. Raises FileExistsError if `target` exists.

    It uses a hard link where possible, so the old name may remain.
    """
    try:
        os.link(draft, target)
    except OSError as error:
        _raise_unless_unsupported(error)
        libc.call("renameat2", _AT_FDCWD, bytes(draft), _AT_FDCWD, bytes(target), _RENAME_NOREPLACE)


def sync_file_system(descriptor: int) -> None:
    """Makes everything durable on the file system of an open file."""
    try:
        libc.call("syncfs", descriptor)
    except OSError as error:
        _raise_unless_unsupported(error)
        os.sync()


def create_memory_file(name: str) -> int:
    """Returns the descriptor of an empty, anonymous in-memory file. Children do not inherit it."""
    for create in (partial(_memfd_create, name), partial(libc.call, "memfd_create", name.encode(), _MFD_CLOEXEC)):
        try:
            return create()
        except OSError as error:
            _raise_unless_unsupported(error)
    with tempfile.TemporaryFile(dir=SHARED_MEMORY) as file:
        return os.dup(file.fileno())


def usable_cores() -> int:
    """Returns the number of cores that this process may run on, or of all cores where the system does not say."""
    if _affinity is not None:
        with suppress(OSError):
            return len(_affinity(0))
    return os.cpu_count() or 1


def exists(path: Path) -> bool:
    """Returns whether the path exists. Raises OSError on I/O and permission errors.

    `Path.exists` hides those errors in Python 3.14 and later.
    """
    return _read_mode(path) is not None


def is_file(path: Path) -> bool:
    """Like `Path.is_file`, but raises OSError on I/O and permission errors."""
    return stat.S_ISREG(_read_mode(path) or 0)


def is_dir(path: Path) -> bool:
    """Like `Path.is_dir`, but raises OSError on I/O and permission errors."""
    return stat.S_ISDIR(_read_mode(path) or 0)


def _read_mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except ValueError:  # no file has a null character in its name
        return None
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
        return None


def _raise_unless_unsupported(error: OSError) -> None:
    if error.errno not in libc.UNSUPPORTED:
        raise error
