"""Encodes rows of system tables as columnar pages for query workers.

Columns are stored as text, which SQLite and Arrow can process in C. FD, FE and FF below are single bytes, in
hexadecimal. They can serve as separators because UTF-8 never contains them.

    page:    u32 rows | for each column: u32 length | cells, separated by FF        numbers are big-endian
    cell:    FE for NULL; else the value as UTF-8
    values:  a time is its Unix milliseconds; a boolean is 0 or 1; a list has FD before each item;
             a map is a list of alternating keys and values

A column with a single cell has that value in every row.
"""

import struct
from collections.abc import Iterable, Mapping, Sequence
from itertools import chain

from dwd.base.work import Work

BETWEEN, NULL, ITEM = b"\xff", b"\xfe", b"\xfd"
CELLS_A_PIECE = 2_000
_NUMBER = struct.Struct(">I")

type Cell = str | int | float | tuple[str, ...] | Mapping[str, str] | None
type Row = Mapping[str, Cell]


def join_page(rows: int, columns: Iterable[bytes]) -> bytes:
    return b"".join((_NUMBER.pack(rows), *chain.from_iterable((_NUMBER.pack(len(data)), data) for data in columns)))


def split_page(page: bytes) -> tuple[int, list[bytes]]:
    """Returns the number of rows, and the columns."""
    (rows,), offset, columns = _NUMBER.unpack_from(page), _NUMBER.size, []
    while offset < len(page):
        start = offset + _NUMBER.size
        offset = start + _NUMBER.unpack_from(page, offset)[0]
        columns.append(page[start:offset])
    return rows, columns


def encode_page(rows: Iterable[Row], columns: Sequence[str]) -> Work[bytes]:
    """Encodes the given columns as a page, or returns b"" if there are no rows. Missing values become NULL."""
    cells: list[bytes] = []
    for row in rows:
        cells += [encode_cell(row.get(column)) for column in columns]
        if len(cells) % CELLS_A_PIECE < len(columns):
            yield
    width = len(columns)
    return join_page(len(cells) // width, (BETWEEN.join(cells[i::width]) for i in range(width))) if cells else b""


def encode_cell(value: Cell) -> bytes:
    match value:
        case None:
            return NULL
        case str():
            return value.encode(errors="backslashreplace")
        case bool():
            return b"1" if value else b"0"
        case int() | float():
            return repr(value).encode()
        case tuple():
            return b"".join(ITEM + encode_cell(item) for item in value)
        case _:
            return encode_cell(tuple(chain.from_iterable(value.items())))
