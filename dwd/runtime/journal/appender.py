"""Appends batches of records (frames) to a journal's segment files, and syncs each batch before starting the next.

Invariants:
* An append is either durable on return, or leaves nothing that recovery could mistake for a batch.
* A segment's header and directory entry are durable before its first batch is written.
* The journal's owner can supply frames that start each segment (`SegmentPolicy.opening`). They are durable before any
  other batch of that segment is written.
"""

import contextlib
from collections.abc import Sequence
from pathlib import Path

from dwd.base.errors import Busy, DwError, InvalidArgument, InvariantViolation, NoSpace, StorageFailed
from dwd.base.frozen import frozen
from dwd.runtime.files import File, Files
from dwd.runtime.journal.frames import (
    BATCH_HEADER_BYTES,
    SECTOR_BYTES,
    Frame,
    Position,
    align_up,
    encode_batch,
    frame_bytes,
    pad_to_sector,
    segment_seed,
)
from dwd.runtime.journal.segments import HEADER_BYTES, SegmentHeader, SegmentPolicy, encode_header


@frozen
class Tail:
    """The position and sequence number of the next batch. An `offset` of 0 means the segment does not exist yet."""

    segment: int
    offset: int
    sequence: int


FIRST_TAIL = Tail(segment=1, offset=0, sequence=1)
"""The tail of an empty journal."""


