"""Registers a query's system tables with DuckDB, and describes their scans for EXPLAIN.

The daemon sends the rows in encoded batches called pages. `dwd.features.sql.core.pages` defines their format. They
become Arrow record batches without a Python object per row.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.compute as pc

from dwd.base.units import format_instant, join_first_few
from dwd.features.sql.core.answers import Column
from dwd.features.sql.core.pages import BETWEEN, ITEM, NULL, split_page
from dwd.features.sql.core.ranges import Range, decode_time_bound, prefix_range
from dwd.features.sql.core.scans import EVERY_ROW, Scan, encode_scan
from dwd.features.sql.core.tables import INTEGER, LIST, MAP, NUMBER, TEXT, TIME, TRUTH
from dwd.features.sql.guard.checked import Checked
from dwd.features.sql.worker.tables.constants import Constants
from dwd.features.sql.worker.tables.pushdown import plan_scan
from dwd.meta.core.shard.ranges import LAST

PAGES_BEFORE_AHEAD = 4
"""The number of pages read before prefetching starts. If LIMIT ends a scan earlier, no page is fetched in vain."""
_TYPES: Mapping[str, pa.DataType] = {
    TEXT: pa.string(),
    INTEGER: pa.int64(),
    NUMBER: pa.float64(),
    TRUTH: pa.bool_(),
    TIME: pa.timestamp("ms", tz="UTC"),
    LIST: pa.list_(pa.string()),
    MAP: pa.map_(pa.string(), pa.string()),
}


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


class Stream:
    """An Arrow stream for DuckDB. Each read starts a new scan, because a consumed stream would appear empty."""

    def __init__(self, columns: Iterable[Column], pages: Callable[[], Iterable[bytes]]) -> None:
        self._columns, self._pages = tuple(columns), pages
        self._schema = pa.schema([(column.name, _TYPES[column.type]) for column in self._columns])

    def __arrow_c_schema__(self) -> object:
        return self._schema.__arrow_c_schema__()

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        reader: Any = pa.RecordBatchReader.from_batches(
            self._schema, map(self._decode_page, _read_ahead(self._pages()))
        )
        return reader.__arrow_c_stream__(requested_schema)

    def _decode_page(self, page: bytes) -> pa.RecordBatch:
        rows, written = split_page(page)
        arrays = [_decode_column(cells, column.type) for cells, column in zip(written, self._columns, strict=True)]
        whole = [cells if len(cells) == rows else pa.repeat(cells[0], rows) for cells in arrays]
        return pa.RecordBatch.from_arrays(whole, schema=self._schema)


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


def _read_ahead(pages: Iterable[bytes]) -> Iterator[bytes]:
    """Yields pages, prefetching the next one from the daemon."""
    rest = iter(pages)
    yield from islice(rest, PAGES_BEFORE_AHEAD)
    thread = ThreadPoolExecutor(1)  # nothing waits for it to end: the process ends with the query
    coming = thread.submit(next, rest, b"")
    while page := coming.result():
        coming = thread.submit(next, rest, b"")
        yield page


def _decode_column(written: bytes, kind: str) -> Any:
    cells = _split(pa.array([written], pa.binary()), BETWEEN).flatten()
    if NULL in written:
        cells = pc.if_else(pc.equal(cells, pa.scalar(NULL)), pa.scalar(None, pa.binary()), cells)
    if kind == LIST:
        return pc.list_slice(_split(cells, ITEM), 1).cast(_TYPES[LIST])
    if kind == MAP:
        items = _split(cells, ITEM)
        keys, values = (pc.list_slice(items, first, step=2).cast(_TYPES[LIST]) for first in (1, 2))
        return pa.MapArray.from_arrays(keys.offsets, keys.values, values.values, mask=cells.is_null())
    texts = cells.cast(pa.string())
    return (texts.cast(pa.int64()) if kind == TIME else texts).cast(_TYPES[kind])


def _split(cells: Any, mark: bytes) -> Any:
    return pc.call_function("split_pattern", [cells], pc.SplitPatternOptions(mark))  # type: ignore[arg-type]
