"""Searches a device's volumes for the deleted fragments of given buckets, so that compaction can remove their bytes.

A volume is an append-only file of fragments. The device's index has no record of deleted fragments, so the search reads
the volumes themselves. It matches the bucket name in each fragment's header. It therefore also finds earlier copies of
a fragment, and fragments of blocks that have since been rewritten or re-encoded.

Invariant: the search moves past a volume only after reading all of it without a match, or after the volume is removed.
A damaged range could hide a deleted fragment, so it counts as a match.
"""

from collections import deque
from collections.abc import Iterator

from dwd.base.errors import Corrupt
from dwd.base.units import MIB
from dwd.blocks.devices.volumes.fragment import FRAME_FRAGMENT, decode_head
from dwd.blocks.devices.volumes.recovery import decode_first_sequence, decode_index_changes
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.files import File
from dwd.runtime.journal.frames import FrameHeader
from dwd.runtime.journal.scan import Gap, ScannedBatch, SegmentScan
from dwd.runtime.journal.segments import HEADER_BYTES

SEARCH_BYTES = 16 * MIB
"""The number of bytes after which one step of the search stops. A step never stops in the middle of a write batch."""


class VolumeSearch:
    """A resumable search for fragments that were deleted before the search began.

    Volumes numbered below `first` have already been searched.
    """

    def __init__(self, volumes: Volumes, buckets: frozenset[str], first: int = 0) -> None:
        self.first = first
        self.volumes, self._buckets, self._end = volumes, buckets, volumes.tail
        self._left: deque[int] | None = None
        self._reading: tuple[File, Iterator[ScannedBatch | Gap]] | None = None
        self._found = False

    @property
    def volumes_left(self) -> int:
        """The number of volumes left to search, or 1 before they have been listed."""
        return 1 if self._left is None else len(self._left)

    async def step(self) -> int | None:
        """Advances the search, and returns the number of a volume that must be compacted, if any.

        If that volume is still being appended to, a new volume is started first. Every call returns the same volume
        until compaction has removed it. Raises the same errors as an append.
        """
        volumes = self.volumes
        try:
            segment = await volumes.run(self._advance)
        except BaseException:
            self._close()
            volumes.invalidate_listing()  # somebody may have removed the file
            raise
        self.first = self._left[0] if self._left else self._end.segment
        if segment == volumes.tail.segment:
            await volumes.seal()
        return segment

    def _advance(self) -> int | None:
        volumes = self.volumes
        if self._left is None or self._reading is None:
            existing = volumes.list_segments()
            if self._left is None:
                self._left = deque(
                    sorted(segment for segment in existing if self.first <= segment <= self._end.segment)
                )
            while self._left and self._left[0] not in existing:
                self._left.popleft()
                self._found = False
        if self._left and not self._found and self._scan_next_part(self._left[0]):
            self._close()
            if not self._found:
                self._left.popleft()
            return None
        return self._left[0] if self._found else None

    def _scan_next_part(self, segment: int) -> bool:
        """Reads the next part of a volume, and returns whether its search is finished."""
        volumes, size = self.volumes, 0
        if self._reading is None:
            file = volumes.files.open(volumes.policy.path(segment), writable=False)
            self._reading = file, iter(())
            sequence = decode_first_sequence(file.read_at(0, HEADER_BYTES), journal=volumes.journal, segment=segment)
            self._reading = file, iter(SegmentScan(file, journal=volumes.journal, segment=segment, sequence=sequence))
        for batch in self._reading[1]:
            last = segment == self._end.segment
            if isinstance(batch, Gap):
                self._found = not (last and batch.offset >= self._end.offset)  # that batch is being written
                return True
            self._found = any(map(self._is_purgeable_fragment, batch.head.frames, batch.payloads, strict=True))
            if self._found or (last and batch.head.end >= self._end.offset):
                return True
            if (size := size + sum(map(len, batch.payloads))) >= SEARCH_BYTES:
                return False
        return True

    def _is_purgeable_fragment(self, frame: FrameHeader, payload: memoryview) -> bool:
        try:
            if frame.kind != FRAME_FRAGMENT or decode_head(payload).owner.bucket not in self._buckets:
                return False
            return any(self.volumes.find_place(key) != place for key, place in decode_index_changes(frame, payload))
        except Corrupt:
            return True

    def _close(self) -> None:
        reading, self._reading = self._reading, None
        if reading is not None:
            reading[0].close()