class Appender:
    """Writes a journal with blocking calls. Only one thread may use it at a time."""

    def __init__(
        self,
        *,
        files: Files,
        policy: SegmentPolicy,
        journal: bytes,
        tail: Tail,
        cache: bool = True,
        sector_bytes: int = SECTOR_BYTES,
    ) -> None:
        """Opens the journal at `tail`, which comes from recovery or is FIRST_TAIL. Raises StorageFailed.

        `journal` is the journal's ID, which is written into every segment header. If `cache` is false, large batches
        bypass the page cache.
        """
        self._cache = cache
        self._sector_bytes = sector_bytes
        self.policy = policy
        self.failed: DwError | None = None
        """The error, such as a failed sync, that has permanently stopped the journal."""
        self._files = files
        self._journal = journal
        self._segment = tail.segment
        self._offset = tail.offset
        self._sequence = tail.sequence
        self._seed = segment_seed(journal, tail.segment)
        self._allocated = 0
        self._sealed = 0
        self._opening_due = tail.offset == HEADER_BYTES
        self._file: File | None = None
        if tail.offset:
            self._file = self._open(policy.path(tail.segment))
            self._allocated = self._file.size()

    @property
    def tail(self) -> Tail:
        return Tail(segment=self._segment, offset=self._offset, sequence=self._sequence)

    def append(self, frames: Sequence[Frame], notes: Sequence[object] = ()) -> list[Position]:
        """Appends and syncs the frames, and returns their positions.

        Raises NoSpace, Busy (no descriptor for the next segment) or StorageFailed. The frames are then not in the
        journal, and later appends may succeed unless `failed` is set. Raises InvalidArgument if the batch exceeds a
        segment.
        """
        if self.failed is not None:
            raise self.failed
        size = align_up(BATCH_HEADER_BYTES + sum(map(frame_bytes, frames)), self._sector_bytes)
        if size > self.policy.segment_bytes - HEADER_BYTES:
            raise InvalidArgument("journal.append_size", f"a batch of {size} bytes is larger than a segment")
        is_sealed = self._sealed == self._segment or self._offset % self._sector_bytes  # 1.2 did not pad
        if is_sealed:
            self._trim()  # on a full disk, the next segment needs this space
        if self._file is None or is_sealed or self._offset + size > self.policy.segment_bytes:
            self._begin_segment()
        if self._opening_due:
            self._write_initial_frames()
        positions = self._write_batch(frames)
        self.policy.committed(notes)
        return positions

    def begin_segment(self) -> None:
        """Starts the next segment now, with the frames from `SegmentPolicy.opening`. Raises as `append` does."""
        if self.failed is not None:
            raise self.failed
        self._begin_segment()
        if self._opening_due:
            self._write_initial_frames()

    def seal(self, segment: int) -> None:
        """Makes the next append start a new segment, if `segment` is still the newest. Safe from any thread."""
        self._sealed = segment

    def fail(self, error: DwError) -> None:
        """Makes all later appends fail."""
        self.failed = self.failed or error

    def close(self) -> None:
        """Closes the file. No flush is needed, because every append is already durable."""
        if self._file is not None:
            with contextlib.suppress(StorageFailed):
                self._file.close()

    def _write_batch(self, frames: Sequence[Frame]) -> list[Position]:
        file = self._require_file()
        buffers, positions, size = encode_batch(
            pad_to_sector(frames, self._sector_bytes),
            sequence=self._sequence,
            segment=self._segment,
            offset=self._offset,
            seed=self._seed,
        )
        end = self._offset + size
        self._reserve(file, end)
        try:
            file.write_at(self._offset, buffers)
        except DwError:
            self._undo_write(file, self._offset)
            raise
        self._sync(file)
        self._offset = end
        self._sequence += 1
        return positions[: len(frames)]

    def _reserve(self, file: File, end: int) -> None:
        if end <= self._allocated:
            return
        step = self.policy.allocate_bytes
        target = max(end, min(self.policy.segment_bytes, -(-end // step) * step))
        try:
            self._allocated = self._allocate(file, target, end)
        except DwError:
            self._undo_write(file, self._allocated)
            raise

    def _allocate(self, file: File, wanted: int, needed: int) -> int:
        """Preallocates `wanted` bytes, and returns the allocated size. Raises NoSpace or StorageFailed.

        If the disk is full, retries with only `needed` bytes, unless the policy preallocates whole segments.
        """
        try:
            file.allocate(wanted)
        except NoSpace:
            if needed == wanted or self.policy.allocate_bytes >= self.policy.segment_bytes:
                raise
            file.truncate(self._allocated if file is self._file else 0)
            file.allocate(needed)
            return needed
        return wanted

    def _undo_write(self, file: File, length: int) -> None:
        """Truncates the file to remove the remains of a failed write.

        If truncation fails too, the file's content is unknown, and the journal stops accepting appends.
        """
        try:
            file.truncate(length)
        except DwError as error:
            self.fail(error)
        self._allocated = min(self._allocated, length)

    def _sync(self, file: File) -> None:
        try:
            file.sync()
        except DwError as error:
            self.fail(error)
            raise

    def _begin_segment(self) -> None:
        number = self._segment if self._file is None else self._segment + 1
        file, allocated = self._create_segment_file(number)
        self._sync(file)
        try:
            self._files.sync_directory(self.policy.path(number).parent)
        except Busy:
            self._discard_segment(file, self.policy.path(number))  # nothing was synced, and nothing is in it yet
            raise
        except DwError as error:
            self.fail(error)
            raise
        self._trim()
        self.close()
        self._file = file
        self._segment, self._offset, self._allocated = number, HEADER_BYTES, allocated
        self._seed = segment_seed(self._journal, number)
        self._opening_due = True

    def _create_segment_file(self, number: int) -> tuple[File, int]:
        header = SegmentHeader(
            journal=self._journal,
            segment=number,
            first_sequence=self._sequence,
            content=self.policy.header_content(number),
        )
        page = encode_header(header)
        path = self.policy.path(number)
        file = self._open(path, create=True)
        try:
            file.truncate(0)
            allocated = min(self.policy.allocate_bytes, self.policy.segment_bytes)
            allocated = self._allocate(file, allocated, HEADER_BYTES)
            file.write_at(0, [page])
        except DwError:
            self._discard_segment(file, path)
            raise
        return file, allocated

    def _open(self, path: Path, *, create: bool = False) -> File:
        file = self._files.open(path, create=create)
        if not self._cache:
            file.bypass_cache()
        return file

    def _discard_segment(self, file: File, path: Path) -> None:
        """Removes a partly created segment. If removal fails, the next attempt overwrites it."""
        with contextlib.suppress(StorageFailed):
            file.close()
        with contextlib.suppress(StorageFailed):
            self._files.remove(path)

    def _trim(self) -> None:
        """Frees a finished segment's unused space, unless segments are preallocated whole."""
        in_steps = self.policy.allocate_bytes < self.policy.segment_bytes
        if in_steps and self._file is not None and self._allocated > self._offset:
            with contextlib.suppress(DwError):
                self._file.truncate(align_up(self._offset, self._sector_bytes))
                self._allocated = self._offset

    def _write_initial_frames(self) -> None:
        frames = self.policy.opening(self._segment)
        if frames:
            self._write_batch(frames)
        self._opening_due = False

    def _require_file(self) -> File:
        if self._file is None:
            raise InvariantViolation("a batch is written only into an open segment")
        return self._file
