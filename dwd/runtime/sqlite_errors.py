"""Distinguishes resource exhaustion from database failure in SQLite's errors.

SQLite opens the database, the WAL and the WAL index lazily. It reports a lack of descriptors only as a failure to open.
It reports a lack of memory explicitly; any statement can fail that way and is then rolled back.

Hazard: a failed sync (SQLITE_IOERR_FSYNC) never counts as resource exhaustion, whatever its cause.
"""

from __future__ import annotations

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
