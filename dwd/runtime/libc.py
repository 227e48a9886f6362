"""Calls the functions of the C library that Python, or this build of it, does not offer.

Python exposes only the functions that existed on its build machine. The host's C library often has more.
"""

import ctypes
import errno
import os

LIBRARY = ctypes.CDLL(None, use_errno=True)
UNSUPPORTED = frozenset({errno.ENOSYS, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY, errno.EPERM})
"""The errors by which a kernel, file system or system call filter rejects an optional call."""


def call(function: str, *arguments: object) -> int:
    """Calls a C function. Integers are passed as machine words, and other arguments as ctypes converts them.

    Raises OSError for a result of -1, and with ENOSYS for a function that the library lacks.
    """
    c_function = getattr(LIBRARY, function, None)
    if c_function is None:
        raise OSError(errno.ENOSYS, f"the C library has no {function}")
    result = int(c_function(*(ctypes.c_long(value) if isinstance(value, int) else value for value in arguments)))
    if result == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
