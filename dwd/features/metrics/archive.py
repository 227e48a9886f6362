"""Stores a node's metrics history in one SQLite file of bounded size. Only one thread at a time may use it.

Time is divided into fixed ranges, called stretches. A chunk holds one metric's values for one stretch. New samples are
appended to the table `journal`. When a stretch ends, its chunks are written to the table `chunks`, and its samples are
deleted. Samples that an earlier process left in the journal become chunks at the next start.

Invariants:
* the file and its write-ahead log together stay below `bytes_max`;
* a chunk is marked as `folded` once it is downsampled into a coarser chunk. Each unexpired counter increase is in
  exactly one unmarked chunk, so summing the unmarked chunks counts the increase once;
* chunks expire by the number of stretches recorded after them, not by clock time, so a clock jump deletes nothing.

Hazard: the history may lose data. A damaged chunk is read as a gap, and a damaged file is replaced by an empty one.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import Any

import apsw
import structlog

from dwd.base.errors import Corrupt, StorageFailed
from dwd.base.units import MIB
from dwd.base.work import run_to_completion
from dwd.features.metrics.codec import pack_chunk, pack_samples, unpack_chunk, unpack_samples
from dwd.features.metrics.columns import Chunk, Sample
from dwd.features.metrics.recent import Stretch
from dwd.features.metrics.resolutions import FINEST, RESOLUTIONS, Resolution, downsample
from dwd.runtime.failed_syncs import install_checkpoint_hook, reload_wal
from dwd.runtime.os_files import OsFiles

BYTES_MAX = 64 * MIB
PAGE_BYTES = 1_024
"""The SQLite page size. Most chunks are small, so larger pages would be half empty."""
FILE_SHARE, FULL_SHARE, LOG_SHARE = 0.9, 0.82, 0.015
"""Shares of `bytes_max`: the file's size limit, the eviction threshold, and the WAL checkpoint threshold."""
FOLD_SHARE = 0.001
"""Downsampling commits once its new chunks reach this share of `bytes_max`, which keeps the WAL small."""
FOLDS_A_ROUND = 25
EVICTIONS_A_ROUND = 25
APPLICATION_ID = 0x64776448
FORMAT = 1
_SCHEMA = """
CREATE TABLE journal (at INTEGER NOT NULL, samples BLOB NOT NULL) STRICT;
CREATE TABLE timeline (one INTEGER PRIMARY KEY, last REAL NOT NULL, ahead REAL NOT NULL) STRICT;
CREATE TABLE chunks (
    step INTEGER NOT NULL,
    metric TEXT NOT NULL,
    start INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    folded INTEGER NOT NULL DEFAULT 0,  -- the next resolution holds what this chunk holds
    chunk BLOB NOT NULL
) STRICT;
CREATE INDEX chunks_by_metric ON chunks (step, metric, start, bytes);
CREATE INDEX chunks_to_fold ON chunks (step, start) WHERE NOT folded;
"""
_INSERT = "INSERT INTO chunks (step, metric, start, bytes, chunk) VALUES (?, ?, ?, ?, ?)"
_DUE = """
SELECT start - start % ?1 AS stretch, metric FROM chunks INDEXED BY chunks_to_fold
WHERE step = ?2 AND NOT folded AND start < ?3 GROUP BY stretch, metric ORDER BY stretch LIMIT ?4
"""
_UNFOLDED = "WHERE step = ? AND metric = ? AND start >= ? AND start < ? AND NOT folded"

_log = structlog.get_logger("dwd.observability")


