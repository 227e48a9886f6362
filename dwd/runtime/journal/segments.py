"""Defines the header of a journal's segment files, and the policy that a journal's owner supplies.

A segment is a header page followed by batches of records (frames). The batches end at unwritten zeros or at the end of
the file. The header has this layout (format version 1, big-endian):

     0 magic "dwd-jrnl" | 8 format version u16 | 10 zeros (2) | 12 content length u32
    16 journal id (16) | 32 segment number u64 | 40 first sequence u64 | 48 zeros (4)
    52 crc32c u32 over bytes 0-51 and the content | 56 content, from the owner | zeros up to HEADER_BYTES

The header and the file name are both durable before the first batch is written. So if the header is invalid and the
rest of the file is empty, a power loss interrupted the segment's creation. An invalid header with data after it means
that the segment is damaged.
"""

import struct
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from dwd.base.checksum import crc32c
from dwd.base.errors import Corrupt, InvalidArgument, VersionRefused
from dwd.base.frozen import frozen
from dwd.runtime.files import Buffer
from dwd.runtime.journal.frames import Frame

FORMAT_VERSION = 1
HEADER_BYTES = 4096
JOURNAL_ID_BYTES = 16

_MAGIC = b"dwd-jrnl"
_FIXED = struct.Struct(">8sH2xI16sQQ4x")
_CRC = struct.Struct(">I")
_CONTENT_AT = _FIXED.size + _CRC.size
HEADER_CONTENT_BYTES_MAX = HEADER_BYTES - _CONTENT_AT


@frozen
class SegmentHeader:
    """The header that identifies a segment. `journal` is a random ID that all segments of one journal share."""

    journal: bytes
    segment: int
    first_sequence: int
    content: bytes = b""


class SegmentPolicy(Protocol):
    """The segment settings and hooks that a journal's owner supplies. The writer's thread calls them one at a time."""

    @property
    def segment_bytes(self) -> int:
        """The size of a full segment. A batch that would exceed this size starts a new segment."""
        ...

    @property
    def allocate_bytes(self) -> int:
        """How many bytes of a segment are preallocated at a time. Return `segment_bytes` to allocate it all at once."""
        ...

    def path(self, segment: int) -> Path: ...

    def header_content(self, segment: int) -> bytes:
        """Returns the owner's data for the header, at most HEADER_CONTENT_BYTES_MAX bytes."""
        ...

    def opening(self, segment: int) -> Sequence[Frame]:
        """Returns the first frames of a new segment, if any. They are synced as a separate batch before all others."""
        ...

    def committed(self, notes: Sequence[object]) -> None:
        """Tells the owner that a batch has become durable.

        `notes` holds the values that callers passed as `note` to `GroupCommitWriter.submit`, in write order. This
        method runs before those callers resume, and before the next segment starts. The owner therefore knows exactly
        what the earlier segments contain when `opening` is called.
        """
        ...


def encode_header(header: SegmentHeader) -> bytes:
    """Encodes a header as HEADER_BYTES bytes. Raises InvalidArgument if the content is too long."""
    if len(header.journal) != JOURNAL_ID_BYTES or len(header.content) > HEADER_CONTENT_BYTES_MAX:
        raise InvalidArgument("journal.header", "the journal ID or header content has the wrong size")
    fixed = _FIXED.pack(
        _MAGIC, FORMAT_VERSION, len(header.content), header.journal, header.segment, header.first_sequence
    )
    crc = _CRC.pack(crc32c(header.content, crc32c(fixed)))
    return (fixed + crc + header.content).ljust(HEADER_BYTES, b"\0")


def decode_header(page: Buffer) -> SegmentHeader:
    """Decodes a header page. Raises Corrupt, or VersionRefused for a valid header in a newer format."""
    if len(page) < HEADER_BYTES:
        raise Corrupt("journal.header", "segment header is truncated")
    magic, version, length, journal, segment, first = _FIXED.unpack_from(page)
    (crc,) = _CRC.unpack_from(page, _FIXED.size)
    content = bytes(memoryview(page)[_CONTENT_AT : _CONTENT_AT + length])
    if magic != _MAGIC or length > HEADER_CONTENT_BYTES_MAX:
        raise Corrupt("journal.header", "not a segment header")
    if crc != crc32c(content, crc32c(bytes(memoryview(page)[: _FIXED.size]))):
        raise Corrupt("journal.header", "segment header fails its checksum", segment=segment)
    if version > FORMAT_VERSION:
        raise VersionRefused(
            "journal.version",
            f"segment {segment} has format {version}, but this daemon supports formats up to {FORMAT_VERSION}",
            hint="start the newer daemon on this data",
            segment=segment,
        )
    return SegmentHeader(journal=journal, segment=segment, first_sequence=first, content=content)
