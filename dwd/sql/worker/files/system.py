"""The file system `dwd://`, which holds the files that the query's patterns have found, and nothing else.

DuckDB calls it from many threads at once. It never expands a pattern, so a key may hold any character.
"""

from __future__ import annotations

import datetime as dt
import re
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, NoReturn

from fsspec import AbstractFileSystem

from dwd.base.errors import DwError
from dwd.base.units import MIB
from dwd.sql.core.catalogue import File
from dwd.sql.worker.files.damage import Compression, Verifier

SCHEME = "dwd"
"""DuckDB may open only paths that begin with `dwd://`."""
_SLASH = r"(?:[/\\]|%2f|%5c)"
_PARENT = re.compile(rf"({_SLASH})(?:\.|%2e){{2}}(?={_SLASH}|\Z)", re.IGNORECASE)
"""DuckDB refuses every path that has the folder "..", in any of these spellings."""

TAIL_BYTES_MAX = MIB
TAILS_MAX = 16


class FoundFiles(AbstractFileSystem):  # type: ignore[misc]
    """Has the methods of fsspec that DuckDB needs for reading."""

    protocol = SCHEME
    cachable = False

    def __init__(self, read: Callable[[str, int, int], bytes], fail: Callable[[DwError], NoReturn]) -> None:
        super().__init__()
        self._read, self._fail = read, fail
        self._files: dict[str, File] = {}
        self._compressions: dict[str, Compression] = {}
        self._tails: deque[tuple[File, bytes]] = deque(maxlen=TAILS_MAX)

    def add(self, file: File, compression: Compression | None) -> str:
        """Returns the URL under which DuckDB finds the file. It keeps the folders, for they may be partitions."""
        path, parents = _PARENT.subn(r"\1__", file.path)
        apart = f"{len(self._files)}#/" if parents else ""  # no bucket has such a name
        url = f"{SCHEME}://{apart}{path}"
        self._files[url] = file
        if compression is not None:
            self._compressions[url] = compression
        return url

    def glob(self, path: str, *_: Any, **__: Any) -> list[str]:
        return [path] if path in self._files else []

    def isfile(self, path: str) -> bool:
        return path in self._files

    def size(self, path: str) -> int:
        return self._files[path].size

    def modified(self, path: str) -> dt.datetime:
        return dt.datetime.fromtimestamp(self._files[path].modified_unix_ms / 1_000, dt.UTC)

    def open(self, path: str, *_: Any, **__: Any) -> OpenFile:
        file = self._files[path]
        if (compression := self._compressions.get(path)) is None:
            return OpenFile(file.size, partial(self._range, file))
        return OpenFile(file.size, partial(self._verified_range, file, Verifier(file, compression)))

    def _verified_range(self, file: File, verifier: Verifier, start: int, length: int) -> bytes:
        skipped = max(0, start - verifier.verified)  # DuckDB seeks past the extra field of a gzip header
        data = self._range(file, start - skipped, length + skipped)
        try:
            verifier.see(start - skipped, data)
        except DwError as error:
            self._fail(error)
        return data[skipped:]

    def _range(self, file: File, start: int, length: int) -> bytes:
        """Keeps the ends of the latest files. DuckDB comes back there for Parquet's footer and each Bloom filter."""
        for known, tail in self._tails.copy():
            if known is file and (at := start - (file.size - len(tail))) >= 0:
                return tail[at : at + length]
        data = self._read(file.path, start, length)
        if start + length == file.size and length <= TAIL_BYTES_MAX:
            self._tails.append((file, data))
        return data


class OpenFile:
    """A file that several threads read at once.

    Hazard: DuckDB reads a range by `seek` and then `read`, without a lock, and other threads come between the two. So
    a read starts where its own thread has just sought. A read without a seek goes on where the last one ended,
    whichever thread made that: this is how DuckDB reads compressed files.
    """

    def __init__(self, size: int, read: Callable[[int, int], bytes]) -> None:
        self._size, self._read = size, read
        self._position = 0
        self._sought: dict[int, int] = {}

    def seek(self, position: int) -> int:
        self._position = self._sought[threading.get_ident()] = position
        return position

    def tell(self) -> int:
        return self._position

    def read(self, length: int) -> bytes:
        start = self._sought.pop(threading.get_ident(), None)
        if start is None:
            start = self._position
            self._sought.clear()  # the file is read as a stream, which has passed those places
        length = max(0, min(length, self._size - start))
        self._position = start + length
        return self._read(start, length) if length else b""

    def close(self) -> None:
        """There is nothing to give back."""
