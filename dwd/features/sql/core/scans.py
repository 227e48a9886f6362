"""Defines the request with which a SQL worker process asks the daemon to scan a system table. It is sent as JSON.

Invariant: a filter only narrows the scan, and nothing in a request grants access. A scan may return rows that its
filter excludes. That is harmless, because DuckDB applies the whole WHERE condition again.
"""

import json
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from typing import Any

from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX
from dwd.features.sql.core.catalogue import Table
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.pages import Row
from dwd.features.sql.core.ranges import ALL, Range, Ranges, decode_time_bound, merge_ranges

CASES_MAX = 16
RANGES_MAX = 512
"""The most ranges in a scan's filter, summed over all its alternatives (`Case`) and columns."""
NAMED_MAX = 256
BUCKET_CHARACTERS_MAX = 63
VALUE_BYTES_MAX = KEY_BYTES_MAX + 1

type Case = Mapping[str, Ranges]
"""One alternative of a scan's filter. It matches the rows in which every listed column is within its ranges."""
type Filter = tuple[Case, ...]
"""Matches the rows that match any of its cases."""
EVERY_ROW: Filter = ({},)


@frozen
class Scan:
    table: str
    columns: tuple[str, ...]
    filter: Filter = EVERY_ROW
    named: tuple[str, ...] = ()
    """The buckets that the statement names explicitly.

    The scan needs these names, because the caller's bucket listing omits the buckets of other users.
    """
    distinct: bool = False
    """True if the query ignores duplicate rows."""

    def ranges(self, column: str) -> Ranges:
        return ranges_of(self.filter, column)

    def only(self, column: str) -> str:
        """Returns the value if the filter allows exactly one in this column, and "" otherwise."""
        allowed = self.ranges(column)
        return allowed[0].prefix if len(allowed) == 1 and allowed[0].is_point else ""

    def period(self) -> tuple[int, int]:
        """Returns the half-open range of Unix milliseconds that the filter allows in the `time` column."""
        allowed = self.ranges("time")
        return (decode_time_bound(allowed[0].first), decode_time_bound(allowed[-1].end)) if allowed else (0, 0)


def ranges_of(cases: Iterable[Case], column: str) -> Ranges:
    return merge_ranges(span for case in cases for span in case.get(column, ALL))


def count_ranges(cases: Filter) -> int:
    return sum(len(ranges) for case in cases for ranges in case.values())


def may_be_bucket(name: str) -> bool:
    return name.isascii() and 0 < len(name) <= BUCKET_CHARACTERS_MAX


@frozen(kw_only=False)
class OperatorTable:
    """A system table that only operators may scan."""

    table: Table
    method: str
    """The admin API method whose authorization and auditing apply to a scan, such as "Events/ListEvents"."""
    rows: Callable[[Any, Scan], AsyncGenerator[Iterable[Row]]]
    """Takes the node's context, and yields batches of rows."""
    notice: Callable[[Any], str] | None = None
    """Takes the node's context, and returns a notice for a query that scans the table, or ""."""


def encode_scan(scan: Scan) -> bytes:
    cases = [
        {column: [[first.hex(), end.hex()] for first, end in ranges] for column, ranges in case.items()}
        for case in scan.filter
    ]
    return json.dumps([scan.table, scan.columns, cases, scan.named, scan.distinct]).encode()


def decode_scan(request: bytes, tables: Iterable[Table]) -> Scan:
    """Decodes an untrusted scan request. Raises DwError unless it fits one of the tables and the limits."""
    try:
        name, columns, cases, named, distinct = json.loads(request)
        table = {entry.name: entry for entry in tables}[name]
        known = {column.name for column in table.columns}
        if (
            0 < len(columns) == len(known.intersection(columns))
            and len(cases) <= CASES_MAX
            and count_ranges(cases) <= RANGES_MAX
            and all(column in table.pushed_down for case in cases for column in case)
            and len(named) <= NAMED_MAX
            and all(map(may_be_bucket, named))
        ):
            parsed = tuple(
                {column: merge_ranges(map(_decode_range, ranges)) for column, ranges in case.items()} for case in cases
            )
            return Scan(table=name, columns=tuple(columns), filter=parsed, named=tuple(named), distinct=bool(distinct))
    except ValueError, TypeError, KeyError, AttributeError, RecursionError:
        pass
    raise Failure.INTERNAL.error("the worker requested an invalid scan")


def _decode_range(written: list[str]) -> Range:
    decoded = Range(*map(bytes.fromhex, written))
    if max(map(len, decoded)) > VALUE_BYTES_MAX:
        raise ValueError(decoded)
    return decoded
