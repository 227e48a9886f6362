"""Encodes the metrics history as bytes.

A chunk holds one metric's series over a range of time slots. A sample holds all metrics for one slot. Each series has
one or more parts, which are named numbers such as `count` and `sum`.

    chunk   u8 format | zstd, with checksum, of:  u32 n | n bytes of JSON | the columns
    JSON    [start, step, slots, [[[[label, value], ...], [part, ...]], ...]]
    columns little-endian doubles, `slots` for each part in the order of the JSON, shuffled: first the first byte of
            every double, then the second, and so on. Bytes at the same position are similar, so this compresses well.
    sample  u8 format | zstd, with checksum, of JSON:  {metric: [[[[label, value], ...], {part: number}], ...]}
"""

import json
import struct
import sys
from array import array
from collections.abc import Iterable, Mapping

import zstandard

from dwd.base.errors import Corrupt
from dwd.features.metrics.columns import Chunk, Column, Sample, empty_column
from dwd.runtime.observability.query import Labels

FORMAT = b"\x01"
_LENGTH = struct.Struct("<I")
_WIDTH = 8


def pack_chunk(chunk: Chunk) -> bytes:
    series = [(labels, list(parts)) for labels, parts in chunk.series.items()]
    head = _dump_json([chunk.start, chunk.step, chunk.slots, series])
    numbers = empty_column(0)
    for parts in chunk.series.values():
        for column in parts.values():
            numbers += column + empty_column(chunk.slots - len(column))
    raw = column_bytes(numbers)
    return _compress(b"".join([_LENGTH.pack(len(head)), head, *(raw[rank::_WIDTH] for rank in range(_WIDTH))]))


def unpack_chunk(packed: bytes) -> Chunk:
    """Decodes a chunk. Raises Corrupt."""
    content = _decompress(packed)
    (length,) = _LENGTH.unpack_from(content)
    start, step, slots, series = json.loads(content[_LENGTH.size : _LENGTH.size + length])
    shuffled = memoryview(content)[_LENGTH.size + length :]
    raw, count = bytearray(len(shuffled)), len(shuffled) // _WIDTH
    for rank in range(_WIDTH):
        raw[rank::_WIDTH] = shuffled[rank * count : (rank + 1) * count]
    numbers = column_from_bytes(raw)
    columns = (numbers[offset : offset + slots] for offset in range(0, count, slots))
    decoded = {_parse_labels(labels): {part: next(columns) for part in parts} for labels, parts in series}
    return Chunk(start=start, step=step, slots=slots, series=decoded)


def pack_samples(samples: Mapping[str, Sample]) -> bytes:
    """Encodes the samples of one time slot.

    It encodes one metric at a time, because one large JSON call would hold the GIL and block the event loop.
    """
    members = (_dump_json(metric) + b":" + _dump_json(list(sample.items())) for metric, sample in samples.items())
    return _compress(b"{" + b",".join(members) + b"}")


def unpack_samples(packed: bytes) -> dict[str, Sample]:
    """Decodes the samples of one slot. Raises Corrupt."""
    document = json.loads(_decompress(packed))
    return {metric: {_parse_labels(labels): parts for labels, parts in series} for metric, series in document.items()}


def column_bytes(column: Column) -> bytes:
    """Returns the numbers as little-endian doubles."""
    if sys.byteorder == "big":
        column = column[:]
        column.byteswap()
    return column.tobytes()


def column_from_bytes(raw: bytes | bytearray) -> Column:
    column = array("d", raw)
    if sys.byteorder == "big":
        column.byteswap()
    return column


def _parse_labels(pairs: Iterable[list[str]]) -> Labels:
    return tuple((name, value) for name, value in pairs)


def _dump_json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _compress(content: bytes) -> bytes:
    return FORMAT + zstandard.ZstdCompressor(write_checksum=True).compress(content)


def _decompress(packed: bytes) -> bytes:
    try:
        if packed[:1] == FORMAT:
            reader = zstandard.ZstdDecompressor().decompressobj()
            content = reader.decompress(packed[1:])
            if reader.eof:
                return content
    except zstandard.ZstdError as error:
        raise Corrupt("metrics.corrupt", f"a chunk of the metrics history is corrupt: {error}") from error
    raise Corrupt("metrics.corrupt", "a chunk of the metrics history is truncated or has an unknown format")
