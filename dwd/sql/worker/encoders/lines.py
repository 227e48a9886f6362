"""JSON and CSV. DuckDB makes one line of each row, and the lines lie end to end in Arrow's buffer.

Source: RFC 8259, RFC 4180.
"""

from __future__ import annotations

import re

import pyarrow as pa
from duckdb import CaseExpression, ConstantExpression, DuckDBPyRelation, Expression, FunctionExpression
from duckdb.sqltypes import DOUBLE, VARCHAR

from dwd.sql.worker.encoders.base import columns_of

_STRING_OR_NOT_FINITE = re.compile(rb'("(?:[^"\\]++|\\.)*+")|(NaN|-?Infinity)')
_NEEDS_QUOTES = r'^$|[",\r\n]'
"""An empty text is quoted, which tells it from NULL."""


class JsonEncoder:
    """Integers and decimals keep all their digits. JSON has no NaN and no infinity, so those become strings."""

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        values = (
            # Widened directly, the FLOAT 0.1 would be written as 0.10000000149011612.
            column.cast(VARCHAR).cast(DOUBLE) if kind.id == "float" else column
            for column, kind in zip(columns_of(relation), relation.types, strict=True)
        )
        return relation.project(_line(FunctionExpression("json_array", *values), "\n"))

    def encode(self, batch: pa.RecordBatch) -> bytes:
        lines = _joined(batch)
        if b"NaN" in lines or b"Infinity" in lines:
            return _STRING_OR_NOT_FINITE.sub(lambda found: found[1] or b'"%s"' % found[2], lines)
        return lines

    def finish(self) -> bytes:
        return b""


class CsvEncoder:
    """Each value is written as a cast to VARCHAR gives it."""

    def __init__(self) -> None:
        self._names = b""

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        self._names = f"{','.join(map(_quoted_name, relation.columns))}\r\n".encode()
        fields = (_field(column.cast(VARCHAR)) for column in columns_of(relation))
        return relation.project(_line(FunctionExpression("concat_ws", ConstantExpression(","), *fields), "\r\n"))

    def encode(self, batch: pa.RecordBatch) -> bytes:
        return self.finish() + _joined(batch)

    def finish(self) -> bytes:
        names, self._names = self._names, b""
        return names


def _line(text: Expression, ending: str) -> Expression:
    return FunctionExpression("concat", text, ConstantExpression(ending))


def _field(text: Expression) -> Expression:
    quote = ConstantExpression('"')
    doubled = FunctionExpression("replace", text, quote, ConstantExpression('""'))
    special = FunctionExpression("regexp_matches", text, ConstantExpression(_NEEDS_QUOTES))
    return CaseExpression(special, FunctionExpression("concat", quote, doubled, quote)).otherwise(_line(text, ""))


def _quoted_name(name: str) -> str:
    return '"{}"'.format(name.replace('"', '""')) if re.search(_NEEDS_QUOTES, name) else name


def _joined(batch: pa.RecordBatch) -> bytes:
    """Source: Arrow columnar format, "Variable-size Binary Layout"."""
    lines = batch.column(0)
    _, offsets, data = lines.buffers()
    if offsets is None or data is None:
        return b""
    starts = memoryview(offsets).cast("B").cast("i")
    return bytes(memoryview(data)[starts[lines.offset] : starts[lines.offset + len(lines)]])
