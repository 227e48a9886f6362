"""Encodes the rows of COPY TO STDOUT. Each row is a CopyData message: the byte "d", a 4-byte length, and the row.

The binary format adds a header and a trailer. Each field is shown with its size in bytes:

    [11 signature][4 flags][4 length of extensions], rows as in DataRow, [2 the number -1]

Hazard: drivers expect the binary header in the same message as the first row.
Source: PostgreSQL manual, "COPY", "File Formats".
"""

from collections.abc import Collection

import pyarrow as pa
import pyarrow.compute as pc
from duckdb import DuckDBPyRelation

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import CopyFormat, CopyOptions
from dwd.features.sql.worker.encoders.base import Encoded, Values
from dwd.features.sql.worker.postgres.rows import PostgresEncoder

_HEADER, _TRAILER = b"PGCOPY\n\xff\r\n\0" + bytes(8), b"\xff\xff"
_ESCAPES = {"\\": "\\", "\b": "b", "\f": "f", "\n": "n", "\r": "r", "\t": "t", "\v": "v"}
"""The escape letter for each character. The backslash comes first, because the other escapes add backslashes."""


def copy_encoder(options: CopyOptions) -> BinaryCopyEncoder | TextCopyEncoder:
    return BinaryCopyEncoder() if options.format is CopyFormat.BINARY else TextCopyEncoder(options)


class BinaryCopyEncoder:
    def __init__(self) -> None:
        self._rows, self._header = PostgresEncoder((True,)), _HEADER

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Converts the columns to the form that the binary row encoder takes."""
        return self._rows.select(relation)

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        data, offset = bytearray(self._rows.encode(batch)), 0
        data[1:5] = (int.from_bytes(data[1:5]) + len(self._header)).to_bytes(4) + self._header
        self._header = b""
        while offset < len(data):
            data[offset] = ord("d")
            offset += 1 + int.from_bytes(data[offset + 1 : offset + 5])
        return memoryview(data)

    def finish(self) -> bytes:
        return _encode_copy_data(self._header + _TRAILER)


class TextCopyEncoder:
    """Writes the formats text and csv."""

    def __init__(self, options: CopyOptions) -> None:
        self._rows, self._options, self._header = PostgresEncoder(()), options, b""
        self._forced: set[int] = set()

    def select(self, relation: DuckDBPyRelation) -> DuckDBPyRelation:
        """Prepares the columns and the header line for encoding. Rejects unknown FORCE_QUOTE columns."""
        names, forced = relation.columns, set(self._options.force_quote)
        if unknown := forced - {"*", *names}:
            raise Failure.NO_SUCH_COLUMN.error(
                f"FORCE_QUOTE column {min(unknown)[:64]!r} is not among the copied columns"
            )
        self._forced = {index for index, name in enumerate(names) if forced & {"*", name}}
        if self._options.header:
            self._header = self._encode_lines([pa.array([name], pa.binary()) for name in names], ())
        return self._rows.select(relation)

    def encode(self, batch: pa.RecordBatch) -> Encoded:
        header, self._header = self._header, b""
        return header + self._encode_lines(self._rows.encode_columns(batch), self._forced)

    def finish(self) -> bytes:
        """Returns the header line if it has not been sent yet."""
        return self._header

    def _encode_lines(self, columns: list[Values], forced: Collection[int]) -> bytes:
        options = self._options
        if options.format is CopyFormat.CSV:
            alone = len(columns) == 1
            fields = [
                _quote_csv(column, options, forced=index in forced, alone=alone) for index, column in enumerate(columns)
            ]
        else:
            fields = [_escape(column, options.delimiter) for column in columns]
        lines = _join(*(column.fill_null(options.null.encode()) for column in fields), options.delimiter.encode())
        return b"".join(_encode_copy_data(line + b"\n") for line in lines.to_pylist())


def _escape(values: Values, delimiter: str) -> Values:
    for sign, letter in {**_ESCAPES, delimiter: _ESCAPES.get(delimiter, delimiter)}.items():
        values = pc.replace_substring(values, sign, "\\" + letter)
    return values


def _quote_csv(values: Values, options: CopyOptions, *, forced: bool, alone: bool) -> Values:
    inside, quote = values, options.quote.encode()
    for sign in dict.fromkeys((options.escape, options.quote)):
        inside = pc.replace_substring(inside, sign, options.escape + sign)
    quoted = _join(quote, inside, quote, b"")
    if forced:
        return quoted
    # A backslash and a dot alone on a line would end the data.
    reserved = pa.array([options.null, *(["\\."] if alone else [])], pa.binary())
    special = rf"[\r\n\x{ord(options.delimiter):02x}\x{ord(options.quote):02x}]"
    return pc.if_else(pc.or_(pc.match_substring_regex(values, special), pc.is_in(values, reserved)), quoted, values)


def _join(*pieces: Values) -> Values:
    """Concatenates arrays element by element, using the last argument as the separator."""
    return pc.binary_join_element_wise(*pieces)


def _encode_copy_data(data: bytes) -> bytes:
    return b"d" + (len(data) + 4).to_bytes(4) + data
