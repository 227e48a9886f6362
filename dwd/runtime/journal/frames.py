"""Encodes and decodes journal batches and their frames (format version 1).

A frame is one record. A batch is a group of frames that is written and synced together.

All numbers are big-endian. A batch starts at a multiple of BATCH_ALIGNMENT. A padding frame extends the batch to a
multiple of SECTOR_BYTES, so that an append never touches a sector that holds an acknowledged batch. Releases before 1.3
wrote no such frame.

    batch    0 sequence u64 | 8 length u32 | 12 frames u32 | 16 crc32c u32 | 20 head crc32c u32
            24 frame header, `frames` times
               payloads, in the order of their headers, without gaps
               zeros up to the next multiple of BATCH_ALIGNMENT (not in `length`)
    header   0 kind u8 | 1 zeros (3) | 4 crc32c u32 of the payload | 8 group u64 | 16 replica u64
            24 payload length u32 | 28 zeros (4)

`length` counts the batch header, the frame headers and the payloads. There are three kinds of checksum:

* The batch's crc32c covers bytes 0-15 and the frame headers. It is seeded with the journal ID, segment number and
  offset. So a copy of a batch at another location is invalid, whether it is misdirected, stale or part of user data.
* Each frame header holds the crc32c of its payload, so one frame can be read and verified without its batch. If only a
  payload is damaged, the valid headers still tell which `group` (such as a Raft group) lost data.
  With damaged headers, that is unknown.
* The head crc32c covers bytes 0-19, with the same seed as the batch's. A search for the next valid batch therefore
  computes only one small checksum per offset, even if garbage there claims a huge length.
"""

import struct
from collections.abc import Sequence

from dwd.base.checksum import crc32c
from dwd.base.errors import InvariantViolation
from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.units import MIB
from dwd.runtime.files import Buffer

BATCH_ALIGNMENT = 512
SECTOR_BYTES = 4096
"""The physical sector size of most disks. The page cache writes at least this much, even if sectors are smaller."""
PADDING_KIND = 4
"""The `kind` of the padding frame that ends a batch.

Every release of dwd skips frames of this kind, both in the Raft log and in the volume files that hold object data.
"""
FRAME_BYTES_MAX = 6 * MIB
"""The largest payload of a frame. It fits one fragment of a full block of object data, with the fragment's header."""
BATCH_BYTES_MAX = 32 * MIB
"""The largest batch that a reader accepts. Writers have smaller limits."""
FRAMES_PER_BATCH_MAX = 65_536

_BATCH = struct.Struct(">QII")
_BATCH_CRC = struct.Struct(">I")
_FRAME = struct.Struct(">B3xIQQI4x")
BATCH_HEADER_BYTES = _BATCH.size + 2 * _BATCH_CRC.size
FRAME_HEADER_BYTES = _FRAME.size

if FRAME_BYTES_MAX + BATCH_HEADER_BYTES + FRAME_HEADER_BYTES > BATCH_BYTES_MAX:
    raise InvariantViolation("a frame must fit a batch")


@fast_dataclass
class Frame:
    """One record, whose payload is the concatenated `pieces`. The caller defines `kind`, `group` and `replica`."""

    kind: int
    group: int
    replica: int
    pieces: tuple[Buffer, ...]


@fast_dataclass
class Position:
    """The location and checksum of a frame's payload."""

    segment: int
    offset: int
    length: int
    crc32c: int


@frozen
class FrameHeader:
    """A frame's entry in its batch header. The payload has not been verified yet."""

    kind: int
    group: int
    replica: int
    position: Position


@frozen
class BatchHead:
    """The verified headers of a batch and its frames. The batch starts at `offset`, and the next batch at `end`."""

    sequence: int
    offset: int
    end: int
    frames: tuple[FrameHeader, ...]


