"""Caches the open files of a device's volumes (append-only files of fragments) for reading.

A file that is evicted from the cache is closed only after its last reader finishes.

Hazard: the next file opened reuses a closed file's descriptor, so a remaining reader would read the wrong file.

Threads: any thread may call any method.
"""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dwd.runtime.files import Buffer, File, Files

OPEN_FILES_MAX = 64


@dataclass(slots=True)
class _Open:
    file: File
    readers: int = 0
    retired: bool = False


class OpenFiles:
    def __init__(self, files: Files, path: Callable[[int], Path]) -> None:
        self._files, self._path = files, path
        self._open: dict[int, _Open] = {}
        self._lock = threading.Lock()

    @contextmanager
    def open_for_read(self, segment: int) -> Iterator[File]:
        """Yields the volume's file and keeps it open meanwhile. Raises StorageFailed."""
        with self._lock:
            entry = self._open.get(segment)
            if entry is None:
                while len(self._open) >= OPEN_FILES_MAX:
                    self._evict_file(next(iter(self._open)))
                entry = self._open[segment] = _Open(self._files.open(self._path(segment), writable=False))
            entry.readers += 1
        try:
            yield entry.file
        finally:
            with self._lock:
                entry.readers -= 1
                if entry.retired and not entry.readers:
                    entry.file.close()

    def read_cached(self, segment: int, offset: int, length: int) -> Buffer | None:
        """Reads from the page cache. Returns None on a miss, if the volume is not open, or if the lock is taken."""
        if not self._lock.acquire(blocking=False):
            return None
        try:
            entry = self._open.get(segment)
            return None if entry is None else entry.file.read_cached(offset, length)
        finally:
            self._lock.release()

    def evict(self, segment: int) -> None:
        """Evicts the file of a volume that will not be opened again."""
        with self._lock:
            if segment in self._open:
                self._evict_file(segment)

    def close(self) -> None:
        with self._lock:
            for segment in list(self._open):
                self._evict_file(segment)

    def _evict_file(self, segment: int) -> None:
        entry = self._open.pop(segment)
        entry.retired = True
        if not entry.readers:
            entry.file.close()
