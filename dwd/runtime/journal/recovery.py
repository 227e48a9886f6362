"""Replays a journal after a shutdown or crash, and truncates an incomplete last write.

A journal is written in numbered batches of records (frames). Batch n+1 is written only after batch n is durable.
Recovery uses this order to classify damage:

* A bad batch is CORRUPT if a valid batch follows it in the same or a later segment file. The later batch proves that
  the bad one was once durable. Batches that are missing between two segments are CORRUPT for the same reason.
* A bad batch with nothing after it is TORN. It is either an unacknowledged torn write or bit rot in acknowledged data,
  and the two look alike. Recovery truncates the batch, although it may have been acknowledged.
* A bad batch is also TORN if the next segment starts with the same sequence number. An earlier recovery has then
  already discarded the batch and reused its number.
"""

import contextlib
from collections.abc import Generator, Iterator, Mapping
from dataclasses import replace
from enum import Enum
from pathlib import Path

from dwd.base.errors import Corrupt
from dwd.base.frozen import frozen
from dwd.runtime.failed_syncs import reload_from_disk
from dwd.runtime.files import File, Files
from dwd.runtime.journal.appender import FIRST_TAIL, Tail
from dwd.runtime.journal.frames import FrameHeader
from dwd.runtime.journal.scan import WINDOW_BYTES, Gap, ScannedBatch, SegmentScan, is_blank
from dwd.runtime.journal.segments import HEADER_BYTES, SegmentHeader, decode_header


class DamageKind(Enum):
    CORRUPT = "corrupt"
    TORN = "torn"


@frozen
class Damage:
    """A position at which batches are missing or damaged.

    `frames` lists the lost frames, or is None if they are unknown. `sound` lists the frames of a corrupt batch that
    still verify. All frames of a torn batch count as lost.
    """

    verdict: DamageKind
    segment: int
    offset: int
    sequence: int
    frames: tuple[FrameHeader, ...] | None = None
    sound: tuple[tuple[FrameHeader, memoryview], ...] = ()


@frozen
class SegmentBegun:
    """Marks the start of a segment's batches.

    If the segment's header is invalid, `header` is None and the previous event is a Damage.
    """

    segment: int
    header: SegmentHeader | None


@frozen
class _Segment:
    number: int
    path: Path
    header: SegmentHeader | None


