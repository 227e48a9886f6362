"""Keeps temporary SQLite tables, which may outgrow memory, in unlinked files. Even a crash leaves nothing behind."""

import asyncio
import itertools
import tempfile
import threading
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from typing import LiteralString

import apsw
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from dwd.base.crypto_policy import SYMMETRIC_KEY_BYTES
from dwd.base.errors import StorageFailed
from dwd.base.units import MIB
from dwd.features.backup.repository.core.rows import Row
from dwd.runtime.system_errors import translate_os_error

BATCH_BYTES = 2 * MIB
END = b"\xff"
"""A value that is greater than the sort key of every object version."""


class ScratchDatabase:
    """A temporary database that is created on first use and deleted on garbage collection. A failure empties it."""

    def __init__(self, directory: Path, schema: LiteralString) -> None:
        self._directory = directory
        self._schema = schema
        self._lock = threading.Lock()
        self._connection: apsw.Connection | None = None

    async def run[A](self, work: Callable[[apsw.Connection], A]) -> A:
        """Runs `work` as one transaction in a thread. Raises StorageFailed or Busy."""
        return await asyncio.to_thread(self._run, work)

    def _run[A](self, work: Callable[[apsw.Connection], A]) -> A:
        with self._lock:
            connection, self._connection = self._connection, None
            try:
                connection = self._open() if connection is None else connection
                _ = connection.execute("BEGIN")
                result = work(connection)
                _ = connection.execute("COMMIT")
            except OSError as error:
                raise translate_os_error(error, f"writing to {self._directory}") from error
            except apsw.Error as error:
                message = f"temporary table in {self._directory} failed: {error}"
                raise StorageFailed(
                    "repository.scratch", message, hint="free up space in that directory and try again"
                ) from error
            self._connection = connection
            return result

    def _open(self) -> apsw.Connection:
        self._directory.mkdir(parents=True, exist_ok=True)
        with tempfile.NamedTemporaryFile(dir=self._directory) as file:
            connection = apsw.Connection(file.name)
            pragmas = "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA locking_mode=EXCLUSIVE;"
            _ = connection.execute("PRAGMA page_size=32768;" + pragmas + self._schema).fetchall()
        return connection


class Spool:
    """Sorts changes to object versions on disk, and keeps the newest change of each version.

    Each change is a `Row`: a sort key and the encoded version. The encoded versions are encrypted with a key that
    exists only in memory.
    """

    def __init__(self, directory: Path) -> None:
        self._database = ScratchDatabase(directory, "CREATE TABLE rows (key BLOB PRIMARY KEY, stamp INT, row BLOB)")
        self._cipher = AESGCM(AESGCM.generate_key(8 * SYMMETRIC_KEY_BYTES))
        self._nonces = itertools.count()
        self._used: apsw.Connection | None = None

    async def put(self, rows: Iterable[tuple[int, Row]]) -> None:
        """Stores (timestamp, row) pairs, iterating over them in a thread. On equal timestamps, the later row wins."""
        statement = "INSERT INTO rows VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET stamp=?2, row=?3 WHERE stamp<=?2"
        values = ((key, stamp, self._encrypt(row)) for stamp, (key, row) in rows)
        _ = await self._database.run(
            lambda db: self._require_same_connection(db).executemany(statement, values).fetchall()
        )

    async def read_batch(self, after: bytes, last: bytes = END) -> list[Row]:
        """Returns the next rows above `after` and up to `last`, about BATCH_BYTES at most."""

        def read(db: apsw.Connection) -> list[Row]:
            rows, held = [], 0
            statement = "SELECT key, row FROM rows WHERE key>? AND key<=? ORDER BY key"
            with closing(self._require_same_connection(db).execute(statement, (after, last))) as cursor:
                for key, row in cursor:
                    rows.append((key, self._cipher.decrypt(row[:12], row[12:], None)))
                    held += len(key) + len(row)
                    if held >= BATCH_BYTES:
                        break
            return rows

        return [] if self._used is None else await self._database.run(read)

    async def next_key(self, after: bytes) -> bytes:
        """Returns the first sort key above `after`, or END."""
        if self._used is None:
            return END
        statement = "SELECT min(key) FROM rows WHERE key>?"
        return (
            await self._database.run(lambda db: self._require_same_connection(db).execute(statement, (after,)).get)
            or END
        )

    def _encrypt(self, row: bytes) -> bytes:
        nonce = next(self._nonces).to_bytes(12)
        return nonce + self._cipher.encrypt(nonce, row, None)

    def _require_same_connection(self, db: apsw.Connection) -> apsw.Connection:
        if self._used is not None and self._used is not db:
            raise StorageFailed(
                "repository.scratch", "a temporary table was lost in an earlier failure", hint="try again"
            )
        self._used = db
        return db
