"""Logs every block repair and move on this node: the block, the cause, what was read and written, and the result.

The log is heal.sqlite in the data directory. It has one row per attempt, except that repeated failures of one block
share a row. Its size and the age of its rows are limited. Entries are buffered in memory and written in batches, off
the event loop. A crash loses at most the last second of entries, which is harmless because repair never depends on the
log.

Threads: `record` runs on the event loop. `flush` and `find` run on worker threads, one at a time.
"""

import asyncio
import contextlib
import json
import threading
from collections.abc import Iterator, Sequence
from enum import Enum
from functools import lru_cache
from itertools import groupby
from pathlib import Path
from typing import Any

import apsw

from dwd.base.clock import Clock
from dwd.base.errors import DwError, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, DeviceId, GroupId, hex_id, parse_hex_id
from dwd.base.units import DAY_MS, HOUR_MS
from dwd.runtime import changes
from dwd.runtime.sqlite_errors import find_exhaustion_errno
from dwd.runtime.system_errors import build_shortage_error
from dwd.runtime.wal_index import convert_wal_index, create_wal_index
from dwd.runtime.worker import UNTIL_CHANGE, Progress

SCHEMA_VERSION = 1
APPLICATION_ID = 0x64776868
ROWS_MAX = 100_000
AGE_MS_MAX = 30 * DAY_MS
WAITING_MAX = 10_000
"""The most entries that are buffered. Beyond this, the oldest are dropped."""
LIMIT_MAX = 1_000

_SCHEMA = """
CREATE TABLE repairs (
    id INTEGER PRIMARY KEY,
    at_ms INTEGER NOT NULL, block BLOB NOT NULL, grp INTEGER NOT NULL, bucket TEXT NOT NULL, key TEXT NOT NULL,
    state TEXT NOT NULL, cause TEXT NOT NULL, margin INTEGER NOT NULL, reason TEXT NOT NULL, decoded INTEGER NOT NULL,
    read TEXT NOT NULL, written TEXT NOT NULL, read_bytes INTEGER NOT NULL, written_bytes INTEGER NOT NULL,
    waited_ms INTEGER NOT NULL, took_ms INTEGER NOT NULL, tries INTEGER NOT NULL
) STRICT;
CREATE INDEX repairs_block ON repairs (block);
CREATE INDEX repairs_state ON repairs (state, id);
"""
_COLUMNS = (
    "at_ms, block, grp, bucket, key, state, cause, margin, reason, decoded, read, written, read_bytes, written_bytes,"
    " waited_ms, took_ms, tries"
)


class RepairState(Enum):
    DONE = "done"
    PARKED = "parked"
    """The repair is deferred, for example while devices are down. It is retried automatically."""
    FAILED = "failed"
    """The repair failed with an error. It is retried automatically."""


Fragment = tuple[int, DeviceId]


@frozen
class Entry:
    """A repair that ended at `at_ms`, after the block waited `waited_ms`.

    `tries` counts the failed or deferred attempts, including this one. It is 0 if this attempt succeeded.
    """

    at_ms: int
    block: BlockId
    group: GroupId
    bucket: str
    key: str
    state: RepairState
    cause: str
    margin: int
    reason: str
    decoded: bool
    read: tuple[Fragment, ...]
    written: tuple[Fragment, ...]
    read_bytes: int
    written_bytes: int
    waited_ms: int
    took_ms: int
    tries: int


@frozen
class RepairFilter:
    """A filter for repair log entries, in which empty fields match everything.

    `block` is a prefix of a hex block id. `after_ms` and `before_ms` bound the time at which the repair ended.
    """

    state: str = ""
    cause: str = ""
    bucket: str = ""
    block: str = ""
    after_ms: int = 0
    before_ms: int = 0
    limit: int = 100