class Recovery:
    """Yields SegmentBegun, ScannedBatch and Damage in write order. Iterate once, then read `tail` and `torn`.

    Nothing is changed on disk; `truncate_torn_batch` and `Appender` do that.
    """

    def __init__(self, files: Files, paths: Mapping[int, Path], *, journal: bytes | None = None) -> None:
        """Reads the segment headers. `paths` is keyed by segment number, and `journal` is the expected ID, if known.

        Raises Corrupt if segments have content but none has a valid header. Also raises VersionRefused or
        StorageFailed.
        """
        self._files = files
        self._segments = [
            _Segment(number=n, path=paths[n], header=self._read_header(paths[n], n)) for n in sorted(paths)
        ]
        journal_ids = {s.header.journal for s in self._segments if s.header is not None}
        if journal is not None:
            journal_ids.add(journal)
        if len(journal_ids) > 1:
            raise Corrupt("journal.mixed", "found segments of more than one journal in the same directory")
        self.unfinished: list[Path] = []
        """Empty segments without a header, left by a power loss during creation. The caller must remove them."""
        self._exclude_unfinished_segments()
        self.journal = next(iter(journal_ids), None)
        if self._segments and self.journal is None:
            raise Corrupt(
                "journal.headers",
                f"none of the {len(self._segments)} segments has a valid header",
                hint="this copy is unreadable; move it aside, and keep it until it is rebuilt from its peers",
            )
        self.tail = FIRST_TAIL
        self.torn: Damage | None = None
        """The bad final batch, if there is one."""

    def __iter__(self) -> Iterator[SegmentBegun | ScannedBatch | Damage]:
        expected: int | None = None
        for segment, following in zip(self._segments, [*self._segments[1:], None], strict=False):
            if segment.header is None:
                yield Damage(verdict=DamageKind.CORRUPT, segment=segment.number, offset=0, sequence=expected or 0)
            yield SegmentBegun(segment=segment.number, header=segment.header)
            first_sequence = segment.header.first_sequence if segment.header is not None else expected
            with contextlib.closing(self._files.open(segment.path)) as file:
                expected = yield from self._scan(file, segment.number, first_sequence, following)

    def _scan(
        self, file: File, number: int, begins: int | None, following: _Segment | None
    ) -> Generator[ScannedBatch | Damage, None, int | None]:
        """Yields one segment's events, and returns the next segment's expected first sequence number, if known."""
        next_first = following.header.first_sequence if following is not None and following.header is not None else None
        journal = self.journal or b""
        scan = SegmentScan(file, journal=journal, segment=number, sequence=begins, sequence_end=next_first)
        gap: Gap | None = None
        for scanned in scan:
            gap = None
            if isinstance(scanned, ScannedBatch):
                yield scanned
            elif scanned.later is not None:
                yield _damage_from_gap(DamageKind.CORRUPT, scanned)
            else:
                gap = scanned
        self.tail = Tail(segment=number, offset=scan.offset, sequence=scan.sequence)
        if gap is None:
            if next_first is not None and scan.sequence < next_first:
                yield Damage(verdict=DamageKind.CORRUPT, segment=number, offset=scan.offset, sequence=scan.sequence)
            return scan.sequence
        cut_here = following is None or next_first == gap.sequence
        verdict = DamageKind.TORN if cut_here else DamageKind.CORRUPT
        damage = _damage_from_gap(verdict, gap)
        if following is None:
            self.torn = damage
            if begins is None:
                # The sequence numbers used in this segment are unknown, so skip all possible ones.
                self.tail = replace(self.tail, sequence=self.tail.sequence + file.size())
        yield damage
        return gap.sequence if cut_here else None

    def _read_header(self, path: Path, number: int) -> SegmentHeader | None:
        with contextlib.closing(self._files.open(path)) as file:
            page = file.read_at(0, HEADER_BYTES)
        try:
            header = decode_header(page)
        except Corrupt:
            return None
        return header if header.segment == number else None

    def _exclude_unfinished_segments(self) -> None:
        remaining: list[_Segment] = []
        for segment in self._segments:
            if segment.header is None and _is_segment_empty(self._files, segment.path):
                self.unfinished.append(segment.path)
            else:
                remaining.append(segment)
        self._segments = remaining


def reload_last_segment(files: Files, path: Path) -> None:
    """Makes reads of the last segment return what the disk holds. Raises StorageFailed.

    If the process restarts but the machine does not, the page cache can still hold batches that never reached the disk.
    Recovery must not mistake those for durable batches.
    """
    reload_from_disk(files, path)
    files.sync_directory(path.parent)


def truncate_torn_batch(files: Files, path: Path, damage: Damage) -> None:
    """Durably truncates a bad final batch. Call it before appending again. Raises StorageFailed."""
    with contextlib.closing(files.open(path)) as file:
        file.truncate(damage.offset)
        file.sync()


def remove_durably(files: Files, path: Path) -> None:
    """Removes a segment and syncs its directory.

    Remove segments one at a time, oldest first. Otherwise a power loss can leave a gap that looks like corruption.
    """
    files.remove(path)
    files.sync_directory(path.parent)


def _damage_from_gap(verdict: DamageKind, gap: Gap) -> Damage:
    frames, sound = gap.damaged, gap.sound
    if verdict is DamageKind.TORN and frames is not None:
        frames, sound = (*frames, *(frame for frame, _ in sound)), ()
    return Damage(
        verdict=verdict, segment=gap.segment, offset=gap.offset, sequence=gap.sequence, frames=frames, sound=sound
    )


def _is_segment_empty(files: Files, path: Path) -> bool:
    """Returns whether the file contains only zeros after the header page."""
    with contextlib.closing(files.open(path)) as file:
        offset, size = HEADER_BYTES, file.size()
        while offset < size:
            piece = file.read_at(offset, WINDOW_BYTES)
            if not is_blank(piece):
                return False
            offset += len(piece)
    return True
