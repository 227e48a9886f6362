"""Stores the counters of service level objectives (SLOs) in the control Raft group, from its version 16 on.

There are three tables:

* `tallies` counts all events and bad events for each time series. A row covers `width` seconds: a minute or a quarter
  hour.
* `tally_causes` breaks down each quarter hour's bad events by node, bucket and error code.
* `tally_streams` holds the number of the last batch of counts from each sender (stream).

Invariants:
* A batch is added only once, and batches of different streams give the same sums in any order.
* Quarter-hour rows are limited by number and not by age, so a clock that jumps ahead deletes none.
"""

from dataclasses import replace

from dwd.base import gates
from dwd.base.errors import InvalidArgument
from dwd.base.ids import stamp_ms
from dwd.meta.core.control.slo_counters.commands import (
    MINUTE,
    QUARTER,
    AddTallies,
    Dimension,
    ListTallies,
    SeriesSums,
    SumTallies,
    TallyCause,
    TallyCell,
    TallyRow,
    TallyRowsAnswer,
    TallySpan,
    TallySum,
    TallySumsAnswer,
)
from dwd.meta.core.control.state import check_name
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At, Reader, Tx, has_table, has_version

VERSION = gates.SLO_COUNTERS
MINUTES_KEPT_SECONDS = 7 * 3_600
QUARTERS_MAX = 65 * 96
CAUSES_MAX = 2_000
"""The maximum number of causes stored per series. The causes with the smallest counts are dropped first.

MINUTES_KEPT_SECONDS and QUARTERS_MAX also apply per series.
"""
SERIES_MAX = 64
STREAMS_MAX = 10_000
COUNT_MAX = 1 << 40
"""The bound on each count, so that sums cannot overflow."""
_TABLES = (
    """
    CREATE TABLE tallies (
        series TEXT NOT NULL,
        width INTEGER NOT NULL,            -- seconds: a minute or a quarter of an hour
        start INTEGER NOT NULL,            -- Unix seconds
        excluded INTEGER NOT NULL,
        total INTEGER NOT NULL,
        bad INTEGER NOT NULL,
        seen BLOB NOT NULL,                -- a bit for each second, lowest first; empty unless time is counted
        hit BLOB NOT NULL,
        first INTEGER NOT NULL,            -- the first minute in which anything was counted
        first_bad INTEGER NOT NULL,        -- 0 while nothing is bad
        last_bad INTEGER NOT NULL,
        PRIMARY KEY (series, width, start, excluded)
    ) STRICT, WITHOUT ROWID
    """,
    """
    CREATE TABLE tally_causes (
        series TEXT NOT NULL,
        start INTEGER NOT NULL,            -- of a quarter
        dimension INTEGER NOT NULL,
        name TEXT NOT NULL,
        bad INTEGER NOT NULL,
        PRIMARY KEY (series, start, dimension, name)
    ) STRICT, WITHOUT ROWID
    """,
    """
    CREATE TABLE tally_streams (
        stream TEXT PRIMARY KEY,
        sequence INTEGER NOT NULL,         -- of its last batch
        written INTEGER NOT NULL           -- log index of that batch
    ) STRICT, WITHOUT ROWID
    """,
)
_SUM = """
SELECT sum(total), sum(bad), sum(total * excluded), sum(bad * excluded) FROM tallies
WHERE series = ? AND width = ? AND start >= ? AND start < ?
"""
_ROWS = """
SELECT start, total, bad, first_bad, last_bad FROM tallies
WHERE series = ? AND width = ? AND start >= ? AND start < ? AND NOT excluded ORDER BY start
"""
_CAUSES = """
SELECT name, sum(bad) FROM tally_causes WHERE series = ? AND start >= ? AND start < ? AND dimension = ?
GROUP BY name ORDER BY 2 DESC, name LIMIT ?
"""


def upgrade(tx: Tx) -> None:
    """Creates the SLO counter tables in the control group. Does nothing in other groups."""
    if has_table(tx, "jobs"):
        for table in _TABLES:
            tx.run(table)


