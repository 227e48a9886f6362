"""Answers queries about SLO counters. Before their tables exist, it answers as if nothing was counted."""

from __future__ import annotations

from dwd.meta.core.control.slo_counters.commands import (
    QUARTER,
    Dimension,
    ListTallies,
    SeriesSums,
    SumTallies,
    TallyCause,
    TallyRow,
    TallyRowsAnswer,
    TallySpan,
    TallySum,
    TallySumsAnswer,
)
from dwd.meta.core.control.slo_counters.table import VERSION
from dwd.meta.core.tx import Reader, has_version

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


def answer(reader: Reader, query: SumTallies | ListTallies) -> TallySumsAnswer | TallyRowsAnswer:
    kept = has_version(reader, VERSION)
    if isinstance(query, ListTallies):
        return _rows(reader, query) if kept else TallyRowsAnswer()
    nothing = SeriesSums(since=0, sums=(TallySum(),) * len(query.spans))
    return TallySumsAnswer(series=tuple(_sums(reader, one, query.spans) if kept else nothing for one in query.series))


def _sums(reader: Reader, series: str, spans: tuple[TallySpan, ...]) -> SeriesSums:
    first = reader.row("SELECT first FROM tallies WHERE series = ? AND width = ? ORDER BY start", (series, QUARTER))
    return SeriesSums(since=first[0] if first else 0, sums=tuple(_sum(reader, series, span) for span in spans))


def _sum(reader: Reader, series: str, span: TallySpan) -> TallySum:
    row = reader.row(_SUM, (series, span.width, span.start, span.end))
    if row is None or row[0] is None:
        return TallySum()
    total, bad, excluded, excluded_bad = row
    return TallySum(total=total - excluded, bad=bad - excluded_bad, excluded_total=excluded, excluded_bad=excluded_bad)


def _rows(reader: Reader, query: ListTallies) -> TallyRowsAnswer:
    found = reader.rows(_ROWS, (query.series, QUARTER, query.start, query.end))
    rows = tuple(
        TallyRow(start=start, total=total, bad=bad, first_bad=first_bad, last_bad=last_bad)
        for start, total, bad, first_bad, last_bad in found
    )
    causes = tuple(
        TallyCause(dimension=dimension, name=name, bad=bad)
        for dimension in Dimension
        for name, bad in reader.rows(_CAUSES, (query.series, query.start, query.end, dimension, query.causes))
    )
    return TallyRowsAnswer(rows=rows, causes=causes)
