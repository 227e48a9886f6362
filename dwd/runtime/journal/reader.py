"""Reads a journal's records (frames) by position, and verifies their checksums."""

import contextlib
import threading
from collections import OrderedDict
from collections.abc import Callable
from pathlib import Path

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, StorageFailed
from dwd.runtime.files import File, Files
from dwd.runtime.journal.frames import Position

OPEN_FILES_MAX = 64


class JournalReader:
    """A thread-safe reader that keeps the most recently used segment files open."""

    def __init__(self, files: Files, path: Callable[[int], Path]) -> None:
        self._files = files
        self._path = path
        self._open: OrderedDict[int, File] = OrderedDict()
        self._lock = threading.Lock()

    def read(self, position: Position) -> bytes:
        """Returns the payload at `position`. Raises Corrupt if its checksum fails, or StorageFailed."""
        content = self.read_range(position.segment, position.offset, position.length)
        if crc32c(content) != position.crc32c:
            raise Corrupt(
                "journal.frame",
                f"frame at {position.offset} of segment {position.segment} fails its checksum",
                segment=position.segment,
                offset=position.offset,
            )
        return content

    def read_range(self, segment: int, offset: int, length: int) -> bytes:
        """Reads bytes unverified, for callers with their own checksums. Raises Corrupt if the file is too short."""
        with self._lock:
            # Held while reading, so that no other thread can close the file meanwhile.
            content = self._get_or_open(segment).read_at(offset, length)
        if len(content) != length:
            raise Corrupt("journal.short", f"segment {segment} ends before offset {offset + length}", segment=segment)
        return content

    def close_segment(self, segment: int) -> None:
        """Closes the file of a segment that is about to be removed."""
        with self._lock:
            file = self._open.pop(segment, None)
            if file is not None:
                _close(file)

    def close(self) -> None:
        with self._lock:
            for file in self._open.values():
                _close(file)
            self._open.clear()

    def _get_or_open(self, segment: int) -> File:
        file = self._open.get(segment)
        if file is not None:
            self._open.move_to_end(segment)
            return file
        file = self._files.open(self._path(segment))
        self._open[segment] = file
        if len(self._open) > OPEN_FILES_MAX:
            _, oldest = self._open.popitem(last=False)
            _close(oldest)
        return file


def _close(file: File) -> None:
    with contextlib.suppress(StorageFailed):
        file.close()
