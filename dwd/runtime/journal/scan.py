"""Scans one segment file of a journal for its damaged ranges and its batches of records (frames).

After damage, the scan checksums 20 bytes at every multiple of BATCH_ALIGNMENT to find the next batch. The time is
therefore linear in the segment size, whatever the damaged bytes contain.
"""

from collections.abc import Iterator

from dwd.base.checksum import crc32c
from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.runtime.files import Buffer, File
from dwd.runtime.journal.frames import (
    BATCH_ALIGNMENT,
    BATCH_HEADER_BYTES,
    PADDING_KIND,
    BatchHead,
    FrameHeader,
    decode_fixed_header,
    decode_head,
    segment_seed,
)
from dwd.runtime.journal.segments import HEADER_BYTES

WINDOW_BYTES = 4 * MIB
"""The size of one read. A larger batch is read whole."""
_ZEROS = bytes(MIB // 16)


@frozen
class ScannedBatch:
    """A verified batch. `payloads` correspond to `head.frames` and are views into the read buffer."""

    head: BatchHead
    payloads: tuple[memoryview, ...]


@frozen
class Gap:
    """A damaged range starting at `offset`, where batch `sequence` was expected.

    If the batch header is valid, `damaged` lists the corrupt frames and `sound` the intact ones with their payloads.
    Otherwise `damaged` is None. `later` is the sequence number of the segment's next batch, if any.

    A padding frame is always listed in `damaged`, even if it is intact. It holds no data, so it must not make a torn
    batch look worth keeping.
    """

    segment: int
    offset: int
    sequence: int
    damaged: tuple[FrameHeader, ...] | None
    sound: tuple[tuple[FrameHeader, memoryview], ...]
    later: int | None


class SegmentScan:
    """Iterates over a segment's batches and gaps in order.

    After the iteration, `offset` and `sequence` give the position and number of the next batch to write, unless the
    scan ended in a gap.
    """

    def __init__(
        self,
        file: File,
        *,
        journal: bytes,
        segment: int,
        sequence: int | None,
        offset: int = HEADER_BYTES,
        sequence_end: int | None = None,
    ) -> None:
        """Prepares a scan from `offset`. `sequence` is the expected number of the first batch, or None if unknown.

        `sequence_end` is the number of the next segment's first batch. Batches with that or a higher number are ignored
        here: an earlier recovery has discarded them and reused their numbers.
        """
        self.offset = offset
        self.sequence = sequence or 0
        self._sequence_known = sequence is not None
        self._file = file
        self._segment = segment
        self._seed = segment_seed(journal, segment)
        self._size = file.size()
        self._sequence_end = sequence_end
        self._window = b""
        self._window_offset = 0

    def __iter__(self) -> Iterator[ScannedBatch | Gap]:
        while not self._is_superseded() and self.offset < self._size:
            batch = self._read_batch()
            if isinstance(batch, ScannedBatch):
                yield batch
                self.offset, self.sequence = batch.head.end, batch.head.sequence + 1
                continue
            if self._is_rest_all_zeros():
                return
            later, gap = self._inspect_gap(batch)
            yield gap
            if later is None:
                return
            self.offset, self.sequence = later
            self._sequence_known = True

    def _is_superseded(self) -> bool:
        """Returns whether the current sequence number already belongs to the next segment."""
        return self._sequence_end is not None and self.sequence >= self._sequence_end

    def _read_batch(self) -> ScannedBatch | BatchHead | None:
        """Reads and verifies the batch at `offset`.

        Returns only the batch's header if a payload is corrupt, and None if the header is invalid.
        """
        shape = decode_fixed_header(self._read(self.offset, BATCH_HEADER_BYTES), offset=self.offset, seed=self._seed)
        if shape is None or shape.sequence != self.sequence:
            return None
        content = self._read(self.offset, shape.length)
        head = decode_head(shape, content, segment=self._segment, offset=self.offset, seed=self._seed)
        if head is None:
            return None
        payloads = tuple(self._slice_payload(content, frame) for frame in head.frames)
        if any(crc32c(view) != frame.position.crc32c for view, frame in zip(payloads, head.frames, strict=True)):
            return head
        return ScannedBatch(head=head, payloads=payloads)

    def _slice_payload(self, content: memoryview, frame: FrameHeader) -> memoryview:
        start = frame.position.offset - self.offset
        return content[start : start + frame.position.length]

    def _inspect_gap(self, head: BatchHead | None) -> tuple[tuple[int, int] | None, Gap]:
        """Returns the next batch's (offset, sequence), if any, and the gap before it.

        `head` is the header of the damaged batch, if it is valid.
        """
        damaged: list[FrameHeader] = []
        sound: list[tuple[FrameHeader, memoryview]] = []
        if head is not None:
            content = self._read(self.offset, head.end - self.offset)
            for frame in head.frames:
                payload = self._slice_payload(content, frame)
                if frame.kind != PADDING_KIND and crc32c(payload) == frame.position.crc32c:
                    sound.append((frame, payload))
                else:
                    damaged.append(frame)
        later = self._find_next_batch(head.end if head is not None else self.offset)
        gap = Gap(
            segment=self._segment,
            offset=self.offset,
            sequence=self.sequence,
            damaged=tuple(damaged) if head is not None else None,
            sound=tuple(sound),
            later=None if later is None else later[1],
        )
        return later, gap

    def _is_rest_all_zeros(self) -> bool:
        """Returns whether the rest of the segment is all zeros, and thus unwritten."""
        offset, end = self.offset, min(self._size, self._file.find_data_end())
        while offset < end:
            piece = self._read(offset, min(WINDOW_BYTES, end - offset))
            if piece.nbytes == 0:
                return True
            if not is_blank(piece):
                return False
            offset += len(piece)
        return True

    def _find_next_batch(self, start: int) -> tuple[int, int] | None:
        """Searches from `start` for the first valid batch header with a later, plausible sequence number.

        Returns that batch's (offset, sequence), or None.
        """
        sequence_max = (
            self.sequence + (self._size - self.offset) // BATCH_ALIGNMENT if self._sequence_known else 1 << 64
        )
        for offset in range(start, self._size, BATCH_ALIGNMENT):
            head = self._read(offset, BATCH_HEADER_BYTES)
            shape = decode_fixed_header(head, offset=offset, seed=self._seed)
            if shape is None or not self.sequence < shape.sequence <= sequence_max:
                continue
            if self._sequence_end is None or shape.sequence < self._sequence_end:
                return offset, shape.sequence
        return None

    def _read(self, offset: int, length: int) -> memoryview:
        """Reads through a read-ahead buffer. Returns fewer bytes at the end of the file."""
        start = offset - self._window_offset
        if start < 0 or start + length > len(self._window):
            wanted = max(length, WINDOW_BYTES)
            self._window, self._window_offset = self._file.read_at(offset, wanted), offset
            start = 0
        return memoryview(self._window)[start : start + length]


def is_blank(content: Buffer) -> bool:
    """Returns whether all bytes are zero."""
    view = memoryview(content)
    return all(_ZEROS.startswith(view[start : start + len(_ZEROS)]) for start in range(0, len(view), len(_ZEROS)))
