"""The history on disk: one SQLite file of bounded size. One thread at a time uses it.

Each sample is appended to `journal`. When a stretch closes, its blocks go to `blocks` and its samples are deleted.
Samples that a process left behind become blocks at the next start.

Invariants:
* the file and its write-ahead log together stay below `bytes_max`;
* every gain is in the blocks of exactly one tier that are not `folded`, until the coarsest tier lets it go;
* age is counted in stretches that were recorded, so no step of the clock deletes anything.

Hazard: the history is no authority. A damaged block is a gap, and a damaged file is begun anew.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import pairwise
from pathlib import Path

import apsw
import structlog

from dwd.base.errors import Corrupt, StorageFailed
from dwd.base.units import MIB
from dwd.base.work import finish
from dwd.observability.history.columns import Block, Sample
from dwd.observability.history.packing import pack_block, pack_samples, unpack_block, unpack_samples
from dwd.observability.history.recent import Stretch
from dwd.observability.history.tiers import FINEST, TIERS, Tier, downsample

BYTES_MAX = 64 * MIB
PAGE_BYTES = 1_024
"""Most blocks are small, and larger pages would be half empty."""
FILE_SHARE, FULL_SHARE, LOG_SHARE = 0.9, 0.82, 0.015
"""Of `bytes_max`: what the file may reach, from where on old blocks are let go, and when the log is checkpointed."""
FOLDS_A_ROUND = 25
EVICTIONS_A_ROUND = 25
APPLICATION_ID = 0x64776448
SCHEMA_VERSION = 1
_SCHEMA = """
CREATE TABLE journal (at INTEGER NOT NULL, samples BLOB NOT NULL) STRICT;
CREATE TABLE timeline (one INTEGER PRIMARY KEY, last REAL NOT NULL, ahead REAL NOT NULL) STRICT;
CREATE TABLE blocks (
    step INTEGER NOT NULL,
    metric TEXT NOT NULL,
    start INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    folded INTEGER NOT NULL DEFAULT 0,  -- the next tier holds what this block holds
    block BLOB NOT NULL
) STRICT;
CREATE INDEX blocks_by_metric ON blocks (step, metric, start, bytes);
CREATE INDEX blocks_to_fold ON blocks (step, start) WHERE NOT folded;
"""

_log = structlog.get_logger("dwd.observability")


class Archive:
    """The file is opened at its first use. Every method raises StorageFailed, and may be called again after that.

    `on_evicted` is told how many blocks went before their time, for want of room.
    """

    def __init__(
        self, path: Path, *, on_evicted: Callable[[int], None], vfs: str = "", bytes_max: int = BYTES_MAX
    ) -> None:
        self.saved_until = 0
        """The stretches of this process that end by then are in the file."""
        self.used_bytes = 0
        self._on_evicted = on_evicted
        self._path = path
        self._vfs = vfs
        self._bytes_max = bytes_max
        self._connection: apsw.Connection | None = None
        self._recovered = False

    def timeline(self) -> tuple[float, float]:
        """Returns the time of the last sample, and how far that was ahead of the clock."""
        with self._using() as db:
            last, ahead = db.execute("SELECT last, ahead FROM timeline").fetchone() or (0.0, 0.0)
        return last, ahead

    def recover(self) -> None:
        """Makes blocks of the samples that an earlier process left in the journal."""
        if self._recovered:
            return
        with self._using() as db, db:
            stretches: list[Stretch] = []
            for at, packed in db.execute("SELECT at, samples FROM journal ORDER BY at, rowid"):
                if not stretches or at >= stretches[-1].end:
                    stretches.append(Stretch(start=at))
                with suppress(Corrupt):
                    finish(stretches[-1].put(at, unpack_samples(packed)))
            db.execute("DELETE FROM journal")
            for stretch in stretches:
                _insert(db, stretch.blocks.items())
        self._recovered = True

    def save(self, at: int, samples: Mapping[str, Sample], closed: Sequence[Stretch], ahead: float) -> None:
        """Keeps a sample and the stretches that are not kept yet. Then it does a bounded piece of the upkeep."""
        self.recover()
        with self._using() as db:
            self._evict(db)
            for stretch in closed:
                if stretch.end > self.saved_until:
                    with db:
                        db.execute("DELETE FROM journal WHERE at < ?", (stretch.end,))
                        _insert(db, stretch.blocks.items())
                    self.saved_until = stretch.end
            with db:
                db.execute("INSERT INTO journal VALUES (?, ?)", (at, pack_samples(samples)))
                db.execute("REPLACE INTO timeline VALUES (1, ?, ?)", (at, ahead))
            if _fold(db, at):
                _expire(db)

    def drop_after(self, at: int) -> None:
        """Forgets what was recorded under a clock that was ahead."""
        with self._using() as db, db:
            db.execute("DELETE FROM journal WHERE at > ?1; DELETE FROM blocks WHERE start > ?1", (at,))
        self.saved_until, self._recovered = 0, False

    def blocks(self, metric: str, tier: Tier, since: float, until: float) -> Iterator[tuple[Block, float]]:
        """Yields the blocks between two times, the oldest first, each with the time up to which it counts.

        Coarser tiers stand in where `tier` does not reach back, and finer ones where it has not been made yet.
        """
        with self._using() as db:
            chosen: list[tuple[int, int, float]] = []
            oldest = math.inf
            for one in TIERS:
                rows = db.execute(
                    "SELECT start, rowid FROM blocks WHERE step = ? AND metric = ? AND start > ? AND start < ?"
                    " AND (? OR NOT folded)",
                    (one.step, metric, since - one.stretch, min(until, oldest), one.step >= tier.step),
                )
                chosen += [(start, row, oldest) for start, row in rows]
                if one.step >= tier.step:
                    first = db.execute(
                        "SELECT min(start) FROM blocks WHERE step = ? AND metric = ?", (one.step, metric)
                    )
                    oldest = min(oldest, first.get or math.inf)
            for _, row, counts_until in sorted(chosen):
                for block in _unpacked(db, [row]):
                    yield block, counts_until

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            with suppress(apsw.Error):
                connection.close()

    def _evict(self, db: apsw.Connection) -> None:
        """Makes room at the cost of the largest metric in the tier that is furthest over its share."""
        for _ in range(EVICTIONS_A_ROUND):
            self.used_bytes = (db.pragma("page_count") - db.pragma("freelist_count")) * PAGE_BYTES
            if self.used_bytes <= self._bytes_max * FULL_SHARE:
                return
            sizes = dict(db.execute("SELECT step, sum(bytes) FROM blocks GROUP BY step"))
            step = max(TIERS, key=lambda tier: sizes.get(tier.step, 0) / tier.share).step
            largest = "SELECT metric, count(*) FROM blocks WHERE step = ? GROUP BY metric ORDER BY sum(bytes) DESC"
            metric, count = db.execute(f"{largest} LIMIT 1", (step,)).fetchone() or ("", 0)
            db.execute(
                "DELETE FROM blocks WHERE rowid IN"
                " (SELECT rowid FROM blocks WHERE step = ? AND metric = ? ORDER BY start LIMIT ?)",
                (step, metric, count // 20 + 1),
            )
            self._on_evicted(db.changes())

    @contextmanager
    def _using(self) -> Iterator[apsw.Connection]:
        try:
            if self._connection is None:
                self._connection = apsw.Connection(str(self._path), vfs=self._vfs or None)
                try:
                    self._prepare(self._connection)
                except BaseException:
                    self.close()
                    raise
            yield self._connection
        except (apsw.CorruptError, apsw.NotADBError, apsw.SQLError, UnicodeError) as error:
            self._begin_anew(error)
            raise _failed(self._path, error) from error
        except apsw.Error as error:
            raise _failed(self._path, error) from error

    def _prepare(self, db: apsw.Connection) -> None:
        pages = self._bytes_max / PAGE_BYTES
        db.pragma("page_size", PAGE_BYTES)
        db.pragma("locking_mode", "EXCLUSIVE")
        db.pragma("journal_mode", "WAL")
        # Only checkpoints sync. A loss of power takes the last minutes, and leaves the file whole.
        db.pragma("synchronous", "NORMAL")
        db.pragma("cache_size", 512)
        db.pragma("max_page_count", int(pages * FILE_SHARE))
        db.pragma("wal_autocheckpoint", max(1, int(pages * LOG_SHARE)))
        db.pragma("journal_size_limit", int(self._bytes_max * LOG_SHARE))
        version = db.pragma("user_version")
        if version == 0:
            with db:
                db.execute(_SCHEMA)
                db.pragma("application_id", APPLICATION_ID)
                db.pragma("user_version", SCHEMA_VERSION)
        elif version != SCHEMA_VERSION:
            raise _failed(self._path, f"it has format {version}, and this dwd reads {SCHEMA_VERSION}")

    def _begin_anew(self, error: Exception) -> None:
        _log.warning("the history of metrics is damaged, and is begun anew", path=str(self._path), error=str(error))
        self.close()
        self.saved_until = self.used_bytes = 0
        for suffix in ("-wal", ""):
            with suppress(OSError):
                Path(f"{self._path}{suffix}").unlink()


def _insert(db: apsw.Connection, blocks: Iterable[tuple[str, Block]]) -> None:
    for metric, block in blocks:
        packed = pack_block(block)
        db.execute(
            "INSERT INTO blocks (step, metric, start, bytes, block) VALUES (?, ?, ?, ?, ?)",
            (block.step, metric, block.start, len(packed), packed),
        )


def _unpacked(db: apsw.Connection, rows: Iterable[int]) -> Iterator[Block]:
    for row in rows:
        try:
            yield unpack_block(db.execute("SELECT block FROM blocks WHERE rowid = ?", (row,)).get or b"")
        except Corrupt as error:
            _log.warning("a block of the history of metrics is dropped", error=error.message)
            db.execute("DELETE FROM blocks WHERE rowid = ?", (row,))


def _fold(db: apsw.Connection, now: int) -> bool:
    """Makes some of the coarser blocks whose stretch has passed. Tells whether it has just made the last of them."""
    left = FOLDS_A_ROUND
    for finer, coarser in pairwise(TIERS):
        due = db.execute(
            "SELECT start - start % ?1 AS stretch, metric, group_concat(rowid) FROM blocks INDEXED BY blocks_to_fold"
            " WHERE step = ?2 AND NOT folded AND start < ?3 GROUP BY stretch, metric ORDER BY stretch LIMIT ?4",
            (coarser.stretch, finer.step, now - now % coarser.stretch, left),
        ).fetchall()
        for start, metric, listed in due:
            rows = [int(row) for row in str(listed).split(",")]
            with db:
                _insert(db, [(str(metric), downsample(_unpacked(db, rows), coarser, int(str(start))))])
                db.executemany("UPDATE blocks SET folded = 1 WHERE rowid = ?", [(row,) for row in rows])
        left -= len(due)
        if not left:
            return False
    return left < FOLDS_A_ROUND or now % FINEST.stretch == 0


def _expire(db: apsw.Connection) -> None:
    for tier in TIERS:
        first_kept = db.execute(
            "SELECT DISTINCT start - start % ? AS stretch FROM blocks WHERE step = ? ORDER BY stretch DESC"
            " LIMIT 1 OFFSET ?",
            (tier.stretch, tier.step, math.ceil(tier.kept / tier.stretch) - 1),
        ).get
        db.execute(
            "DELETE FROM blocks WHERE step = ? AND start < ? AND (folded OR ?)",
            (tier.step, first_kept or 0, tier is TIERS[-1]),
        )


def _failed(path: Path, why: object) -> StorageFailed:
    return StorageFailed(
        "metrics.disk",
        f"the history of metrics in {path} cannot be used: {why}",
        hint="the node serves on and keeps half an hour in memory; make room on that disk, or mend it",
    )