def align_up(length: int, unit: int = BATCH_ALIGNMENT) -> int:
    """Rounds `length` up to a multiple of `unit`."""
    return -(-length // unit) * unit


def pad_to_sector(frames: Sequence[Frame], sector_bytes: int) -> Sequence[Frame]:
    """Adds a padding frame, unless a batch of `frames` already fills its last sector."""
    length = BATCH_HEADER_BYTES + sum(map(frame_bytes, frames))
    missing = -length % sector_bytes
    if missing < BATCH_ALIGNMENT:
        return frames
    return (*frames, Frame(kind=PADDING_KIND, group=0, replica=0, pieces=(bytes(missing - FRAME_HEADER_BYTES),)))


def frame_bytes(frame: Frame) -> int:
    """Returns the frame's size in a batch, including its header."""
    return FRAME_HEADER_BYTES + sum(map(len, frame.pieces))


def segment_seed(journal: bytes, segment: int) -> int:
    """Returns the initial CRC value for a segment's batches."""
    return crc32c(journal + segment.to_bytes(8, "big"))


def encode_batch(
    frames: Sequence[Frame], *, sequence: int, segment: int, offset: int, seed: int
) -> tuple[list[Buffer], list[Position], int]:
    """Returns the buffers to write at `offset`, each frame's position, and the total size with padding."""
    headers: list[bytes] = []
    buffers: list[Buffer] = [b""]
    positions: list[Position] = []
    end = offset + BATCH_HEADER_BYTES + FRAME_HEADER_BYTES * len(frames)
    for frame in frames:
        crc, length = 0, 0
        for piece in frame.pieces:
            crc = crc32c(piece, crc)
            length += len(piece)
        headers.append(_FRAME.pack(frame.kind, crc, frame.group, frame.replica, length))
        positions.append(Position(segment=segment, offset=end, length=length, crc32c=crc))
        buffers.extend(frame.pieces)
        end += length
    table = b"".join(headers)
    head = _BATCH.pack(sequence, end - offset, len(frames))
    start = _compute_batch_seed(seed, offset)
    head += _BATCH_CRC.pack(crc32c(table, crc32c(head, start)))
    buffers[0] = head + _BATCH_CRC.pack(crc32c(head, start)) + table
    padding = align_up(end) - end
    if padding:
        buffers.append(bytes(padding))
    return buffers, positions, end + padding - offset


@frozen
class BatchShape:
    """The fixed-size header at the start of a batch, verified by its own checksum."""

    sequence: int
    length: int
    frames: int
    crc32c: int

    @property
    def head_bytes(self) -> int:
        return BATCH_HEADER_BYTES + self.frames * FRAME_HEADER_BYTES


def decode_fixed_header(head: Buffer, *, offset: int, seed: int) -> BatchShape | None:
    """Decodes the fixed header of the batch at `offset`. Returns None if no valid batch starts there."""
    if len(head) < BATCH_HEADER_BYTES:
        return None
    sequence, length, count = _BATCH.unpack_from(head)
    if sequence == 0 or not 0 < count <= FRAMES_PER_BATCH_MAX or length > BATCH_BYTES_MAX:
        return None
    (crc,) = _BATCH_CRC.unpack_from(head, _BATCH.size)
    (stated,) = _BATCH_CRC.unpack_from(head, _BATCH.size + _BATCH_CRC.size)
    if stated != crc32c(
        bytes(memoryview(head)[: BATCH_HEADER_BYTES - _BATCH_CRC.size]), _compute_batch_seed(seed, offset)
    ):
        return None
    return BatchShape(sequence=sequence, length=length, frames=count, crc32c=crc)


def decode_head(shape: BatchShape, head: Buffer, *, segment: int, offset: int, seed: int) -> BatchHead | None:
    """Decodes the frame headers from the batch's first `shape.head_bytes` bytes. Returns None if they are invalid."""
    view = memoryview(head)[: shape.head_bytes]
    if len(view) < shape.head_bytes:
        return None
    table = bytes(view[BATCH_HEADER_BYTES:])
    if shape.crc32c != crc32c(table, crc32c(bytes(view[: _BATCH.size]), _compute_batch_seed(seed, offset))):
        return None
    frames: list[FrameHeader] = []
    end = offset + shape.head_bytes
    for kind, crc, group, replica, size in _FRAME.iter_unpack(table):
        position = Position(segment=segment, offset=end, length=size, crc32c=crc)
        frames.append(FrameHeader(kind=kind, group=group, replica=replica, position=position))
        end += size
    if end - offset != shape.length:
        return None
    return BatchHead(sequence=shape.sequence, offset=offset, end=align_up(end), frames=tuple(frames))


def _compute_batch_seed(seed: int, offset: int) -> int:
    return crc32c(offset.to_bytes(8, "big"), seed)
