"""An SQLite index of where each fragment is in a device's volumes (append-only files). It can be rebuilt from them.

Every change is first made durable in the volumes. It is then buffered in memory, and flushed to the index in batches.
Each flush stores a checkpoint: the volume position up to which the index is complete. After a crash, the changes that
follow the checkpoint are read from the volumes.

In the schema, `segment` is a volume's number, and `|` follows the primary key:

    fragments   block, idx | segment, offset, head, length       one row per fragment
    places      index on `fragments` by segment and offset       lists a volume's fragments in disk order
    volumes     segment | fragments, bytes, end                  a volume's live data; no fragment lies past `end`
    checkpoint  journal, segment, offset, sequence               a single row

Opening reads only a few pages, however large the index is, so a damaged page is detected only when it is used. SQLite
then reports an error or returns an invalid row, and IndexDamaged tells the device to rebuild the index. A row with a
wrong location is detected when the fragment is read, because each fragment's header identifies it.

Invariants:
* A checkpoint is stored in the same transaction as the last change that it covers, so it is never ahead of the rows.
* `volumes` agrees with `fragments`, except that `end` never decreases.

Threads: `find`, `flush` and the scans run on worker threads, one at a time.
Hazard: apsw holds the interpreter lock while it closes a connection or leaves `with connection`. Neither operation may
write to disk, because a hung disk would then stop every thread of the process.
"""

import contextlib
import threading
from collections import OrderedDict, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Any

import apsw

from dwd.base.errors import NoSpace, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import BLOCK_ID_BYTES, BlockId
from dwd.blocks.devices.volumes.fragment import KEY_BYTES, FragmentKey, encode_keys
from dwd.runtime.failed_syncs import install_checkpoint_hook, reload_wal, skip_closing_checkpoint
from dwd.runtime.os_files import OsFiles
from dwd.runtime.sqlite_errors import find_exhaustion_errno
from dwd.runtime.system_errors import build_shortage_error
from dwd.runtime.wal_index import create_wal_index, require_shared_mappings

FORMAT = 2
APPLICATION_ID = 0x64776278
FLUSH_ROWS_MAX = 2_000
"""The maximum number of rows per transaction. Readers are blocked while one runs."""
LOOKUPS_MAX = 64
"""The most lookups of background work between which the lock is held. Each may be a seek that a client waits for."""
RECENT_MAX = 16_384
"""The number of fragment locations cached in memory per device."""

_OFFSET_BITS = 40
"""The number of low bits of `Place.copy_id` that hold the offset. The other bits hold the volume number.

Volumes are smaller than 2^40 bytes, and there are fewer than 2^24 of them.
"""

_SCHEMA = """
CREATE TABLE fragments (
    block BLOB NOT NULL, idx INTEGER NOT NULL,
    segment INTEGER NOT NULL, offset INTEGER NOT NULL, head INTEGER NOT NULL, length INTEGER NOT NULL,
    PRIMARY KEY (block, idx)) WITHOUT ROWID;
CREATE INDEX places ON fragments (segment, offset, head, length);
CREATE TABLE volumes (
    segment INTEGER PRIMARY KEY, fragments INTEGER NOT NULL, bytes INTEGER NOT NULL, "end" INTEGER NOT NULL);
CREATE TABLE checkpoint (one INTEGER PRIMARY KEY CHECK (one = 1), journal BLOB, segment INTEGER, offset INTEGER,
    sequence INTEGER);
"""
_PLACE_OF = "SELECT segment, offset, head, length FROM fragments WHERE block = ? AND idx = ?"
_ROW = "SELECT block, idx, segment, offset, head, length FROM fragments"
_KEYS = "WITH RECURSIVE keys (at) AS (SELECT 1 UNION ALL SELECT at + 17 FROM keys WHERE at + 17 < length(?1))"
_EACH_KEY = (
    _KEYS + " SELECT at / 17{columns} FROM keys {join} fragments"
    " ON block = substr(?1, at, 16) AND idx = instr(?2, substr(?1, at + 16, 1)) - 1 {where}"
)
"""Looks up the encoded keys ?1 in one statement. ?2 is _EVERY_BYTE, with which `instr` turns a byte into its number."""
_PLACES_OF = _EACH_KEY.format(columns=", segment, offset, head, length", join="CROSS JOIN", where="")
_ABSENT = _EACH_KEY.format(columns="", join="LEFT JOIN", where="WHERE block IS NULL")
_VISIT = _EACH_KEY.format(
    columns="",
    join="CROSS JOIN",
    where="WHERE NOT EXISTS (SELECT 1 FROM fragments AS other INDEXED BY places"
    " WHERE other.segment = fragments.segment AND other.offset = fragments.offset)",
)
_DELETE = (
    _KEYS + " DELETE FROM fragments WHERE (block, idx) IN"
    " (SELECT substr(?1, at, 16), instr(?2, substr(?1, at + 16, 1)) - 1 FROM keys) RETURNING segment, head, length"
)
_EVERY_BYTE = bytes(range(256))
_DAMAGED = (apsw.CorruptError, apsw.NotADBError, apsw.FormatError, apsw.SQLError, apsw.MismatchError)


