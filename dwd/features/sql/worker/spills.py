"""Implements the file system `spill://`, which encrypts the temporary data that DuckDB spills to disk.

DuckDB's own encryption is not used, because it needs the httpfs extension. The layout is, with sizes in bytes:

    file  = pages, each at a multiple of STORED_BYTES
    page  = [nonce 12] [PAGE_BYTES under AES-256-GCM, bound to the file's name and the page's number] [tag 16]

Invariant: the key is only in the memory of one query's process, so nothing can decrypt the files after it exits.
"""

import datetime as dt
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NoReturn

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from fsspec import AbstractFileSystem

from dwd.base.errors import DwError
from dwd.base.units import KIB
from dwd.features.sql.core.errors import Failure, temporary_space_error

DIRECTORY = "spill://query"
PAGE_BYTES = 32 * KIB
"""The plaintext size of an encrypted page. DuckDB spills in multiples of this size."""
NONCE_BYTES = 12
STORED_BYTES = NONCE_BYTES + PAGE_BYTES + 16


class Spills(AbstractFileSystem):  # type: ignore[misc]
    """An encrypting fsspec file system for DuckDB's temporary files, which it stores in the working directory."""

    protocol = "spill"
    cachable = False

    def __init__(self, fail: Callable[[DwError], NoReturn]) -> None:
        super().__init__()
        self._fail = fail
        self.reset_for_query(0)
        self._lock = threading.Lock()
        self._sizes: dict[str, int] = {}
        self._stored_bytes = self._nonce = 0

    def reset_for_query(self, bytes_max: int) -> None:
        """Sets the size limit and creates a new encryption key. Call it before writing.

        All workers inherit this object from the template process, and would otherwise share one key.
        """
        self._bytes_max, self._cipher = bytes_max, AESGCM(os.urandom(32))

    def isdir(self, path: str) -> bool:
        return path == DIRECTORY

    def isfile(self, path: str) -> bool:
        return path in self._sizes

    def ls(self, *_: Any, **__: Any) -> list[str]:
        """Returns an empty list.

        DuckDB lists the directory only to delete its files. That is unnecessary, because the template process removes
        the directory when the worker ends.
        """
        return []

    def size(self, path: str) -> int:
        return self._sizes[path]

    def modified(self, _path: str) -> dt.datetime:
        return dt.datetime.fromtimestamp(0, dt.UTC)

    def touch(self, *_: Any, **__: Any) -> None:
        """Does nothing. DuckDB calls this to truncate a file, but does not pass the new size."""

    def open(self, path: str, *_: Any, **__: Any) -> SpillFile:
        with self._open_locked(path):
            self._sizes.setdefault(path, 0)
        return SpillFile(self, path)

    def rm(self, path: str, *_: Any, **__: Any) -> None:
        with self._lock:
            self._stored_bytes -= len(_page_range(0, self._sizes.pop(path, 0))) * STORED_BYTES
            _to_local_path(path).unlink(missing_ok=True)

    def read_at(self, path: str, start: int, length: int) -> bytes:
        with self._open_locked(path) as descriptor:
            end = max(start, min(start + length, self._sizes[path]))
            plain = b"".join(self._read_page(path, descriptor, page) for page in _page_range(start, end))
        return plain[start % PAGE_BYTES :][: end - start]

    def write_at(self, path: str, start: int, data: bytes) -> None:
        with self._open_locked(path) as descriptor:
            size, end = self._sizes[path], start + len(data)
            self._stored_bytes += max(0, len(_page_range(0, end)) - len(_page_range(0, size))) * STORED_BYTES
            if self._stored_bytes > self._bytes_max:
                self._fail(temporary_space_error(self._bytes_max))
            for page in _page_range(start, end):
                begins = page * PAGE_BYTES
                plain = data[max(0, begins - start) : begins + PAGE_BYTES - start]
                if len(plain) < PAGE_BYTES:
                    old = self._read_page(path, descriptor, page) if begins < size else bytes(PAGE_BYTES)
                    plain = old[: max(0, start - begins)] + plain + old[end - begins :]
                self._nonce += 1
                nonce = self._nonce.to_bytes(NONCE_BYTES)
                stored = nonce + self._cipher.encrypt(nonce, plain, f"{page}{path}".encode())
                if os.pwrite(descriptor, stored, page * STORED_BYTES) < STORED_BYTES:
                    raise OSError("a short write")
            self._sizes[path] = max(size, end)

    def _read_page(self, path: str, descriptor: int, page: int) -> bytes:
        stored = os.pread(descriptor, STORED_BYTES, page * STORED_BYTES).ljust(STORED_BYTES)
        return self._cipher.decrypt(stored[:NONCE_BYTES], stored[NONCE_BYTES:], f"{page}{path}".encode())

    @contextmanager
    def _open_locked(self, path: str) -> Iterator[int]:
        """Opens a spill file under the lock. An I/O or decryption error ends the query."""
        try:
            with self._lock:
                descriptor = os.open(_to_local_path(path), os.O_RDWR | os.O_CREAT, 0o600)
                try:
                    yield descriptor
                finally:
                    os.close(descriptor)
        except OSError:
            self._fail(Failure.TEMPORARY_SPACE.error("the node has no free space for the query's temporary data"))
        except InvalidTag:
            self._fail(Failure.INTERNAL.error("the query's temporary data was corrupted on the node's disk"))


class SpillFile:
    """An open spill file.

    Hazard: DuckDB's threads seek and then read or write without a lock, so each thread has its own position.
    """

    def __init__(self, spills: Spills, path: str) -> None:
        self._spills, self._path = spills, path
        self._positions: dict[int, int] = {}

    def seek(self, position: int) -> int:
        self._positions[threading.get_ident()] = position
        return position

    def tell(self) -> int:
        return self._positions.get(threading.get_ident(), 0)

    def read(self, length: int) -> bytes:
        data = self._spills.read_at(self._path, self.tell(), length)
        self.seek(self.tell() + len(data))
        return data

    def write(self, data: bytes) -> int:
        self._spills.write_at(self._path, self.tell(), data)
        self.seek(self.tell() + len(data))
        return len(data)

    def close(self) -> None:
        """Does nothing, because the file holds no resources."""


def _page_range(start: int, end: int) -> range:
    return range(start // PAGE_BYTES, -(-end // PAGE_BYTES))


def _to_local_path(path: str) -> Path:
    return Path(path.rpartition("/")[2])
