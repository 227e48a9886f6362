"""Encodes result rows as PostgreSQL DataRow messages.

The layout is, with each field's size in bytes:

    [1 "D"][4 length][2 column count], then for each column [4 length, or -1 for NULL][value]

DuckDB formats the values and Arrow joins them, a whole batch at a time. Only arrays, nested JSON, and binary
numerics and intervals go through Python one by one.

Source: PostgreSQL manual, "Message Formats"; dwd.features.sql.postgres.core.parameters shows the binary forms.
"""

import array
import json
import re
import struct
import sys
from collections.abc import Callable, Mapping
from itertools import islice
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from duckdb import ColumnExpression, DuckDBPyRelation, Expression, LambdaExpression, sqltype
from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.postgres.core.frontend import expand_formats
from dwd.features.sql.postgres.core.types import EPOCH_DAYS, EPOCH_MICROSECONDS, JSON, NUMERIC_NEGATIVE, PgType, type_of
from dwd.features.sql.worker.encoders.base import Encoded, Values, columns_of, join_row_pieces, map_leaf_types
from dwd.features.sql.worker.encoders.lines import quote_non_finite
from dwd.features.sql.worker.files.expressions import call, case_when
from dwd.features.sql.worker.postgres.translation.text_forms import text_corrections

_ARRAY_CODES = {1: "b", 2: "h", 4: "i", 8: "q"}
_NULL = (-1).to_bytes(4, signed=True)
_NEEDS_QUOTES = re.compile(rb'^$|^null$|[\s{},"\\]', re.IGNORECASE)
_INTERVAL = re.compile(
    r"(?:(-?\d+) years? ?)?(?:(-?\d+) mons? ?)?(?:([-+]?\d+) days? ?)?(?:([-+]?)(\d+):(\d+):(\d+)(?:\.(\d+))?)?"
)


class PostgresEncoder:
    def __init__(self, binary_columns: tuple[bool, ...]) -> None:
        self._binary = binary_columns
        self._kinds: list[PgType] = []
        self._types: list[DuckDBPyType] = []

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Prepares each column for encoding in PostgreSQL's text or binary format."""
        self._types = relation.types
        self._kinds = [type_of(str(kind)) for kind in relation.types]
        self._binary = expand_formats(self._binary, len(self._kinds))
        columns = zip(
            map(_nested_to_json, columns_of(relation), relation.types, strict=True),
            self._types,
            self._binary,
            strict=True,
        )
        return relation.project(
            *(_prepare_column(column, str(kind), binary=binary) for column, kind, binary in columns)
        )

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        fields: list[Values] = []
        lengths: Values = pa.scalar(4 + 2 + 4 * batch.num_columns, pa.int32())
        for values in self.encode_columns(batch):
            sizes: Values = pc.binary_length(values)
            fields += (_to_big_endian(sizes.fill_null(-1)), values)
            lengths = pc.add(lengths, sizes.fill_null(0))
        return join_row_pieces([b"D", _to_big_endian(lengths), batch.num_columns.to_bytes(2), *fields], null=b"")

    def encode_columns(self, batch: pa.RecordBatch) -> list[Values]:
        """Returns the bytes of each value, column by column."""
        columns = zip(batch.columns, self._types, self._kinds, self._binary, strict=True)
        return [
            _encode_values(_restore_json(column, source), kind, binary=binary)
            for column, source, kind, binary in columns
        ]

    def finish(self) -> bytes:
        return b""


def _nested_to_json(column: Expression, kind: DuckDBPyType) -> Expression:
    """Converts a nested value to JSON. Existing JSON is preserved, because DuckDB would round its numbers."""
    if not _is_nested(kind):
        return column
    return call("to_json", column.cast(replace_json_types(kind)) if _holds_json(kind) else column)


def _restore_json(values: Values, kind: DuckDBPyType) -> Values:
    """Restores JSON embedded in nested values, and quotes NaN and infinities as PostgreSQL does."""
    if not _is_nested(kind):
        return values
    if _holds_json(kind):
        values = pa.array([text and restore_nested_json(text, kind) for text in values.to_pylist()], pa.string())
    return quote_non_finite(values)