def add_slo_counts(tx: Tx, command: AddTallies, at: At) -> Receipt:
    """Adds a batch of SLO counts, unless it was added before. Any DwError is raised before the first write."""
    _check(command)
    known = tx.row("SELECT sequence FROM tally_streams WHERE stream = ?", (command.stream,))
    if known is not None and known[0] >= command.sequence:
        return Receipt(index=at.index, stamp=at.stamp, existed=True)
    tx.run("INSERT OR REPLACE INTO tally_streams VALUES (?, ?, ?)", (command.stream, command.sequence, at.index))
    if known is None:
        oldest = "SELECT stream FROM tally_streams ORDER BY written DESC LIMIT -1 OFFSET ?"
        tx.run(f"DELETE FROM tally_streams WHERE stream IN ({oldest})", (STREAMS_MAX,))
    now = stamp_ms(at.stamp) // 1000 // MINUTE * MINUTE
    for cell in command.cells:
        # Counts from a fast clock would otherwise be missing from every window until their start time.
        _add_minute_counts(tx, cell if cell.start <= now + MINUTE else replace(cell, start=now))
    return Receipt(index=at.index, stamp=at.stamp)


def _check(command: AddTallies) -> None:
    check_name(command.stream, "the name of a stream")
    is_valid = 0 < command.sequence < COUNT_MAX
    for cell in command.cells:
        for name in (cell.series, *(cause.name for cause in cell.causes)):
            check_name(name, "the name of a series or a cause")
        is_valid &= 0 < cell.start < COUNT_MAX and cell.start % MINUTE == 0 and 0 <= cell.bad <= cell.total < COUNT_MAX
        is_valid &= 0 <= cell.seen < 1 << MINUTE and cell.hit & ~cell.seen == 0
    if not is_valid:
        raise InvalidArgument("meta.tallies", "a batch of tallies holds counts that cannot be")


def _add_minute_counts(tx: Tx, cell: TallyCell) -> None:
    if tx.row("SELECT 1 FROM tallies WHERE series = ?", (cell.series,)) is None:
        _evict_idle_series(tx)
    _ = _merge_into_row(tx, cell, MINUTE)
    too_old = (cell.series, MINUTE, cell.start - MINUTES_KEPT_SECONDS)
    tx.run("DELETE FROM tallies WHERE series = ? AND width = ? AND start < ?", too_old)
    newly_bad = _merge_into_row(tx, cell, QUARTER)
    if newly_bad and not cell.excluded:
        _record_causes(tx, cell, newly_bad)


def _merge_into_row(tx: Tx, cell: TallyCell, width: int) -> int:
    """Adds one minute's counts to the row that covers `width` seconds. Returns how much the row's bad count grew."""
    start = cell.start // width * width
    key = (cell.series, width, start, int(cell.excluded))
    old = tx.row(
        "SELECT total, bad, seen, hit, first, first_bad, last_bad FROM tallies "
        "WHERE series = ? AND width = ? AND start = ? AND excluded = ?",
        key,
    )
    total, bad, seen, hit, first, first_bad, last_bad = old or (0, 0, b"", b"", cell.start, 0, 0)
    seen, newly_seen = _merge_bitmaps(seen, cell.seen << (cell.start - start))
    hit, newly_hit = _merge_bitmaps(hit, cell.hit << (cell.start - start))
    newly_bad = cell.bad + newly_hit
    if newly_bad:
        first_bad, last_bad = min(first_bad or cell.start, cell.start), max(last_bad, cell.start)
    counts = (total + cell.total + newly_seen, bad + newly_bad, seen, hit, min(first, cell.start), first_bad, last_bad)
    tx.run("INSERT OR REPLACE INTO tallies VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", (*key, *counts))
    if old is None and width == QUARTER:
        _trim_quarters(tx, cell.series)
    return newly_bad


