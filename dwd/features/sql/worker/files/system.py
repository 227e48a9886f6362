"""Implements the file system `dwd://` for DuckDB. It contains only the files that the query's patterns have matched.

DuckDB calls it from many threads at once. The file system never expands wildcards in a path, so a key may contain any
character.
"""

import datetime as dt
import re
import threading
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, NoReturn

from fsspec import AbstractFileSystem

from dwd.base.errors import DwError
from dwd.base.units import KIB, MIB
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.frames import RANGE_BYTES_MAX
from dwd.features.sql.worker.files.compression import CHUNK_BYTES

SCHEME = "dwd"
"""The URL scheme of this file system. DuckDB may open only paths that begin with `dwd://`."""
URL_PREFIX = rf"{SCHEME}://(?:[0-9]+#/)?"
"""Matches the part of a URL before the bucket name: `dwd://`, optionally followed by a number, as in `dwd://3#/`.

The number makes the URL unique when a query reads the same file more than once.
"""
_SLASH = r"(?:[/\\]|%2f|%5c)"
_PARENT = re.compile(rf"({_SLASH})(?:\.|%2e){{2}}(?={_SLASH}|\Z)", re.IGNORECASE)
"""Matches a ".." folder in a path, also if percent-encoded. DuckDB refuses every path that contains one."""

TAIL_BYTES_MAX = MIB
TAILS_MAX = 32
RANGES_AHEAD = 2
_ZSTD_HEADER, _ZSTD_END, _ZSTD_BLOCK_BYTES = bytes.fromhex("28b52ffd0038"), b"\x01\x00\x00", 128 * KIB

Content = Callable[[], Iterator[bytes] | None]
"""A callback that runs each time DuckDB opens a file.

It returns the text that DuckDB should read, or None if DuckDB should read the file's bytes unchanged.
"""


class FoundFiles(AbstractFileSystem):  # type: ignore[misc]
    """A read-only fsspec file system over the query's files, with only the methods that DuckDB needs."""

    protocol = SCHEME
    cachable = False

    def __init__(self, read: Callable[[str, int, int], bytes], fail: Callable[[DwError], NoReturn]) -> None:
        super().__init__()
        self._read, self._fail = read, fail
        self._files: dict[str, File] = {}
        self._contents: dict[str, Content] = {}
        self._prefetcher = ThreadPoolExecutor(2 * RANGES_AHEAD)
        self._tails: deque[tuple[File, bytes]] = deque(maxlen=TAILS_MAX)

    def add(self, file: File, content: Content) -> str:
        """Registers a file and returns a unique URL for it.

        Each `read(...)` call needs its own URL, because each may decode the file differently.
        """
        url = url_of(file)
        if url in self._files:
            url = url.replace("://", f"://{len(self._files)}#/", 1)
        self._files[url], self._contents[url] = file, content
        return url

    def glob(self, path: str, *_: Any, **__: Any) -> list[str]:
        return [path] if path in self._files else []

    def isfile(self, path: str) -> bool:
        return path in self._files

    def size(self, path: str) -> int:
        return self._files[path].size

    def modified(self, path: str) -> dt.datetime:
        return dt.datetime.fromtimestamp(self._files[path].modified_unix_ms / 1_000, dt.UTC)

    def open(self, path: str, *_: Any, **__: Any) -> OpenFile | OpenStream:
        file, content = self._files[path], self._contents[path]
        try:
            chunks = content()
        except DwError as error:
            self._fail(error)
        if chunks is None:
            return OpenFile(file.size, partial(self.read_range, file))
        return OpenStream(content, self._fail)

    def read_chunks(self, file: File) -> Iterator[bytes]:
        """Yields the file's stored bytes.

        Prefetching starts only after the first RANGE_BYTES_MAX bytes, which may be all that a sample needs.
        """
        start = 0
        while start < min(file.size, RANGE_BYTES_MAX):
            length = min(max(start, CHUNK_BYTES), file.size - start)
            yield from split_chunks(self.read_range(file, start, length))
            start += length
        ahead: deque[Future[bytes]] = deque()
        for offset in range(start, file.size, RANGE_BYTES_MAX):
            ahead.append(
                self._prefetcher.submit(self._read, file.path, offset, min(RANGE_BYTES_MAX, file.size - offset))
            )
            if len(ahead) > RANGES_AHEAD:
                yield from split_chunks(ahead.popleft().result())
        while ahead:
            yield from split_chunks(ahead.popleft().result())

    def read_range(self, file: File, start: int, length: int) -> bytes:
        """Reads a byte range. File tails are cached, because DuckDB rereads Parquet footers and Bloom filters."""
        for known, tail in self._tails.copy():
            if known is file and (offset := start - (file.size - len(tail))) >= 0:
                return tail[offset : offset + length]
        data = self._read(file.path, start, length)
        if start + length == file.size and length <= TAIL_BYTES_MAX:
            self._tails.append((file, data))
        return data


class OpenFile:
    """A file that several threads read at once.

    Hazard: DuckDB reads a range by calling `seek` and then `read` without a lock, so other threads can run in between.
    Each thread's seek position is therefore stored separately for its next read. A read without a seek continues where
    the previous read ended, on any thread. DuckDB reads compressed files that way.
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
        """Does nothing, because the file holds no resources."""


class OpenStream:
    """Presents text of unknown length to DuckDB as one zstd frame of uncompressed blocks.

    DuckDB needs the size of a plain file to read it in ranges, but it streams a compressed file from start to end.

    Source: RFC 8878, 3.1.1.
    """

    def __init__(self, content: Content, fail: Callable[[DwError], NoReturn]) -> None:
        self._content, self._fail = content, fail
        self.seek(0)

    def seek(self, position: int) -> int:
        if position:
            raise OSError("a stream can only seek to its start")
        self._blocks, self._rest, self._position = self._encode_zstd_frame(), b"", 0
        return 0

    def tell(self) -> int:
        return self._position

    def read(self, length: int) -> bytes:
        try:
            block = self._rest or next(self._blocks, b"")
        except DwError as error:
            self._fail(error)
        data, self._rest = block[:length], block[length:]
        self._position += len(data)
        return data

    def close(self) -> None:
        self._blocks = iter(())

    def _encode_zstd_frame(self) -> Iterator[bytes]:
        yield _ZSTD_HEADER
        for chunk in self._content() or ():
            for offset in range(0, len(chunk), _ZSTD_BLOCK_BYTES):
                block = memoryview(chunk)[offset : offset + _ZSTD_BLOCK_BYTES]
                yield (len(block) << 3).to_bytes(3, "little") + block
        yield _ZSTD_END


def url_of(file: File) -> str:
    """Returns the file's `dwd://` URL, as shown in the `filename` column.

    The URL keeps the key's folders, because they may be partitions.
    """
    return f"{SCHEME}://" + _PARENT.sub(r"\1__", file.path)


def split_chunks(data: bytes) -> Iterator[bytes]:
    return (data[offset : offset + CHUNK_BYTES] for offset in range(0, len(data), CHUNK_BYTES))
