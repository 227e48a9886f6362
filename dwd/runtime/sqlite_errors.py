"""Tells whether a SQLite error means a lack of file descriptors or memory, rather than a failed database.

SQLite opens the database, the WAL and the WAL index lazily. It reports a lack of descriptors only as a failure to open
a file, so the free descriptors are counted after such an error. It reports a lack of memory explicitly. Any statement
can fail that way, and is then rolled back.

Hazard: a failed sync (SQLITE_IOERR_FSYNC) may have lost data, so it never counts as a shortage, whatever its cause.
"""

import errno

import apsw

from dwd.runtime.system_errors import find_descriptor_shortage

_OPENING = frozenset({apsw.SQLITE_IOERR_SHMOPEN, apsw.SQLITE_IOERR_SHMMAP, apsw.SQLITE_IOERR_ACCESS})


def find_exhaustion_errno(error: apsw.Error) -> int | None:
    """Returns the errno of the exhausted resource, or None if the database or its disk is at fault."""
    extended: int = getattr(error, "extendedresult", 0)
    if isinstance(error, apsw.NoMemError) or extended == apsw.SQLITE_IOERR_NOMEM:
        return errno.ENOMEM
    if isinstance(error, apsw.CantOpenError) or extended in _OPENING:
        return find_descriptor_shortage()
    return None
