"""Files that are not what they say, or that are far larger than they look."""

import gzip
import io
from collections.abc import Callable
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

from dwd.base.units import MIB

ROWS = 12_345
SUM = sum(range(ROWS))


def parquet(table: pa.Table, **options: Any) -> bytes:
    pq.write_table(table, file := io.BytesIO(), **options)
    return file.getvalue()


def honest() -> bytes:
    """Returns one row group, with the column `n` that counts up to ROWS."""
    options = {"compression": "none", "use_dictionary": False, "write_statistics": False, "store_schema": False}
    return parquet(pa.table({"n": range(ROWS)}), **options)


def footer_start(file: bytes) -> int:
    return len(file) - 8 - int.from_bytes(file[-8:-4], "little")


def lies() -> dict[str, bytes]:
    """Returns `honest()` with one lie each.

    Source: parquet.thrift. In Thrift's compact form, 0x16 is an i64 that follows the field before it, and 0x26 one
    that skips a field. The footer counts the rows of the file first, then those of the column, then those of the group.
    """
    file = honest()
    chunk = pq.ParquetFile(io.BytesIO(file)).metadata.row_group(0).column(0)
    found = {
        "cut in the middle": file[: len(file) // 2] + file[footer_start(file) :],
        "cut at the end": file[:-5],
        "empty": b"",
        "a footer of 4 GiB": file[:-8] + b"\xff\xff\xff\xffPAR1",
        "a footer of nested lists": _with_footer(file, b"\xf9" + b"\x19" * 200_000),
        "a schema of 2 billion columns": _with_footer(file, b"\x15\x02\x19\xfc\xff\xff\xff\xff\x07"),
        "a page of 2 GiB": file.replace(b"\x15\x00\x15", b"\x15\x00\x15" + _varint(2**31 - 1) + b"\x05\x04", 1),
    }
    for lie in (-1, 0, ROWS + 1, 2**40, 2**63 - 1):
        for place, name in enumerate(("file", "column", "group")):
            found[f"{lie} rows in the {name}"] = _changed(file, b"\x16", ROWS, lie, place)
    for lie in (-1, 0, 5, len(file) - 20, 2**40, 2**63 - 1):
        found[f"a page at {lie}"] = _changed(file, b"\x26", chunk.data_page_offset, lie, 0)
        found[f"a column of {lie} bytes"] = _changed(file, b"\x16", chunk.total_compressed_size, lie, 1)
    return found


def _changed(file: bytes, field: bytes, truth: int, lie: int, place: int) -> bytes:
    pieces = file[footer_start(file) : -8].split(old := field + _varint(truth))
    assert len(pieces) > place + 1
    return _with_footer(file, old.join(pieces[: place + 1]) + field + _varint(lie) + old.join(pieces[place + 1 :]))


def _with_footer(file: bytes, footer: bytes) -> bytes:
    return file[: footer_start(file)] + footer + len(footer).to_bytes(4, "little") + b"PAR1"


def _varint(number: int) -> bytes:
    rest, found = (number << 1) ^ (number >> 63), b""
    while rest > 0x7F:
        rest, found = rest >> 7, found + bytes([rest & 0x7F | 0x80])
    return found + bytes([rest])


def _gzipped(head: bytes, piece: bytes, mebibytes: int) -> bytes:
    """Members of gzip may follow each other, so a large file costs nothing to make."""
    return gzip.compress(head) + gzip.compress(piece * (MIB // len(piece))) * mebibytes


def _repeated(text: str, times: int) -> pa.Array:
    return pa.DictionaryArray.from_arrays(pa.repeat(pa.scalar(0, pa.int32()), times), [text])


BOMBS: dict[str, Callable[[], bytes]] = {
    "one-page.parquet": lambda: parquet(pa.table({"n": ["a" * 300 * MIB]}), compression="zstd", write_statistics=False),
    "dictionary.parquet": lambda: parquet(pa.table({"n": _repeated("a" * (MIB // 2), 1_000_000)}), compression="zstd"),
    "endless-line.csv": lambda: b"n\n" + b"a" * 40 * MIB,
    "endless-line.csv.gz": lambda: _gzipped(b"n\n", b"a", 4_000),
    "endless-quote.csv.gz": lambda: _gzipped(b'n\n"', b"a\n", 4_000),
    "endless-rows.csv.gz": lambda: _gzipped(b"n\n", b"1\n", 4_000),
    "many-columns.csv": lambda: b"a," * 500_000 + b"n\n" + b"1," * 500_000 + b"1\n",
    "endless-text.json.gz": lambda: _gzipped(b'{"n": "', b"a", 4_000),
    "endless-depth.json.gz": lambda: _gzipped(b'{"n": ', b"[", 4_000),
    "deep-arrays.json": lambda: b'{"n": ' + b"[" * 200_000 + b"]" * 200_000 + b"}",
    "deep-objects.json": lambda: b'{"n": ' * 200_000 + b"1" + b"}" * 200_000,
}
"""By the keys that tell their formats."""
