"""Scans a device's volumes at startup, to bring its fragment index up to date and find the append position.

A volume is an append-only file of fragments, which are written in numbered batches. The scan begins at the index's
checkpoint, the position up to which the index is complete. So a normal start reads only the last batches.

A damaged range loses only the fragments in it, and repair rebuilds them from other devices. A torn final batch is
truncated unless it contains intact fragments. If a volume is missing or shorter than expected, the affected fragments
are dropped from the index. Gaps in batch numbers are normal, because compaction removes volumes. Only the newest
volumes are opened to check their sizes. If an older volume was truncated, a later read or scrub reports its lost
fragments as corrupt.

Hazard: after a process crash, the page cache can hold batches that were never successfully synced. The last volume is
therefore synced and dropped from the cache before it is scanned.
"""

import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path

import structlog

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.blocks.devices.volumes.fragment import FRAME_FRAGMENT, FRAME_TOMBSTONE, FragmentKey, decode_head, decode_keys
from dwd.blocks.devices.volumes.index import Checkpoint, FragmentIndex, Place
from dwd.runtime.files import File, Files
from dwd.runtime.journal.appender import FIRST_TAIL, Tail
from dwd.runtime.journal.frames import FrameHeader, align_up
from dwd.runtime.journal.scan import Gap, ScannedBatch, SegmentScan
from dwd.runtime.journal.segments import HEADER_BYTES, decode_header

FLUSH_CHANGES = 20_000
SIZES_CHECKED = 16

_log = structlog.get_logger("dwd.blocks")

Change = tuple[FragmentKey, Place | None]


@frozen
class Recovered:
    tail: Tail
    scanned_batches: int
    damaged: int
    """The number of faults found, such as damaged ranges and fragments lost to truncation."""
    from_nothing: bool
    """True if the index had no checkpoint, so the device's expected contents are unknown."""


def volume_name(segment: int) -> str:
    return f"volume-{segment:010d}"


def list_volumes(files: Files, directory: Path) -> list[int]:
    """Returns the numbers of the volumes, in order."""
    return sorted(int(name[7:]) for name in files.list(directory) if name.startswith("volume-") and name[7:].isdigit())


def recover(files: Files, directory: Path, journal: bytes, index: FragmentIndex, *, writable: bool = True) -> Recovered:
    """Updates `index` to the end of the volumes and truncates a torn write.

    Changes nothing on the device unless `writable`. Raises StorageFailed (IndexDamaged), VersionRefused or Corrupt.
    """
    segments = list_volumes(files, directory)
    checkpoint = index.read_checkpoint()
    if checkpoint is None:
        index.clear()
    if writable and segments:
        _sync_and_drop_cache(files, directory / volume_name(segments[-1]))
    return _Scan(files, directory, segments, journal, index, writable=writable).run(checkpoint)


def decode_index_changes(frame: FrameHeader, payload: memoryview) -> Iterator[Change]:
    """Yields the index changes that one record (frame) of a volume causes. Raises Corrupt or VersionRefused."""
    if frame.kind == FRAME_TOMBSTONE:
        yield from ((key, None) for key in decode_keys(payload))
    elif frame.kind == FRAME_FRAGMENT:
        head = decode_head(payload)
        yield head.key, Place(frame.position.segment, frame.position.offset, head.size, head.length)


def decode_first_sequence(page: bytes, *, journal: bytes, segment: int) -> int | None:
    """Returns the first batch's sequence number from a volume's header page, or None if the page is damaged.

    Raises Corrupt blocks.volume_foreign if the volume belongs to another device.
    """
    try:
        header = decode_header(page)
    except Corrupt:
        return None
    if header.journal != journal or header.segment != segment:
        raise Corrupt("blocks.volume_foreign", f"volume {segment} belongs to another device", volume=segment)
    return header.first_sequence


def _sync_and_drop_cache(files: Files, path: Path) -> None:
    with contextlib.closing(files.open(path)) as file:
        file.sync()
        file.drop_cache(0, 0)


