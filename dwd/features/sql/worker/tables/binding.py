"""Registers a query's system tables with DuckDB, and describes their scans for EXPLAIN."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial

import duckdb

from dwd.base.units import format_instant, join_first_few
from dwd.features.sql.core.ranges import Range, decode_time_bound, prefix_range
from dwd.features.sql.core.scans import EVERY_ROW, Scan, encode_scan
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.worker.tables.arrow import Stream
from dwd.features.sql.worker.tables.constants import Constants
from dwd.features.sql.worker.tables.pushdown import plan_scan
from dwd.meta.core.shard.ranges import LAST


def bind_tables(
    connection: duckdb.DuckDBPyConnection, checked: Checked, pages: Callable[[bytes], Iterable[bytes]]
) -> tuple[str, ...]:
    """Registers the query's system tables with DuckDB, and returns the lines that describe their scans in EXPLAIN.

    `pages` takes an encoded scan request, and returns the scanned rows as encoded batches.
    """
    lines: list[str] = []
    for table, scan in zip(checked.tables, _plan_scans(connection, checked), strict=True):
        columns = (column for column in table.columns if column.name in scan.columns)
        connection.register(table.name, Stream(columns, partial(pages, encode_scan(scan))))
        lines += (f"Scan of {table.name}", f"  columns: {', '.join(scan.columns)}", *_describe_filter(scan))
    return tuple(lines)


def _plan_scans(connection: duckdb.DuckDBPyConnection, checked: Checked) -> list[Scan]:
    if not checked.tables:
        return []
    constants = Constants(connection, checked)
    try:
        return [plan_scan(table, checked.tree, constants) for table in checked.tables]
    except duckdb.Error:  # the query itself will fail at that expression, and say where
        constants.disable_evaluation()
        return [plan_scan(table, checked.tree, constants) for table in checked.tables]


def _describe_filter(scan: Scan) -> list[str]:
    if scan.filter in (EVERY_ROW, ()):
        return [f"  rows:    {'all' if scan.filter else 'none'}"]
    cases = (
        "; ".join(
            f"{column} {join_first_few(_describe_range(column, span) for span in ranges)}"
            for column, ranges in case.items()
        )
        for case in scan.filter
    )
    return [f"  {'or:     ' if number else 'rows:   '} {case}" for number, case in enumerate(cases)]


def _describe_range(column: str, values: Range) -> str:
    def format_value(value: bytes) -> str:
        if column == "time":
            return format_instant(decode_time_bound(value))
        return repr(value.decode(errors="replace"))

    first, end = values
    if values.is_point:
        return f"is {format_value(first)}"
    if column != "time" and values == prefix_range(first):
        return f"starts with {format_value(first)}"
    start = (
        f"after {format_value(first[:-1])}"
        if column != "time" and first.endswith(b"\0")
        else f"from {format_value(first)}"
    )
    stop = (
        f"through {format_value(end[:-1])}"
        if column != "time" and end.endswith(b"\0")
        else f"before {format_value(end)}"
    )
    return " ".join(words for words, wanted in ((start, first), (stop, end != LAST)) if wanted)