class Archive:
    """The history file, which is opened on first use. Any method may raise StorageFailed, and can be retried.

    `on_evicted` receives the number of chunks that were deleted early for lack of space.
    """

    def __init__(
        self, path: Path, *, on_evicted: Callable[[int], None], vfs: str = "", bytes_max: int = BYTES_MAX
    ) -> None:
        self.saved_until = 0
        """The time up to which this process has saved its completed chunks to the file."""
        self.used_bytes = 0
        self.is_folding = False
        """True while downsampling has a backlog."""
        self._on_evicted = on_evicted
        self._path = path
        self._vfs = vfs
        self._bytes_max = bytes_max
        self._connection: apsw.Connection | None = None
        self._recovered = False

    def read_timeline(self) -> tuple[float, float]:
        """Returns the time of the last sample, and how many seconds that time was ahead of the wall clock."""
        with self._connect() as db:
            last, ahead = db.execute("SELECT last, ahead FROM timeline").fetchone() or (0.0, 0.0)
        return last, ahead

    def recover(self) -> None:
        """Converts the samples that an earlier process left in the journal into chunks."""
        if self._recovered:
            return
        with self._connect() as db:
            stretches: list[Stretch] = []
            for at, packed in db.execute("SELECT at, samples FROM journal ORDER BY at, rowid"):
                if not stretches or at >= stretches[-1].end:
                    stretches.append(Stretch(start=at))
                with suppress(Corrupt):
                    run_to_completion(stretches[-1].put(at, unpack_samples(packed)))
            for stretch in stretches:
                self._save_stretch(db, stretch)
        self._recovered = True

    def keep(self, stretches: Iterable[Stretch]) -> None:
        """Saves the chunks of each stretch (a completed time range) that is not yet saved.

        The samples of these stretches are then deleted from the journal.
        """
        self.recover()
        with self._connect() as db:
            for stretch in stretches:
                if stretch.end > self.saved_until:
                    self._save_stretch(db, stretch)
                    self.saved_until = stretch.end

    def append(self, at: int, samples: Mapping[str, Sample], ahead: float) -> None:
        """Stores a sample, then does a bounded amount of downsampling and expiry.

        `at` is the sample's time in Unix seconds. `ahead` is how many seconds that time is ahead of the wall clock.
        """
        self.extend([(at, samples)], at, ahead)

    def extend(self, slots: Iterable[tuple[int, Mapping[str, Sample]]], at: int, ahead: float) -> None:
        """Stores several samples like `append`, in one transaction. `at` is the newest sample's time."""
        with self._connect() as db:
            rows = [(start, pack_samples(samples)) for start, samples in slots]
            self._make_room(db, sum(len(packed) for _, packed in rows))
            with _transaction(db):
                db.executemany("INSERT INTO journal VALUES (?, ?)", rows)
                db.execute("REPLACE INTO timeline VALUES (1, ?, ?)", (at, ahead))
            if self._downsample_due(db, at):
                _delete_expired(db)

    def drop_after(self, at: int) -> None:
        """Deletes the data after `at`, which was recorded while the clock was ahead."""
        with self._connect() as db, _transaction(db):
            db.execute("DELETE FROM journal WHERE at > ?; DELETE FROM chunks WHERE start > ?", (at, at))
            for finer, coarser in pairwise(RESOLUTIONS):  # these stretches seemed to have passed, and have not
                start = at - at % coarser.stretch
                db.execute("DELETE FROM chunks WHERE step = ? AND start >= ?", (coarser.step, start))
                db.execute("UPDATE chunks SET folded = 0 WHERE step = ? AND start >= ?", (finer.step, start))
        self.saved_until, self._recovered = 0, False

    def chunks(self, metric: str, resolution: Resolution, since: float, until: float) -> Iterator[tuple[Chunk, float]]:
        """Yields the chunks in a time range, oldest first, each with the time up to which it should be used.

        Coarser chunks cover times too old for `resolution`, and finer chunks cover times not yet downsampled.
        """
        with self._connect() as db:
            chosen: list[tuple[int, int, float]] = []
            oldest = math.inf
            for level, coarser in pairwise((*RESOLUTIONS, RESOLUTIONS[-1])):
                rows = db.execute(
                    "SELECT start, rowid FROM chunks WHERE step = ? AND metric = ? AND start > ? AND start < ?"
                    " AND (? OR NOT folded)",
                    (level.step, metric, since - level.stretch, min(until, oldest), level.step >= resolution.step),
                )
                chosen += [(start, row, oldest) for start, row in rows]
                if level.step >= resolution.step:
                    first = db.execute(
                        "SELECT min(start) FROM chunks WHERE step = ? AND metric = ?", (level.step, metric)
                    ).get
                    if first:  # the coarser slot around it holds the same increases, so it is left out whole
                        oldest = min(oldest, first - first % coarser.step)
            for _, row, counts_until in sorted(chosen):
                for chunk in _read_chunks(db, [row]):
                    yield chunk, counts_until

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            with suppress(apsw.Error):
                connection.close()

    def _save_stretch(self, db: apsw.Connection, stretch: Stretch) -> None:
        rows = [_pack_row(metric, chunk) for metric, chunk in stretch.chunks.items()]
        self._make_room(db, sum(row[3] for row in rows))
        with _transaction(db):
            db.execute("DELETE FROM journal WHERE at < ?", (stretch.end,))
            db.executemany(_INSERT, rows)

    def _downsample_due(self, db: apsw.Connection, now: int) -> bool:
        """Downsamples some chunks whose stretch has ended. Returns whether it is time to expire chunks."""
        left = FOLDS_A_ROUND
        for finer, coarser in pairwise(RESOLUTIONS):
            due: list[Any] = db.execute(
                _DUE, (coarser.stretch, finer.step, now - now % coarser.stretch, left)
            ).fetchall()
            self._downsample_chunks(db, due, finer, coarser)
            left -= len(due)
            self.is_folding = not left
            if self.is_folding:
                return False
        return left < FOLDS_A_ROUND or now % FINEST.stretch == 0

    def _downsample_chunks(
        self, db: apsw.Connection, due: list[tuple[int, str]], finer: Resolution, coarser: Resolution
    ) -> None:
        """Downsamples several metrics in each transaction, because small chunks share pages."""
        sources, new_rows = [], []
        for number, (start, metric) in enumerate(due, 1):
            sources.append((finer.step, metric, start, start + coarser.stretch))
            rows = [row for (row,) in db.execute(f"SELECT rowid FROM chunks {_UNFOLDED}", sources[-1])]
            new_rows.append(_pack_row(metric, downsample(_read_chunks(db, rows), coarser, start)))
            size = sum(row[3] for row in new_rows)
            if number == len(due) or size >= self._bytes_max * FOLD_SHARE:
                self._make_room(db, size)
                with _transaction(db):
                    db.executemany(f"UPDATE chunks SET folded = 1 {_UNFOLDED}", sources)
                    db.executemany(_INSERT, new_rows)
                sources, new_rows = [], []

    def _make_room(self, db: apsw.Connection, needed_bytes: int) -> None:
        """Evicts chunks to make room for `needed_bytes`.

        It picks the resolution that most exceeds its share of the file, and deletes the oldest chunks of the largest
        metric there. A stretch is deleted whole: a restart splits it within a coarser slot, and `chunks` cannot use
        part of such a slot.
        """
        for _ in range(EVICTIONS_A_ROUND):
            self.used_bytes = (db.pragma("page_count") - db.pragma("freelist_count")) * PAGE_BYTES
            if self.used_bytes + needed_bytes <= self._bytes_max * FULL_SHARE:
                return
            sizes = dict(db.execute("SELECT step, sum(bytes) FROM chunks GROUP BY step"))
            level = max(RESOLUTIONS, key=lambda resolution: sizes.get(resolution.step, 0) / resolution.share)
            largest = "SELECT metric, count(*) FROM chunks WHERE step = ? GROUP BY metric ORDER BY sum(bytes) DESC"
            metric, count = db.execute(f"{largest} LIMIT 1", (level.step,)).fetchone() or ("", 0)
            db.execute(
                "DELETE FROM chunks WHERE step = ?1 AND metric = ?2 AND start < (SELECT start - start % ?3 + ?3"
                " FROM chunks WHERE step = ?1 AND metric = ?2 ORDER BY start LIMIT 1 OFFSET ?4)",
                (level.step, metric, level.stretch, count // 20),
            )
            self._on_evicted(db.changes())

    @contextmanager
    def _connect(self) -> Iterator[apsw.Connection]:
        try:
            if self._connection is None:
                reload_wal(OsFiles(), self._path)
                self._connection = apsw.Connection(str(self._path), vfs=self._vfs or None)
                try:
                    self._prepare(self._connection)
                except BaseException:
                    self.close()
                    raise
            yield self._connection
        except (apsw.CorruptError, apsw.NotADBError, UnicodeError) as error:
            self._delete_corrupt_file(error)
            raise _build_storage_error(self._path, error) from error
        except apsw.Error as error:
            if isinstance(error, apsw.IOError):
                self.close()  # the next use reads the WAL from the disk
            raise _build_storage_error(self._path, error) from error

    def _prepare(self, db: apsw.Connection) -> None:
        pages = self._bytes_max / PAGE_BYTES
        db.pragma("page_size", PAGE_BYTES)
        db.pragma("locking_mode", "EXCLUSIVE")
        db.pragma("journal_mode", "WAL")
        # Only checkpoints sync. A power failure loses the last minutes, but leaves the file intact.
        db.pragma("synchronous", "NORMAL")
        db.pragma("cache_size", 512)
        db.pragma("max_page_count", int(pages * FILE_SHARE))
        install_checkpoint_hook(db, max(1, int(pages * LOG_SHARE)))
        db.pragma("journal_size_limit", int(self._bytes_max * LOG_SHARE))
        version = db.pragma("user_version")
        if version == 0:
            with _transaction(db):
                db.execute(_SCHEMA)
                db.pragma("application_id", APPLICATION_ID)
                db.pragma("user_version", FORMAT)
        elif version != FORMAT:
            raise _build_storage_error(
                self._path, f"it has format {version}, but this release supports formats up to {FORMAT}"
            )

    def _delete_corrupt_file(self, error: Exception) -> None:
        _log.warning(
            "the metrics history is corrupt; starting a new one",
            path=str(self._path),
            error=str(error),
            hint="check the disk",
        )
        self.close()
        self.saved_until = self.used_bytes = 0
        for suffix in ("-wal", ""):
            with suppress(OSError):
                Path(f"{self._path}{suffix}").unlink()


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    """Runs a transaction, and rolls it back after an error only if it is still open.

    SQLite rolls back by itself on a full disk. A second rollback would fail and hide the original error.
    """
    db.execute("BEGIN")
    try:
        yield
        db.execute("COMMIT")
    finally:
        if db.in_transaction:
            db.execute("ROLLBACK")


def _pack_row(metric: str, chunk: Chunk) -> tuple[int, str, int, int, bytes]:
    packed = pack_chunk(chunk)
    return chunk.step, metric, chunk.start, len(packed), packed


def _read_chunks(db: apsw.Connection, rows: Iterable[int]) -> Iterator[Chunk]:
    for row in rows:
        try:
            yield unpack_chunk(db.execute("SELECT chunk FROM chunks WHERE rowid = ?", (row,)).get or b"")
        except Corrupt as error:
            _log.warning("dropped a chunk of the metrics history", error=error.message, hint="check the disk")
            db.execute("DELETE FROM chunks WHERE rowid = ?", (row,))


def _delete_expired(db: apsw.Connection) -> None:
    for resolution in RESOLUTIONS:
        first_kept = db.execute(
            "SELECT DISTINCT start - start % ? AS stretch FROM chunks WHERE step = ? ORDER BY stretch DESC"
            " LIMIT 1 OFFSET ?",
            (resolution.stretch, resolution.step, math.ceil(resolution.kept / resolution.stretch) - 1),
        ).get
        db.execute(
            "DELETE FROM chunks WHERE step = ? AND start < ? AND (folded OR ?)",
            (resolution.step, first_kept or 0, resolution is RESOLUTIONS[-1]),
        )


def _build_storage_error(path: Path, why: object) -> StorageFailed:
    return StorageFailed(
        "metrics.disk",
        f"cannot use the metrics history in {path}: {why}",
        hint=(
            "free space on the disk or repair it; meanwhile the node keeps serving, with 30 minutes of history in "
            "memory"
        ),
    )
