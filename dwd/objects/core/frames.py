"""Compresses a block as zstd frames of 256 KiB each, followed by a seek table.

    stream: frame* table
    frame:  one zstd frame (RFC 8878), whose header gives its uncompressed size
    table:  [4 magic 0x184D2A5E][4 bytes that follow] frames x [4 compressed][4 plain]
            [4 frames][1 descriptor = 0][4 magic 0x8F92EAB1]                                    little-endian

Any zstd tool can decompress a stream, because the table is a skippable frame. A range read needs only the table and the
frames that the range overlaps.

Hazard: zstd allocates as much memory as a frame's header declares, so a damaged header could exhaust memory. The
declared size is therefore first checked against the table. The table's sizes are in turn checked against the block's
length.
Source: RFC 8878; "Zstandard Seekable Format" 0.1.0 (zstd contrib/seekable_format).
"""

import struct

import zstandard

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.runtime.files import Buffer

FRAME_BYTES = 256 * KIB
"""The uncompressed size of every frame but the last. Larger frames save at most 4 % more (docs/adr/0010)."""
LEVEL_MAX = 19

_HEAD = struct.Struct("<II")
_ENTRY = struct.Struct("<II")
_FOOT = struct.Struct("<IBI")
_SKIPPABLE = 0x184D2A5E
_SEEKABLE = 0x8F92EAB1


def frame_count(plain_length: int) -> int:
    return -(-plain_length // FRAME_BYTES)


def table_length(plain_length: int) -> int:
    """Returns the seek table's size for a block with this uncompressed length."""
    return _HEAD.size + frame_count(plain_length) * _ENTRY.size + _FOOT.size


def compress(data: Buffer, level: int, *, length_max: int) -> list[bytes] | None:
    """Compresses the data, and returns the zstd frames followed by the seek table.

    Returns None as soon as the output would exceed `length_max` bytes. Releases the GIL.
    """
    view = memoryview(data)
    compressor = zstandard.ZstdCompressor(level=level, write_content_size=True)
    remaining = length_max - table_length(len(view))
    pieces: list[bytes] = []
    entries: list[bytes] = []
    for start in range(0, len(view), FRAME_BYTES):
        plain = view[start : start + FRAME_BYTES]
        frame = compressor.compress(plain)
        remaining -= len(frame)
        if remaining < 0:
            return None
        pieces.append(frame)
        entries.append(_ENTRY.pack(len(frame), len(plain)))
    head = _HEAD.pack(_SKIPPABLE, len(entries) * _ENTRY.size + _FOOT.size)
    pieces.append(b"".join((head, *entries, _FOOT.pack(len(entries), 0, _SEEKABLE))))
    return pieces


@frozen
class Frames:
    """The frame offsets of a stream. The last entry of `starts` is the end of the last frame."""

    starts: tuple[int, ...]
    plain_length: int

    def compressed_range(self, start: int, end: int) -> tuple[int, int]:
        """Returns the compressed range that contains the non-empty uncompressed range [start, end)."""
        return self.starts[start // FRAME_BYTES], self.starts[frame_count(end)]

    def unpack(self, data: Buffer, start: int, end: int) -> Buffer:
        """Decompresses [start, end) from `data`, the bytes that `compressed_range` selected. Raises Corrupt."""
        view, first, last = memoryview(data), start // FRAME_BYTES, frame_count(end)
        base = self.starts[first]
        decompressor = zstandard.ZstdDecompressor()
        pieces = [
            self._decompress_frame(
                decompressor, view[self.starts[number] - base : self.starts[number + 1] - base], number
            )
            for number in range(first, last)
        ]
        if end < min(last * FRAME_BYTES, self.plain_length):
            pieces[-1] = memoryview(pieces[-1])[: end - (last - 1) * FRAME_BYTES]
        if start > first * FRAME_BYTES:
            pieces[0] = memoryview(pieces[0])[start - first * FRAME_BYTES :]
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)

    def _decompress_frame(self, decompressor: zstandard.ZstdDecompressor, frame: memoryview, number: int) -> Buffer:
        expected = min(FRAME_BYTES, self.plain_length - number * FRAME_BYTES)
        try:
            declared = zstandard.get_frame_parameters(frame).content_size
            plain = decompressor.decompress(frame, max_output_size=expected) if declared == expected else b""
        except zstandard.ZstdError as error:
            raise Corrupt("objects.frame_damaged", "cannot decompress a frame") from error
        if len(plain) != expected:
            raise Corrupt("objects.frame_damaged", f"a frame contains {len(plain)} bytes, expected {expected}")
        return plain


def read_table(table: Buffer, *, plain_length: int, stream_length: int) -> Frames:
    """Parses the seek table, which is the last `table_length(plain_length)` bytes of a stream.

    Raises Corrupt unless all its sizes agree with the block's lengths.
    """
    frames = frame_count(plain_length)
    if len(table) != table_length(plain_length):
        raise _build_table_error()
    view = memoryview(table)
    if _HEAD.unpack_from(view) != (_SKIPPABLE, frames * _ENTRY.size + _FOOT.size):
        raise _build_table_error()
    if _FOOT.unpack_from(view, len(view) - _FOOT.size) != (frames, 0, _SEEKABLE):
        raise _build_table_error()
    starts = [0]
    for number, (compressed, plain) in enumerate(_ENTRY.iter_unpack(view[_HEAD.size : len(view) - _FOOT.size])):
        if not compressed or plain != min(FRAME_BYTES, plain_length - number * FRAME_BYTES):
            raise _build_table_error()
        starts.append(starts[-1] + compressed)
    if starts[-1] + len(view) != stream_length:
        raise _build_table_error()
    return Frames(starts=tuple(starts), plain_length=plain_length)


def _build_table_error() -> Corrupt:
    return Corrupt("objects.frame_table_damaged", "the frame table of a compressed block does not match the block")
