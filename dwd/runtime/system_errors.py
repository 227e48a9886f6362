"""Classifies operating system errors for files, sockets, threads and SQLite.

    FULL       ENOSPC, EDQUOT, EFBIG                    NoSpace: the device or quota is full
    SHORT      EMFILE, ENFILE, ENOMEM, ENOBUFS, EAGAIN  Busy: this process or machine is briefly out of a resource
    READ_ONLY  EROFS                                    StorageFailed with errno EROFS
    MEDIUM     all others                               StorageFailed: the storage medium has failed

A shortage is not a disk fault. The operation had no effect, so the caller may retry. A failed sync is the exception.
It leaves the device's contents unknown, so it becomes `StorageFailed` whatever the errno.

Hazard: SQLite says only that it could not open a file, not why. `find_descriptor_shortage` then checks whether
descriptors are scarce.
"""

import errno
import resource
from enum import Enum
from pathlib import Path

from dwd.base.errors import Busy, DwError, NoSpace, StorageFailed

SCARCE_DESCRIPTORS = 64
"""If fewer than this many file descriptors are free, a failure to open a file is attributed to a lack of descriptors.

The threshold is above zero because other threads may close descriptors between the failure and the count.
"""
SHORT = "storage.short"
"""The error code for a temporary lack of file descriptors or memory."""


class Meaning(Enum):
    """The category of an errno. The module's docstring lists the members of each category."""

    FULL = "full"
    SHORT = "short"
    READ_ONLY = "read-only"
    MEDIUM = "medium"


_MEANINGS = {
    errno.ENOSPC: Meaning.FULL,
    errno.EDQUOT: Meaning.FULL,
    errno.EFBIG: Meaning.FULL,
    errno.EMFILE: Meaning.SHORT,
    errno.ENFILE: Meaning.SHORT,
    errno.ENOMEM: Meaning.SHORT,
    errno.ENOBUFS: Meaning.SHORT,
    errno.EAGAIN: Meaning.SHORT,
    errno.EROFS: Meaning.READ_ONLY,
}
_LACKING = {
    errno.EMFILE: ("this process is out of file descriptors", "raise LimitNOFILE (systemd) or ulimit -n"),
    errno.ENFILE: ("this machine is out of file handles", "raise fs.file-max"),
}
_NO_MEMORY = ("this machine is out of memory", "check the memory usage, or lower [limits]")


def classify_errno(number: int | None) -> Meaning:
    """Classifies an errno. Unknown ones count as failures of the storage medium."""
    return _MEANINGS.get(number or 0, Meaning.MEDIUM)


def translate_os_error(error: OSError, doing: str) -> DwError:
    """Converts an OSError to NoSpace, Busy or StorageFailed."""
    number = error.errno or 0
    name = errno.errorcode.get(number, "unknown")
    match classify_errno(number):
        case Meaning.FULL:
            return NoSpace("storage.no_space", f"no space left while {doing}", errno=name)
        case Meaning.SHORT:
            return build_shortage_error(number, doing)
        case Meaning.READ_ONLY | Meaning.MEDIUM:
            return StorageFailed("storage.failed", f"{name} while {doing}", errno=name)


def translate_sync_error(error: OSError, doing: str) -> DwError:
    """Translates the error of a failed sync. It is never Busy or NoSpace, because callers retry after those."""
    name = errno.errorcode.get(error.errno or 0, "unknown")
    return StorageFailed("storage.failed", translate_os_error(error, doing).message, errno=name)


def build_shortage_error(number: int, doing: str) -> Busy:
    """Returns the error for a lack of descriptors or memory. The operation had no effect."""
    lacking, hint = _LACKING.get(number, _NO_MEMORY)
    name = errno.errorcode.get(number, "unknown")
    return Busy(SHORT, f"{lacking} ({name} while {doing})", hint=hint, errno=name)


def count_open_descriptors() -> int:
    """Counts this process's open descriptors. Raises OSError if none is left for reading /proc."""
    return sum(1 for _ in Path("/proc/self/fd").iterdir()) - 1


def find_descriptor_shortage() -> int | None:
    """Returns EMFILE or ENFILE if descriptors are nearly exhausted, or None if there are enough."""
    try:
        used = count_open_descriptors()
    except OSError as error:
        return error.errno if classify_errno(error.errno) is Meaning.SHORT else None
    return errno.EMFILE if used + SCARCE_DESCRIPTORS > resource.getrlimit(resource.RLIMIT_NOFILE)[0] else None