class RepairLog:
    def __init__(self, path: Path | str, *, vfs: str = "") -> None:
        self._waiting: list[Entry] = []
        self._expired_ms = 0
        self._lock = threading.Lock()
        self._db = _open(str(path), vfs)

    def record(self, entry: Entry) -> None:
        if len(self._waiting) >= WAITING_MAX:
            del self._waiting[0]
        self._waiting.append(entry)
        changes.notify()

    @property
    def buffered_count(self) -> int:
        return len(self._waiting)

    def take(self) -> list[Entry]:
        """Removes and returns the buffered entries. The caller passes them to `flush`."""
        taken, self._waiting = self._waiting, []
        return taken

    def flush(self, entries: Sequence[Entry], now_ms: int) -> None:
        """Writes the entries and prunes old ones. Raises StorageFailed."""
        with self._transaction():
            for is_done, run in groupby(entries, key=lambda entry: entry.state is RepairState.DONE):
                some = list(run)
                if not is_done:
                    some = list({entry.block: entry for entry in some}.values())
                outdated = f"state = '{RepairState.PARKED.value}'" if is_done else "state <> 'done'"
                self._db.executemany(
                    f"DELETE FROM repairs INDEXED BY repairs_block WHERE block = ? AND {outdated}",
                    [(entry.block,) for entry in some],
                )
                self._db.executemany(
                    f"INSERT INTO repairs ({_COLUMNS}) VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
                    map(_encode_entry, some),
                )
            if abs(now_ms - self._expired_ms) >= HOUR_MS:  # this reads every row
                self._db.execute("DELETE FROM repairs WHERE at_ms < ?", (now_ms - AGE_MS_MAX,))
                self._expired_ms = now_ms
            self._db.execute("DELETE FROM repairs WHERE id <= (SELECT max(id) FROM repairs) - ?", (ROWS_MAX,))

    def find(self, wanted: RepairFilter) -> list[Entry]:
        """Returns the matching entries, newest first. Raises StorageFailed."""
        conditions = ["at_ms > ?"]
        values: list[Any] = [wanted.after_ms]
        for name in ("state", "cause", "bucket"):
            if value := getattr(wanted, name):
                conditions.append(f"{name} = ?")
                values.append(value)
        if wanted.before_ms:
            conditions.append("at_ms < ?")
            values.append(wanted.before_ms)
        if wanted.block:
            conditions.append("substr(hex(block), 1, length(?)) = upper(?)")
            values += [wanted.block, wanted.block]
        limit = max(1, min(wanted.limit, LIMIT_MAX))
        with self._transaction():
            rows: list[Any] = self._db.execute(
                f"SELECT {_COLUMNS} FROM repairs WHERE {' AND '.join(conditions)} ORDER BY at_ms DESC, id DESC LIMIT ?",
                [*values, limit],
            ).fetchall()
        return [_decode_entry(row) for row in rows]

    def close(self) -> None:
        with self._lock:
            self._db.close()

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._lock:
            try:
                with self._db:
                    yield
            except apsw.Error as error:
                raise _translate_error(error, "the repair log") from error


def _translate_error(error: apsw.Error, what: str) -> DwError:
    resource = find_exhaustion_errno(error)
    if resource is not None:
        return build_shortage_error(resource, "using the repair log")
    return StorageFailed("blocks.ledger", f"{what}: {error}")


def _open(path: str, vfs: str) -> apsw.Connection:
    """Opens the log. An unreadable log is replaced by an empty one, because nothing depends on it."""
    convert_wal_index(Path(path))
    for is_retry in (False, True):
        create_wal_index(Path(path))
        try:
            db = apsw.Connection(path, vfs=vfs or None)
            db.execute("PRAGMA journal_mode = WAL")
            db.execute("PRAGMA synchronous = OFF")
            db.execute("PRAGMA journal_size_limit = 4194304")
            (version,) = db.execute("PRAGMA user_version").fetchone() or (0,)
            if version == 0:
                with db:
                    db.execute(_SCHEMA)
                    db.execute(f"PRAGMA application_id = {APPLICATION_ID}")
                    db.execute(f"PRAGMA user_version = {SCHEMA_VERSION}")
            _ = db.execute("SELECT count(*) FROM repairs").fetchone()
        except apsw.Error as error:
            if is_retry or find_exhaustion_errno(error) is not None:
                raise _translate_error(error, "cannot open the repair log") from error
            for suffix in ("", "-wal", "-shm"):
                Path(path + suffix).unlink(missing_ok=True)
        else:
            return db
    raise StorageFailed("blocks.ledger", "cannot open the repair log")


def _encode_entry(entry: Entry) -> tuple[Any, ...]:
    return (
        entry.at_ms,
        entry.block,
        entry.group,
        entry.bucket,
        entry.key,
        entry.state.value,
        entry.cause,
        entry.margin,
        entry.reason,
        int(entry.decoded),
        _encode_fragments(entry.read),
        _encode_fragments(entry.written),
        entry.read_bytes,
        entry.written_bytes,
        entry.waited_ms,
        entry.took_ms,
        entry.tries,
    )


def _decode_entry(row: Sequence[Any]) -> Entry:
    return Entry(
        at_ms=row[0],
        block=BlockId(row[1]),
        group=GroupId(row[2]),
        bucket=row[3],
        key=row[4],
        state=RepairState(row[5]),
        cause=row[6],
        margin=row[7],
        reason=row[8],
        decoded=bool(row[9]),
        read=_decode_fragments(row[10]),
        written=_decode_fragments(row[11]),
        read_bytes=row[12],
        written_bytes=row[13],
        waited_ms=row[14],
        took_ms=row[15],
        tries=row[16],
    )


@lru_cache(maxsize=1_024)
def _encode_fragments(fragments: tuple[Fragment, ...]) -> str:
    return json.dumps([[index, hex_id(device)] for index, device in fragments], separators=(",", ":"))


def _decode_fragments(packed: str) -> tuple[Fragment, ...]:
    return tuple((index, DeviceId(parse_hex_id(device))) for index, device in json.loads(packed))


class RepairLogWorker:
    """Writes the repair log's buffered entries."""

    name = "blocks.ledger"
    idle_seconds = 1.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, ledger: RepairLog, clock: Clock) -> None:
        self._repair_log, self._clock = ledger, clock

    async def work(self) -> Progress:
        """Writes the buffered entries to the repair log."""
        if self._repair_log.buffered_count:
            entries, now_ms = self._repair_log.take(), self._clock.unix_ms()
            await asyncio.to_thread(self._repair_log.flush, entries, now_ms)
        return Progress.IDLE