class IndexDamaged(StorageFailed):
    """The index is corrupt. It is discarded and rebuilt from the volumes, which hold all its information."""


@frozen(kw_only=False)
class Place:
    """A fragment's location: a header of `head` bytes at `offset` in volume `segment`, then `length` data bytes."""

    segment: int
    offset: int
    head: int
    length: int

    @property
    def bytes(self) -> int:
        return self.head + self.length

    @property
    def copy_id(self) -> int:
        """A 64-bit id that distinguishes this copy of the fragment from any other on this device."""
        return self.segment << _OFFSET_BITS | self.offset

    @property
    def end(self) -> int:
        return self.offset + self.head + self.length


@frozen
class Checkpoint:
    """The volume position up to which the index is complete. `sequence` is the number of the next write batch."""

    segment: int
    offset: int
    sequence: int


@frozen
class VolumeUse:
    """The live data in one volume. `end` is its known written length, and no fragment extends past it."""

    fragments: int
    bytes: int
    end: int


_EMPTY = VolumeUse(fragments=0, bytes=0, end=0)


class FragmentIndex:
    def __init__(self, path: str, journal: bytes, *, vfs: str = "") -> None:
        """Opens or creates the index for the volumes with the given journal id.

        `vfs` names a registered SQLite VFS, or is empty for the default. Raises IndexDamaged if the file is not a valid
        index of these volumes, StorageFailed on an I/O error, and Busy if file descriptors run out.
        """
        self._lock = threading.Lock()
        self._journal = journal
        self.live_bytes = 0
        self._uses: dict[int, VolumeUse] | None = None
        self._recent: OrderedDict[FragmentKey, Place] = OrderedDict()
        require_shared_mappings(Path(path).parent)
        reload_wal(OsFiles(), Path(path))
        create_wal_index(Path(path))
        with _translate_errors():
            self._db = apsw.Connection(path, vfs=vfs or None)
            try:
                self._prepare_database()
                _ = self._load_usage()
            except BaseException:
                skip_closing_checkpoint(self._db)
                self._db.close()
                raise

    def find(self, key: FragmentKey) -> Place | None:
        with self._lock_database():
            row = self._db.execute(_PLACE_OF, (key.block, key.index)).fetchone()
            place = None if row is None else _decode_place(*row)
            self._cache_place(key, place)
            return place

    def find_cached(self, key: FragmentKey) -> Place | None:
        """Returns the cached location of a recently used fragment. It never blocks, and any thread may call it."""
        return self._recent.get(key)

    def find_many(self, keys: Sequence[FragmentKey]) -> list[Place | None]:
        """Returns each fragment's location, or None. The cache of locations is left to the reads of clients."""
        places: list[Place | None] = []
        for start in range(0, len(keys), LOOKUPS_MAX):
            with self._lock_database():
                places += self._look_up(keys[start : start + LOOKUPS_MAX])
        return places

    def find_by_blocks(self, blocks: Sequence[BlockId]) -> dict[BlockId, dict[int, Place]]:
        """Returns the locations of the blocks' fragments, by block and fragment index. It reads in index order."""
        ordered, places = sorted(blocks), dict[BlockId, dict[int, Place]]()
        for start in range(0, len(ordered), LOOKUPS_MAX):
            some = [(block,) for block in ordered[start : start + LOOKUPS_MAX]]
            with self._lock_database():
                rows: list[Any] = self._db.executemany(f"{_ROW} WHERE block = ?", some).fetchall()
            for key, place in map(_decode_entry, rows):
                places.setdefault(key.block, {})[key.index] = place
        return places

    def list_absent(self, keys: bytes) -> list[int]:
        """Returns the positions of the encoded keys (`encode_keys`) that have no row."""
        absent: list[int] = []
        for start in range(0, len(keys) // KEY_BYTES, LOOKUPS_MAX):
            some = keys[start * KEY_BYTES : (start + LOOKUPS_MAX) * KEY_BYTES]
            with self._lock_database():
                rows: list[Any] = self._db.execute(_ABSENT, (some, _EVERY_BYTE)).fetchall()
            absent += [start + position for (position,) in rows]
        return absent

    def page(self, after: FragmentKey, limit: int, before: bytes) -> list[tuple[FragmentKey, Place]]:
        """Returns up to `limit` fragments with a key above `after` and a block id below `before`, oldest first."""
        with self._lock_database():
            rows: list[Any] = self._db.execute(
                f"{_ROW} WHERE (block, idx) > (?, ?) AND block < ? ORDER BY block, idx LIMIT ?",
                (after.block, after.index, before, limit),
            ).fetchall()
            return [_decode_entry(row) for row in rows]

    def list_in_volume(self, segment: int, offset: int, limit: int) -> list[tuple[FragmentKey, Place]]:
        """Returns a volume's fragments in disk order, starting at `offset`."""
        with self._lock_database():
            rows: list[Any] = self._db.execute(
                f"{_ROW} WHERE segment = ? AND offset >= ? ORDER BY segment, offset LIMIT ?", (segment, offset, limit)
            ).fetchall()
            return [_decode_entry(row) for row in rows]

    def verify_volume(self, segment: int) -> None:
        """Raises IndexDamaged unless the volume's number of rows matches its stored fragment count."""
        with self._lock_database():
            row: Any = self._db.execute("SELECT count(*) FROM fragments WHERE segment = ?", (segment,)).fetchone()
            use = self._load_usage().get(segment, _EMPTY)
        if row[0] != use.fragments:
            raise IndexDamaged(
                "blocks.index_damaged", f"volume {segment}: the index has {row[0]} fragments, expected {use.fragments}"
            )

    def read_checkpoint(self) -> Checkpoint | None:
        """Returns the checkpoint, or None if none was stored for these volumes."""
        with self._lock_database():
            row = self._db.execute("SELECT journal, segment, offset, sequence FROM checkpoint").fetchone()
            if row is None or row[0] != self._journal:
                return None
            _validate_numbers(*row[1:])
            return Checkpoint(segment=row[1], offset=row[2], sequence=row[3])

    def flush(self, changes: Sequence[tuple[FragmentKey, Place | None]], checkpoint: Checkpoint | None) -> None:
        """Applies `changes`, and stores the checkpoint in the same transaction as the last change."""
        changes = sorted(changes, key=lambda change: change[0].block)  # so each page of the table is visited once
        pieces = [changes[start : start + FLUSH_ROWS_MAX] for start in range(0, len(changes), FLUSH_ROWS_MAX)] or [[]]
        for number, piece in enumerate(pieces, 1):
            stored = [(key, place) for key, place in piece if place is not None]
            deleted = encode_keys(key for key, place in piece if place is None)
            self._load_pages(deleted)
            with self._lock_database():
                uses = self._load_usage()
                self._uses = None  # a failed transaction would leave the cached usage wrong
                with self._transaction():
                    touched = self._update_usage(uses, stored) | self._delete_rows(uses, deleted)
                    self._write_rows(stored, checkpoint if number == len(pieces) else None)
                    self._store_usage(uses, touched)
                self._uses = uses
                for key, place in piece:
                    self._cache_place(key, place)

    def drop_truncated(self, segment: int, beyond: int) -> int:
        """Removes the fragments that a volume lost by being truncated to `beyond` bytes. Returns their number."""
        truncated: list[tuple[FragmentKey, Place]] = []
        offset = 0
        while page := self.list_in_volume(segment, offset, FLUSH_ROWS_MAX):
            truncated.extend(entry for entry in page if entry[1].end > beyond)
            offset = page[-1][1].offset + 1
        self.flush([(key, None) for key, _ in truncated], None)
        self.set_volume_length(segment, beyond)
        return len(truncated)

    def set_volume_length(self, segment: int, end: int) -> None:
        """Records the written length of a volume, if it has live fragments."""
        with self._lock_database():
            uses = self._load_usage()
            if segment in uses and uses[segment].end != end:
                uses[segment], self._uses = replace(uses[segment], end=end), None
                self._store_usage(uses, {segment})
                self._uses = uses

    def shrink(self) -> None:
        """Releases free pages and truncates the write-ahead log, which also makes the index durable."""
        with contextlib.suppress(NoSpace), self._lock_database():
            try:
                self._db.execute("PRAGMA incremental_vacuum(2048); PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
            except apsw.IOError:
                skip_closing_checkpoint(self._db)
                raise

    def clear(self) -> None:
        with self._lock_database(), self._transaction():
            self._uses = None
            self._recent.clear()
            self._db.execute("DELETE FROM fragments; DELETE FROM volumes; DELETE FROM checkpoint")

    def get_usage(self) -> Mapping[int, VolumeUse]:
        """Returns the usage of each volume that has live fragments."""
        with self._lock_database():
            return dict(self._load_usage())

    def has_fragments(self) -> bool:
        with self._lock_database():
            return bool(self._load_usage())

    def close(self) -> None:
        with self._lock_database(), contextlib.closing(self._db), contextlib.suppress(apsw.Error):
            if not self._db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, -1):  # it is set after a failed sync
                skip_closing_checkpoint(self._db)
                self._db.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[None]:
        self._db.execute("BEGIN")
        try:
            yield
            self._db.execute("COMMIT")
        finally:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")

    def _load_pages(self, keys: bytes) -> None:
        """Reads the pages that deleting these fragments changes, so that the transaction blocks no reader for seeks."""
        step = LOOKUPS_MAX * KEY_BYTES
        for start in range(0, len(keys), step):
            with self._lock_database():
                _ = self._db.execute(_VISIT, (keys[start : start + step], _EVERY_BYTE)).fetchall()

    def _look_up(self, keys: Sequence[FragmentKey]) -> list[Place | None]:
        places: list[Place | None] = [None] * len(keys)
        rows: list[Any] = self._db.execute(_PLACES_OF, (encode_keys(keys), _EVERY_BYTE)).fetchall() if keys else []
        for position, *place in rows:
            places[position] = _decode_place(*place)
        return places

    def _cache_place(self, key: FragmentKey, place: Place | None) -> None:
        """Updates the location cache. Every row change calls this under the lock, so the cache is never stale."""
        self._recent.pop(key, None)
        if place is not None:
            self._recent[key] = place
            if len(self._recent) > RECENT_MAX:
                self._recent.popitem(last=False)

    def _delete_rows(self, uses: dict[int, VolumeUse], keys: bytes) -> set[int]:
        """Deletes the rows of the encoded keys, subtracts them from `uses`, and returns the affected volumes."""
        rows: list[Any] = self._db.execute(_DELETE, (keys, _EVERY_BYTE)).fetchall() if keys else []
        sizes: defaultdict[int, list[int]] = defaultdict(list)
        _validate_numbers(*chain.from_iterable(rows))
        for segment, head, length in rows:
            sizes[segment].append(head + length)
        for segment, freed in sizes.items():
            use = uses.get(segment, _EMPTY)
            uses[segment] = replace(use, fragments=use.fragments - len(freed), bytes=use.bytes - sum(freed))
            self.live_bytes -= sum(freed)
        return set(sizes)

    def _write_rows(self, piece: Sequence[tuple[FragmentKey, Place]], checkpoint: Checkpoint | None) -> None:
        self._db.executemany(
            "INSERT OR REPLACE INTO fragments VALUES (?, ?, ?, ?, ?, ?)",
            [(k.block, k.index, p.segment, p.offset, p.head, p.length) for k, p in piece],
        )
        if checkpoint is not None:
            self._db.execute(
                "INSERT OR REPLACE INTO checkpoint VALUES (1, ?, ?, ?, ?)",
                (self._journal, checkpoint.segment, checkpoint.offset, checkpoint.sequence),
            )

    def _update_usage(self, uses: dict[int, VolumeUse], piece: Sequence[tuple[FragmentKey, Place]]) -> set[int]:
        """Applies the new locations in `piece` to the per-volume totals in `uses`, and returns the affected volumes."""
        totals: dict[int, list[int]] = {}
        for (_, new), old in zip(piece, self._look_up([key for key, _ in piece]), strict=True):
            for place, sign in ((old, -1), (new, 1)):
                if place is not None:
                    total = totals.setdefault(place.segment, [0, 0, 0])
                    total[:] = total[0] + sign, total[1] + sign * place.bytes, max(total[2], sign * place.end)
        for segment, (fragments, size, end) in totals.items():
            use = uses.get(segment, _EMPTY)
            uses[segment] = VolumeUse(
                fragments=use.fragments + fragments, bytes=use.bytes + size, end=max(use.end, end)
            )
            self.live_bytes += size
        return set(totals)

    def _store_usage(self, uses: dict[int, VolumeUse], touched: set[int]) -> None:
        for segment in touched:
            use = uses[segment]
            if use.fragments <= 0:
                del uses[segment]
                self._db.execute("DELETE FROM volumes WHERE segment = ?", (segment,))
            else:
                row = (segment, use.fragments, use.bytes, use.end)
                self._db.execute("INSERT OR REPLACE INTO volumes VALUES (?, ?, ?, ?)", row)

    def _load_usage(self) -> dict[int, VolumeUse]:
        """Returns the usage of each volume, which is cached after the first read."""
        if self._uses is None:
            rows: list[Any] = self._db.execute('SELECT segment, fragments, bytes, "end" FROM volumes').fetchall()
            for row in rows:
                _validate_numbers(*row)
            self._uses = {row[0]: VolumeUse(fragments=row[1], bytes=row[2], end=row[3]) for row in rows}
            self.live_bytes = sum(row[2] for row in rows)
        return self._uses

    @contextlib.contextmanager
    def _lock_database(self) -> Iterator[None]:
        """Holds the index lock and translates SQLite errors into dwd errors."""
        with self._lock, _translate_errors():
            yield

    def _prepare_database(self) -> None:
        if not self._db.pragma("page_count"):
            self._db.pragma("auto_vacuum", "INCREMENTAL")
        self._db.execute("PRAGMA journal_mode = WAL")
        self._db.execute("PRAGMA synchronous = NORMAL")
        install_checkpoint_hook(self._db)
        version = next(iter(self._db.execute("PRAGMA user_version").fetchone() or (0,)))
        application = next(iter(self._db.execute("PRAGMA application_id").fetchone() or (0,)))
        if version != FORMAT or application != APPLICATION_ID:
            if self._db.execute("SELECT 1 FROM sqlite_schema LIMIT 1").fetchone() is not None:
                raise IndexDamaged("blocks.index_damaged", f"fragment index has format {version} and will be rebuilt")
            with self._transaction():
                self._db.execute(_SCHEMA)
                self._db.pragma("user_version", FORMAT)
                self._db.execute(f"PRAGMA application_id = {APPLICATION_ID}")
        row = self._db.execute("SELECT journal FROM checkpoint").fetchone()
        if row is not None and row[0] != self._journal:
            raise IndexDamaged("blocks.index_damaged", "fragment index belongs to different volumes")


@contextlib.contextmanager
def _translate_errors() -> Iterator[None]:
    try:
        yield
    except _DAMAGED as error:
        raise IndexDamaged("blocks.index_damaged", f"fragment index is damaged: {error}") from error
    except apsw.FullError as error:
        raise NoSpace("storage.no_space", f"no space left for the fragment index: {error}", errno="ENOSPC") from error
    except apsw.ReadOnlyError as error:
        raise StorageFailed("storage.failed", f"EROFS while writing the index: {error}", errno="EROFS") from error
    except apsw.Error as error:
        resource = find_exhaustion_errno(error)
        if resource is not None:
            raise build_shortage_error(resource, "using the fragment index") from error
        raise StorageFailed("blocks.index", f"fragment index: {error}") from error


def _decode_entry(row: Sequence[Any]) -> tuple[FragmentKey, Place]:
    block, index = row[0], row[1]
    if type(block) is not bytes or len(block) != BLOCK_ID_BYTES or type(index) is not int:
        raise IndexDamaged("blocks.index_damaged", "fragment index has a row with an invalid fragment key")
    return FragmentKey(BlockId(block), index), _decode_place(*row[2:])


def _decode_place(segment: Any, offset: Any, head: Any, length: Any) -> Place:
    _validate_numbers(segment, offset, head, length)
    return Place(segment, offset, head, length)


def _validate_numbers(*numbers: Any) -> None:
    for number in numbers:
        if type(number) is not int or number < 0:
            raise IndexDamaged("blocks.index_damaged", "fragment index has an invalid row")
