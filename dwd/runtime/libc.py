"""Calls the functions of the C library that Python, or this build of it, does not offer.

A build offers only what the C library on its build machine had, so the library here often has more.
"""

from __future__ import annotations

import ctypes
import errno
import os

LIBRARY = ctypes.CDLL(None, use_errno=True)
UNSUPPORTED = frozenset({errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY, errno.EPERM})
"""How a kernel, a file system or a filter of system calls says that it lacks or forbids an optional call."""


def call(function: str, *arguments: object) -> int:
    """Passes integers as machine words, and anything else as ctypes does.

    Raises OSError for a result of -1, and with ENOSYS for a function that the library lacks.
    """
    found = getattr(LIBRARY, function, None)
    if found is None:
        raise OSError(errno.ENOSYS, f"the C library has no {function}")
    result = int(found(*(ctypes.c_long(one) if isinstance(one, int) else one for one in arguments)))
    if result == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
