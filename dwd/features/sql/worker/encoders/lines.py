"""Encodes result rows as JSON lines or CSV.

DuckDB turns each value into text. Arrow then escapes the texts and joins them into lines. DuckDB could write whole
lines, but it would need ten times a value's size in memory, while Arrow needs twice the size.

Source: RFC 8259, RFC 4180.
"""

import json
import re

import pyarrow as pa
import pyarrow.compute as pc
from duckdb import DuckDBPyRelation, Expression, FunctionExpression
from duckdb.sqltypes import DOUBLE, VARCHAR, DuckDBPyType

from dwd.features.sql.worker.encoders.base import Encoded, Values, columns_of, join_row_pieces, map_leaf_types

_TEXTS = frozenset({"varchar", "blob"})
_ESCAPES = {character: json.dumps(character)[1:-1] for character in ("\\", '"', *map(chr, range(0x20)))}
"""The JSON escape for each character. The backslash comes first, because the other escapes add backslashes."""
_STRING_OR_NOT_FINITE = re.compile(r'("(?>[^"\\]++|\\.)*+")|(NaN|-?Infinity)')
_NEEDS_QUOTES = r'^$|[",\r\n]'
"""Matches CSV values that need quotes. An empty string is quoted to distinguish it from NULL."""


class JsonEncoder:
    """Encodes each row as a JSON array.

    Integers and decimals keep all their digits. NaN, infinities and JSON values become strings.
    """

    def __init__(self) -> None:
        self._texts: list[bool] = []

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Converts each column to text or JSON, ready for `encode`."""
        self._texts = [kind.id in _TEXTS for kind in relation.types]
        return relation.project(*map(_as_json, columns_of(relation), relation.types, strict=True))

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        pieces: list[Values] = []
        for column, is_text in zip(batch.columns, self._texts, strict=True):
            pieces.append("," if pieces else "[")
            pieces += _add_quotes(_escape(column), pc.is_valid(column)) if is_text else [quote_non_finite(column)]
        return join_row_pieces([*pieces, "]\n"], null="null")

    def finish(self) -> bytes:
        return b""


class CsvEncoder:
    """Encodes rows as CSV, casting each value to VARCHAR."""

    def __init__(self) -> None:
        self._names = b""

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Casts each column to VARCHAR, and prepares the header line."""
        self._names = bytes(_join_csv([pa.array([name], pa.string()) for name in relation.columns], ""))
        return relation.project(*(column.cast(VARCHAR) for column in columns_of(relation)))

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        names = self.finish().decode()  # they go in with the first row, so that its bytes are not copied again
        return _join_csv(batch.columns, pa.array([names, *[""] * (batch.num_rows - 1)], pa.string()) if names else "")

    def finish(self) -> bytes:
        """Returns the header line if it has not been sent yet."""
        names, self._names = self._names, b""
        return names


def _as_json(column: Expression, kind: DuckDBPyType) -> Expression:
    if kind.id in _TEXTS:
        return column.cast(VARCHAR)
    # DuckDB would round the numbers inside a JSON value, and write the FLOAT 0.1 as 0.10000000149011612.
    as_text = map_leaf_types(kind, lambda leaf: VARCHAR if leaf.id in {"float", "varchar"} else leaf)
    widened = map_leaf_types(kind, lambda leaf: {"float": DOUBLE, "varchar": VARCHAR}.get(leaf.id, leaf))
    return FunctionExpression("to_json", column if str(as_text) == str(kind) else column.cast(as_text).cast(widened))


def _escape(texts: Values) -> Values:
    if pc.any(pc.match_substring_regex(texts, r'["\\\x00-\x1f]')).as_py():
        for character, escape in _ESCAPES.items():
            if pc.any(pc.match_substring(texts, character)).as_py():
                texts = pc.replace_substring(texts, character, escape)
    return texts


def quote_non_finite(values: Values) -> Values:
    """Quotes NaN and Infinity, which DuckDB writes unquoted although JSON forbids that."""
    if not pc.any(pc.match_substring_regex(values, "NaN|Infinity")).as_py():
        return values
    quoted = (
        value and _STRING_OR_NOT_FINITE.sub(lambda match: match[1] or f'"{match[2]}"', value)
        for value in values.to_pylist()
    )
    return pa.array(quoted, pa.string())


def _join_csv(columns: list[Values], before: Values) -> memoryview:
    pieces: list[Values] = []
    for column in columns:
        matches: Values = pc.match_substring_regex(column, _NEEDS_QUOTES)
        special = matches.fill_null(False)
        pieces.append("," if pieces else before)
        pieces += _add_quotes(pc.replace_substring(column, '"', '""'), special) if pc.any(special).as_py() else [column]
    return join_row_pieces([*pieces, "\r\n"], null="")


def _add_quotes(texts: Values, which: Values) -> list[Values]:
    """Returns three row pieces: opening quotes, `texts` and closing quotes.

    The quotes are empty in the rows where `which` is false.
    """
    quotes = pc.if_else(which, '"', "")
    return [quotes, texts, quotes]