class _Scan:
    def __init__(
        self,
        files: Files,
        directory: Path,
        segments: list[int],
        journal: bytes,
        index: FragmentIndex,
        *,
        writable: bool,
    ) -> None:
        self._files, self._segments, self._journal, self._index = files, segments, journal, index
        self._directory, self._writable = directory, writable
        self._changes: dict[FragmentKey, Place | None] = {}
        self._batches = self._damaged = 0
        self._tail = FIRST_TAIL

    def run(self, checkpoint: Checkpoint | None) -> Recovered:
        resume_at = 0
        if checkpoint is not None:
            resume_at = self._resume(checkpoint)
        for segment in self._segments:
            if checkpoint is None or segment >= checkpoint.segment:
                resumed = checkpoint is not None and segment == checkpoint.segment
                self._scan_volume(segment, resume_at if resumed else 0)
        self._flush()
        return Recovered(
            tail=self._tail,
            scanned_batches=self._batches,
            damaged=self._damaged,
            from_nothing=checkpoint is None,
        )

    def _resume(self, checkpoint: Checkpoint) -> int:
        """Drops index entries for missing data, and returns the offset to resume from in the checkpoint's volume.

        An offset of 0 means that the whole volume must be scanned.
        """
        present = set(self._segments)
        checked = present & {*self._segments[-SIZES_CHECKED:], checkpoint.segment}
        sizes = {segment: self._read_file_size(self._path(segment)) for segment in checked}
        for segment, use in self._index.get_usage().items():
            size = sizes.get(segment, use.end if segment in present else 0)
            if use.end > size:
                lost = self._index.drop_truncated(segment, size)
                self._damaged += max(1, lost)
                _log.warning(
                    "volume is missing or truncated",
                    volume=segment,
                    bytes=size,
                    fragments_lost=lost,
                    hint="check the device",
                )
        volume_bytes = sizes.get(checkpoint.segment)
        self._tail = Tail(segment=checkpoint.segment, offset=0, sequence=checkpoint.sequence)
        if volume_bytes is None or checkpoint.offset > volume_bytes:
            self._damaged += checkpoint.offset > 0
            return 0
        self._tail = Tail(segment=checkpoint.segment, offset=checkpoint.offset, sequence=checkpoint.sequence)
        return checkpoint.offset

    def _path(self, segment: int) -> Path:
        return self._directory / volume_name(segment)

    def _read_file_size(self, path: Path) -> int:
        with contextlib.closing(self._files.open(path, writable=False)) as file:
            return file.size()

    def _scan_volume(self, segment: int, resume_at: int) -> None:
        last = segment == self._segments[-1]
        with contextlib.closing(self._files.open(self._path(segment), writable=self._writable)) as file:
            offset, sequence = resume_at, self._tail.sequence if resume_at else None
            has_header = True
            if not resume_at:
                offset = HEADER_BYTES
                sequence = decode_first_sequence(file.read_at(0, HEADER_BYTES), journal=self._journal, segment=segment)
                has_header = sequence is not None
            batch_count = self._scan_batches(file, segment, offset, sequence, last=last)
        if has_header:
            return
        if batch_count:
            self._damaged += 1
            _log.warning("volume header is damaged", volume=segment, hint="check the device")
            self._tail = Tail(segment=segment + 1, offset=0, sequence=self._tail.sequence)
        elif last:
            self._remove_unfinished_volume(segment)

    def _scan_batches(self, file: File, segment: int, offset: int, sequence: int | None, *, last: bool) -> int:
        """Scans a volume from `offset`, and returns the number of batches read."""
        batches_before, sequence_min = self._batches, self._tail.sequence
        scan = SegmentScan(file, journal=self._journal, segment=segment, sequence=sequence, offset=offset)
        tail: Tail | None = None
        for scanned in scan:
            if isinstance(scanned, ScannedBatch):
                self._batches += 1
                self._collect_changes(zip(scanned.head.frames, scanned.payloads, strict=True))
                if len(self._changes) >= FLUSH_CHANGES:
                    self._tail = Tail(segment=segment, offset=scanned.head.end, sequence=scanned.head.sequence + 1)
                    self._flush()
                continue
            if sequence is None and scanned.offset == HEADER_BYTES:
                continue  # the scan was still searching for the first batch
            self._damaged += 1
            torn = last and scanned.later is None
            _log.warning("volume is damaged", volume=segment, offset=scanned.offset, torn=torn, hint="check the device")
            self._collect_changes(scanned.sound)
            if torn:
                tail = self._recover_torn_batch(file, segment, scanned)
        self._tail = tail or Tail(segment=segment, offset=scan.offset, sequence=max(scan.sequence, sequence_min))
        return self._batches - batches_before

    def _recover_torn_batch(self, file: File, segment: int, gap: Gap) -> Tail | None:
        """Truncates a torn final batch and returns None, unless the batch has intact records (frames).

        Intact records may have been acknowledged before the batch was damaged, so they are kept. The result is then the
        append position after the batch.
        """
        if gap.sound:
            frames = (*(gap.damaged or ()), *(frame for frame, _ in gap.sound))
            end = max(frame.position.offset + frame.position.length for frame in frames)
            return Tail(segment=segment, offset=align_up(end), sequence=gap.sequence + 1)
        if self._writable:
            file.truncate(gap.offset)
            file.sync()
        return None

    def _collect_changes(self, frames: Iterable[tuple[FrameHeader, memoryview]]) -> None:
        for frame, payload in frames:
            try:
                self._changes.update(decode_index_changes(frame, payload))
            except Corrupt as error:
                self._damaged += 1
                _log.warning(
                    "volume contains an unreadable fragment",
                    offset=frame.position.offset,
                    error=str(error),
                    hint="check the device",
                )

    def _flush(self) -> None:
        tail = self._tail
        checkpoint = Checkpoint(segment=tail.segment, offset=tail.offset, sequence=tail.sequence)
        self._index.flush(list(self._changes.items()), checkpoint)
        self._changes.clear()

    def _remove_unfinished_volume(self, segment: int) -> None:
        """Removes an empty volume whose creation was interrupted. Its number is reused."""
        if self._writable:
            self._files.remove(self._path(segment))
        self._tail = Tail(segment=segment, offset=0, sequence=self._tail.sequence)
