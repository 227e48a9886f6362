"""Finds the fast paths that the file system below a directory lacks, by trying them on files without a name."""

from __future__ import annotations

import tempfile
from collections.abc import Callable
from functools import cache
from pathlib import Path

from dwd.base.machine import Fallback
from dwd.base.units import KIB
from dwd.runtime import libc, portable

PROBE_BYTES = 4 * KIB


@cache
def disk_fallbacks(directory: Path) -> tuple[Fallback, ...]:
    """Returns the fallbacks that files in the directory use. It blocks. Raises OSError, and then probes again later."""
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file, tempfile.TemporaryFile(dir=directory) as clone:
        file.write(bytes(PROBE_BYTES))
        descriptor = file.fileno()
        works = {
            Fallback.CACHED_READS: _is_supported(lambda: portable.read_nowait(descriptor, bytearray(PROBE_BYTES), 0)),
            # posix_fallocate would not show it, because glibc writes to every block where this call fails.
            Fallback.FALLOCATE: _is_supported(lambda: libc.call("fallocate", descriptor, 0, 0, PROBE_BYTES)),
            Fallback.REFLINKS: portable.reflink(descriptor, clone.fileno()),
            Fallback.DROP_CACHE: portable.drop_cache(descriptor, 0, 0),
        }
    return tuple(fallback for fallback, fast in works.items() if not fast)


def _is_supported(attempt: Callable[[], object]) -> bool:
    try:
        attempt()
    except BlockingIOError:  # a read found nothing in the cache, which is an answer
        pass
    except OSError as error:
        if error.errno not in libc.UNSUPPORTED:
            raise
        return False
    return True