def _merge_bitmaps(stored: bytes, more: int) -> tuple[bytes, int]:
    """Returns the union of two bitmaps of seconds, and the number of bits that were not yet set in `stored`."""
    before = int.from_bytes(stored, "little")
    after = before | more
    return after.to_bytes((after.bit_length() + 7) // 8, "little"), after.bit_count() - before.bit_count()


def _record_causes(tx: Tx, cell: TallyCell, newly_bad: int) -> None:
    """Adds one minute's bad counts by node, bucket and error code to the totals of its quarter hour.

    Each count is capped at `newly_bad`, because another node may have reported the same seconds.
    """
    start = cell.start // QUARTER * QUARTER
    tx.run_many(
        "INSERT INTO tally_causes VALUES (?, ?, ?, ?, ?) ON CONFLICT DO UPDATE SET bad = bad + excluded.bad",
        [
            (cell.series, start, cause.dimension, cause.name, min(cause.bad, newly_bad))
            for cause in cell.causes
            if cause.bad > 0
        ],
    )
    count = (tx.row("SELECT count(*) FROM tally_causes WHERE series = ?", (cell.series,)) or (0,))[0]
    if count > CAUSES_MAX:
        tx.run(
            "DELETE FROM tally_causes WHERE series = ?1 AND (start, dimension, name) IN (SELECT start, dimension, name "
            "FROM tally_causes WHERE series = ?1 ORDER BY bad, start, dimension, name LIMIT ?2)",
            (cell.series, count - CAUSES_MAX),
        )


def _trim_quarters(tx: Tx, series: str) -> None:
    statement = "SELECT start FROM tallies WHERE series = ? AND width = ? ORDER BY start DESC LIMIT 1 OFFSET ?"
    if (last := tx.row(statement, (series, QUARTER, QUARTERS_MAX))) is not None:
        tx.run("DELETE FROM tallies WHERE series = ? AND width = ? AND start <= ?", (series, QUARTER, last[0]))
        tx.run("DELETE FROM tally_causes WHERE series = ? AND start <= ?", (series, last[0]))


def _evict_idle_series(tx: Tx) -> None:
    """Makes room for one more series by dropping the series that have gone longest without new counts."""
    statement = "SELECT series FROM tallies GROUP BY series ORDER BY max(start) DESC, series LIMIT -1 OFFSET ?"
    for evicted in list(tx.rows(statement, (SERIES_MAX - 1,))):
        tx.run("DELETE FROM tallies WHERE series = ?", evicted)
        tx.run("DELETE FROM tally_causes WHERE series = ?", evicted)


def run_query(reader: Reader, query: SumTallies | ListTallies) -> TallySumsAnswer | TallyRowsAnswer:
    """Answers queries about SLO counters. Before their tables exist, it answers as if nothing was counted."""
    has_tables = has_version(reader, VERSION)
    if isinstance(query, ListTallies):
        return _list_quarters(reader, query) if has_tables else TallyRowsAnswer()
    nothing = SeriesSums(since=0, sums=(TallySum(),) * len(query.spans))
    return TallySumsAnswer(
        series=tuple(_sum_series(reader, name, query.spans) if has_tables else nothing for name in query.series)
    )


def _sum_series(reader: Reader, series: str, spans: tuple[TallySpan, ...]) -> SeriesSums:
    first = reader.row("SELECT first FROM tallies WHERE series = ? AND width = ? ORDER BY start", (series, QUARTER))
    return SeriesSums(since=first[0] if first else 0, sums=tuple(_sum(reader, series, span) for span in spans))


def _sum(reader: Reader, series: str, span: TallySpan) -> TallySum:
    row = reader.row(_SUM, (series, span.width, span.start, span.end))
    if row is None or row[0] is None:
        return TallySum()
    total, bad, excluded, excluded_bad = row
    return TallySum(total=total - excluded, bad=bad - excluded_bad, excluded_total=excluded, excluded_bad=excluded_bad)


def _list_quarters(reader: Reader, query: ListTallies) -> TallyRowsAnswer:
    stored_rows = reader.rows(_ROWS, (query.series, QUARTER, query.start, query.end))
    rows = tuple(
        TallyRow(start=start, total=total, bad=bad, first_bad=first_bad, last_bad=last_bad)
        for start, total, bad, first_bad, last_bad in stored_rows
    )
    causes = tuple(
        TallyCause(dimension=dimension, name=name, bad=bad)
        for dimension in Dimension
        for name, bad in reader.rows(_CAUSES, (query.series, query.start, query.end, dimension, query.causes))
    )
    return TallyRowsAnswer(rows=rows, causes=causes)
