"""Encodes result rows as an Arrow IPC stream, using only types that every Arrow reader supports."""

import io

import duckdb
import pyarrow as pa
from duckdb import DuckDBPyRelation, Expression
from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.features.sql.worker.encoders.base import columns_of, map_leaf_types
from dwd.features.sql.worker.files.expressions import call, case_when

_AS_TEXT = frozenset({"time with time zone", "bit", "bignum", "enum", "interval"})
"""The DuckDB types that are sent as text, because they convert badly to Arrow.

Depending on the type, the conversion would drop the time zone, expose internals, repeat a dictionary, or overflow
undetected.
"""
_HOURS_MAX = 2_562_046
"""The most hours in an interval that Arrow can hold. It stores them as a 64-bit count of nanoseconds."""
_AS_DECIMAL = frozenset({"hugeint", "uhugeint"})
"""Types cast to DECIMAL. The cast rejects 39-digit values, which would silently overflow in Arrow."""


class ArrowEncoder:
    """Encodes rows as an Arrow IPC stream. 128-bit integers, such as integer sums, become DECIMAL(38,0)."""

    _selected: DuckDBPyRelation

    def __init__(self) -> None:
        self._sink = io.BytesIO()
        self._names: list[str] = []
        self._writer: pa.RecordBatchStreamWriter | None = None

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Casts the columns to types that every Arrow reader supports."""
        self._names = relation.columns
        self._selected = relation.project(*map(_cast_losslessly, columns_of(relation), relation.types, strict=True))
        return self._selected

    def encode(self, batch: pa.RecordBatch) -> bytes:
        named = batch.rename_columns(self._names)
        self._writer = self._writer or pa.ipc.new_stream(self._sink, named.schema)
        self._writer.write_batch(named)
        return self._drain_buffer()

    def finish(self) -> bytes:
        if self._writer is None:
            empty = self._selected.limit(0).to_arrow_table().rename_columns(self._names)
            self._writer = pa.ipc.new_stream(self._sink, empty.schema)
        self._writer.close()
        return self._drain_buffer()

    def _drain_buffer(self) -> bytes:
        """Returns the bytes that were written since the last call, and clears the buffer."""
        written = self._sink.getvalue()
        self._sink.seek(0)
        self._sink.truncate()
        return written


def _cast_losslessly(column: Expression, kind: DuckDBPyType) -> Expression:
    if kind.id == "interval":
        refusal = call("error", "an interval is too large for Arrow; cast it to VARCHAR")
        return case_when(call("abs", call("hour", column)) > _HOURS_MAX, refusal, column)
    portable = map_leaf_types(kind, _to_portable_type)
    return column if str(portable) == str(kind) else column.cast(portable)


def _to_portable_type(kind: DuckDBPyType) -> DuckDBPyType:
    if kind.id in _AS_TEXT:
        return VARCHAR
    if kind.id in _AS_DECIMAL:
        return duckdb.decimal_type(38, 0)
    return kind