def _is_nested(kind: DuckDBPyType) -> bool:
    return type_of(str(kind)) is JSON and str(kind) != JSON.duckdb


def _holds_json(kind: DuckDBPyType) -> bool:
    return str(replace_json_types(kind)) != str(kind)


def _prepare_column(column: Expression, source: str, *, binary: bool) -> Expression:
    """Returns the expression that prepares a column of DuckDB type `source` for encoding."""
    kind = type_of(source)
    if kind.element is not None:
        element = _prepare_column(ColumnExpression("element"), source.rpartition("[")[0], binary=binary)
        return call("list_transform", column, LambdaExpression("element", element))
    value = column if kind.name == "numeric" else column.cast(sqltype(kind.duckdb))
    if not binary or kind.name in _FROM_TEXT:
        text = _AS_TEXT.get(kind.name, _to_text)(value)
        for pattern, replacement in text_corrections(source):
            text = call("regexp_replace", text, pattern, replacement, "g")
        return text
    if kind.name == "uuid":
        return call("unhex", call("replace", _to_text(value), "-", ""))
    return _to_text(value) if kind.name == "json" else value


def _encode_values(values: Values, kind: PgType, *, binary: bool) -> Values:
    """Returns the bytes of each value."""
    if kind.element is not None:
        elements = iter(_encode_values(pc.list_flatten(values), kind.element, binary=binary).to_pylist())
        write = _encode_binary_array if binary else _encode_text_array
        sizes = pc.list_value_length(values).to_pylist()
        return pa.array(
            [None if n is None else write(list(islice(elements, n)), kind.element) for n in sizes], pa.binary()
        )
    if binary and kind.name in _FROM_TEXT:
        return pa.array([text and _FROM_TEXT[kind.name](text) for text in values.to_pylist()], pa.binary())
    if not binary or kind.size < 0 or kind.name == "uuid":
        return values.cast(pa.binary())
    if kind.name == "bool":
        values = values.cast(pa.int8())
    elif kind.name == "date":
        values = _shift_epoch(values.view(pa.int32()), EPOCH_DAYS)
    elif kind.name.startswith("timestamp"):
        values = _shift_epoch(values.view(pa.int64()), EPOCH_MICROSECONDS)
    return pc.if_else(values.is_valid(), _to_big_endian(values), pa.scalar(None, pa.binary()))


def _to_big_endian(numbers: Values) -> Values:
    """Returns each number's big-endian bytes. The bytes of a NULL are undefined."""
    width = numbers.type.byte_width
    swapped = array.array(_ARRAY_CODES[width])
    swapped.frombytes(
        memoryview(numbers.buffers()[1] or b"").cast("B")[numbers.offset * width :][: len(numbers) * width]
    )
    if sys.byteorder == "little":
        swapped.byteswap()
    return pa.Array.from_buffers(pa.binary(width), len(numbers), [None, pa.py_buffer(swapped)]).cast(pa.binary())


def _shift_epoch(counts: Values, epoch: int) -> Values:
    """Shifts dates or timestamps to PostgreSQL's epoch, 2000-01-01.

    Negative infinity is the negated maximum in DuckDB, but the minimum integer in PostgreSQL.
    """
    largest = (1 << counts.type.bit_width - 1) - 1
    late, early = pc.equal(counts, pa.scalar(largest)), pc.equal(counts, pa.scalar(-largest))
    shift = pc.if_else(late, 0, pc.if_else(early, 1, epoch)).cast(counts.type)
    try:
        return pc.subtract_checked(counts, shift)
    except pa.ArrowInvalid:
        raise Failure.OUT_OF_RANGE.error("a date is too early for the binary format", hint="cast it to text") from None


def _encode_numeric(text: str) -> bytes:
    whole, _, fraction = text.lstrip("-").partition(".")
    before, after = -(-len(whole) // 4), -(-len(fraction) // 4)
    padded = whole.rjust(4 * before, "0") + fraction.ljust(4 * after, "0")
    digits = [int(padded[start : start + 4]) for start in range(0, len(padded), 4)]
    sign = NUMERIC_NEGATIVE if text.startswith("-") else 0
    return struct.pack(f"!HhHH{len(digits)}H", len(digits), before - 1, sign, len(fraction), *digits)


def _encode_interval(text: str) -> bytes:
    match = _INTERVAL.fullmatch(text)
    if match is None:
        raise Failure.OUT_OF_RANGE.error(
            "an interval cannot be represented in the binary format", hint="cast it to text"
        )
    years, months, days, sign, hours, minutes, seconds, fraction = match.groups("0")
    microseconds = ((int(hours) * 60 + int(minutes)) * 60 + int(seconds)) * 1_000_000 + int(fraction.ljust(6, "0"))
    return struct.pack("!qii", -microseconds if sign == "-" else microseconds, int(days), 12 * int(years) + int(months))


def _encode_text_array(elements: list[bytes | None], _kind: PgType) -> bytes:
    return b"{%s}" % b",".join(b"NULL" if element is None else _quote_element(element) for element in elements)


def _quote_element(element: bytes) -> bytes:
    if not _NEEDS_QUOTES.search(element):
        return element
    return b'"%s"' % element.replace(b"\\", b"\\\\").replace(b'"', b'\\"')


def _encode_binary_array(elements: list[bytes | None], kind: PgType) -> bytes:
    if not elements:
        return struct.pack("!iiI", 0, 0, kind.oid)
    head = struct.pack("!iiIii", 1, None in elements, kind.oid, len(elements), 1)
    return head + b"".join(_NULL if item is None else len(item).to_bytes(4) + item for item in elements)


def _to_text(value: Expression) -> Expression:
    return value.cast(VARCHAR)


def _format_float(value: Expression) -> Expression:
    finite = call("regexp_replace", _to_text(value), r"\.0$", "")
    infinite = call("replace", _to_text(value), "inf", "Infinity")
    return case_when(call("isnan", value), "NaN", case_when(call("isinf", value), infinite, finite))


_AS_TEXT: Mapping[str, Callable[[Expression], Expression]] = {
    "bool": lambda value: call("regexp_extract", _to_text(value), "."),
    "bytea": lambda value: call("||", "\\x", call("lower", call("hex", value))),
    "float4": _format_float,
    "float8": _format_float,
}
_FROM_TEXT: Mapping[str, Callable[[str], bytes]] = {"numeric": _encode_numeric, "interval": _encode_interval}
"""The types whose binary form is made from their text."""


def replace_json_types(kind: DuckDBPyType) -> DuckDBPyType:
    """Returns the type with VARCHAR in the place of JSON, whose numbers DuckDB would round when serializing them."""
    return map_leaf_types(kind, lambda leaf: VARCHAR if str(leaf) == "JSON" else leaf)


def restore_nested_json(text: str, kind: DuckDBPyType) -> str:
    """Turns the strings in `text` that stand for nested JSON values back into JSON.

    `text` is the JSON form of a value of type `kind` that was cast to `replace_json_types(kind)`.
    """
    return _serialize(json.loads(text, parse_float=str.encode, parse_int=str.encode, object_pairs_hook=tuple), kind)


def _serialize(value: object, kind: DuckDBPyType) -> str:
    """Serializes a parsed JSON value, in which numbers are bytes and objects are tuples of pairs."""
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, list):
        return "[" + ",".join(_serialize(item, _child_type(kind, index, "")) for index, item in enumerate(value)) + "]"
    if isinstance(value, tuple):
        pairs = (
            f"{_serialize(name, VARCHAR)}:{_serialize(item, _child_type(kind, index, name))}"
            for index, (name, item) in enumerate(value)
        )
        return "{" + ",".join(pairs) + "}"
    return value if isinstance(value, str) and str(kind) == "JSON" else json.dumps(value, ensure_ascii=False)


def _child_type(kind: DuckDBPyType, position: int, name: str) -> DuckDBPyType:
    child: Any = None
    if kind.id == "union":
        child = dict(kind.children).get(name)
    elif (index := {"list": 0, "array": 0, "map": 1, "struct": position, "tuple": position}.get(kind.id)) is not None:
        child = kind.children[index][1]
    return child if isinstance(child, DuckDBPyType) else VARCHAR
