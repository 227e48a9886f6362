"""Reclaims space by copying a sparse volume's live fragments to the newest volume, then deleting the sparse one.

A volume is an append-only file of fragments. It is sparse if less than half of it is live. Fuller volumes are compacted
too if a tenth of the device's data is dead, or if free space is low (`dwd.blocks.devices.volumes.sizes`). If the newest
volume needs compacting, it is first sealed, so that appends go to a new volume.

The copies are ordinary appends, and never undo a concurrent delete or overwrite. Tombstones are also copied while an
older volume may still hold the deleted fragments.

A damaged fragment is reported for repair, and never discarded, since it may be the last copy. If two reads from the
disk return the same bytes, those are copied with their old checksums: intact pages stay readable, and the others stay
detectable. If a read fails or the two differ, the fault may pass, so the fragment stays in its volume.

Invariant: a volume is removed only when the device's fragment index no longer references it.
"""

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field

from dwd.base.errors import Corrupt, DwError, StorageFailed
from dwd.base.units import MIB
from dwd.blocks.devices.volumes.fragment import (
    FRAME_FRAGMENT,
    FRAME_TOMBSTONE,
    KEY_BYTES,
    FragmentKey,
    decode_head,
    encode_keys,
)
from dwd.blocks.devices.volumes.index import IndexDamaged, Place
from dwd.blocks.devices.volumes.recovery import decode_first_sequence, decode_index_changes
from dwd.blocks.devices.volumes.sizes import LIVE_SHARE, LIVE_SHARE_DEVICE
from dwd.blocks.devices.volumes.verified_read import verify_content
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.files import Buffer, File
from dwd.runtime.journal.appender import Tail
from dwd.runtime.journal.frames import FRAME_HEADER_BYTES, Frame, FrameHeader, Position
from dwd.runtime.journal.scan import ScannedBatch, SegmentScan
from dwd.runtime.journal.segments import HEADER_BYTES

SEALED_SHARE = 1 / 8
"""When space is low, the newest volume is sealed once its dead bytes reach this share of the target volume size."""
DEAD_BYTES_MIN = MIB // 4
"""The fewest dead bytes that justify sealing a volume, or compacting one that is more than half live."""
TOMBSTONES_MIN = 256
TOMBSTONES_SHARE_MAX = 1 / 64
"""The largest share of a volume that compaction carries over as tombstones.

Further tombstones are dropped, so they cannot pile up or make the next volume sparse. The fragments that they deleted
may reappear as orphans when the index is rebuilt.
"""
COPY_BYTES = 4 * MIB
"""The bytes copied per step. If a quarter of the target volume size is less, that is used instead."""
TOMBSTONES_MAX = 4_096
LEFT_MAX = 64
"""The most fragments that one step reads individually, after the sequential scan of the volume missed them."""

OnBad = Callable[[FragmentKey, str], None]


@dataclass(slots=True)
class _Piece:
    """The fragments and tombstones that one step copies."""

    copies: list[tuple[FragmentKey, Place, Buffer]]
    tombstones: list[FragmentKey]
    scanned: int
    bad: list[tuple[FragmentKey, str]] = field(default_factory=list)
    """The damaged fragments, each with its error code."""
    gone: list[FragmentKey] = field(default_factory=list)
    """The fragments that lie wholly past the end of a truncated volume."""


async def choose_sparse_volume(
    volumes: Volumes, *, live_share_min: float = LIVE_SHARE, is_quiet: bool = False, skipped: Collection[int] = ()
) -> int | None:
    """Returns the number of the volume to compact next, if any, without reading any volume.

    The newest volume is considered only if the device has had no recent writes (`is_quiet`), or if space is low. A
    `live_share_min` above LIVE_SHARE indicates low space. The newest volume may be sealed, so this function raises
    whatever an append raises. The volumes in `skipped` are ignored.
    """
    tail = volumes.tail  # the flush covers at least this much
    await volumes.flush()
    sizes = await volumes.run(lambda: _measure_volumes(volumes, tail))
    live, written = sizes.get(tail.segment, (0, 0))
    must_seal = live_share_min > LIVE_SHARE and written - live >= volumes.policy.segment_bytes * SEALED_SHARE
    if not must_seal and not (is_quiet and written - live >= DEAD_BYTES_MIN):
        sizes.pop(tail.segment, None)
    for number in skipped:
        sizes.pop(number, None)
    segment = await volumes.run(lambda: _choose_emptiest_volume(sizes, live_share_min))
    if (must_seal or segment == tail.segment) and tail.segment == volumes.tail.segment:
        await volumes.seal()
    return segment


def count_dead_bytes(volumes: Volumes) -> int:
    """Estimates the space that compacting every volume would free. Runs on a worker thread."""
    tail = volumes.tail
    return sum(
        written - live if live or segment == tail.segment else volumes.policy.segment_bytes
        for segment, (live, written) in _measure_volumes(volumes, tail).items()
    )


def _measure_volumes(volumes: Volumes, tail: Tail) -> dict[int, tuple[int, int]]:
    """Returns the live and the written bytes of each volume.

    The written bytes are at least 1, so that the caller can divide by them even for a volume without live data.
    """
    uses, sizes = volumes.index.get_usage(), dict[int, tuple[int, int]]()
    for segment in volumes.list_segments():
        if segment <= tail.segment:
            use = uses.get(segment)
            live, end = (use.bytes + use.fragments * FRAME_HEADER_BYTES, use.end) if use else (0, 0)
            sizes[segment] = live, max(1, live, (tail.offset if segment == tail.segment else end) - HEADER_BYTES)
    return sizes


def _choose_emptiest_volume(sizes: dict[int, tuple[int, int]], live_share_min: float) -> int | None:
    all_live, all_written = sum(live for live, _ in sizes.values()), sum(written for _, written in sizes.values())
    is_wasteful = all_live < min(all_written * LIVE_SHARE_DEVICE, all_written - DEAD_BYTES_MIN)
    share, segment = min(((live / written, segment) for segment, (live, written) in sizes.items()), default=(1.0, 0))
    return segment if is_wasteful or share < live_share_min else None


class Compaction:
    """Compacts one volume in small steps."""

    def __init__(self, volumes: Volumes, segment: int, on_bad: OnBad) -> None:
        self.segment = segment
        self._volumes, self._on_bad = volumes, on_bad
        self._file: File | None = None
        self._frames: Iterator[tuple[FrameHeader, memoryview]] = iter(())
        self._scanned = False
        self._piece_bytes = min(COPY_BYTES, volumes.policy.segment_bytes // 4)
        self._tombstones_left = 0
        self._missed_from = 0
        self.keeps_volume = False
        """Whether a fragment could not be read reliably, so that the volume is not removed."""

    async def step(self) -> int | None:
        """Copies a few megabytes of live data. Returns the bytes read, or None at the end of the volume.

        Raises NoSpace or StorageFailed. No data is lost then, and the compaction can be retried.
        """
        volumes = self._volumes
        if self._file is None:
            await volumes.run(self._open)
        if not self._scanned:
            async with volumes.maintenance:
                piece = await volumes.run(self._collect_live_data)
                if piece is not None:
                    await _append(volumes, piece)
                    return piece.scanned
                self._scanned = True
        if rescued := await self._copy_missed_fragments():
            return rescued
        self.close()
        if not self.keeps_volume:
            await volumes.run(lambda: volumes.remove(self.segment))
        return None

    def close(self) -> None:
        """Closes the volume's file, whether or not compaction finished."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _open(self) -> None:
        volumes, segment = self._volumes, self.segment
        try:
            self._file = file = volumes.files.open(volumes.policy.path(segment), writable=False)
        except DwError:
            volumes.invalidate_listing()  # somebody may have removed the file
            raise
        if segment > min(volumes.list_segments()):
            self._tombstones_left = max(TOMBSTONES_MIN, int(file.size() * TOMBSTONES_SHARE_MAX) // KEY_BYTES)
        self._frames = _iter_frames(file, volumes.journal, segment)

    def _collect_live_data(self) -> _Piece | None:
        """Collects the next few megabytes of live data, or returns None at the end of the volume."""
        piece, size, seen = _Piece(copies=[], tombstones=[], scanned=0), 0, False
        for frame, payload in self._frames:
            seen = True
            piece.scanned += len(payload)
            for key, place in _decode_changes(frame, payload):
                if place is None:
                    if self._tombstones_left and self._volumes.find_place(key) is None:
                        piece.tombstones.append(key)
                        self._tombstones_left -= 1
                elif self._volumes.find_place(key) == place:
                    piece.copies.append((key, place, payload))
                    size += len(payload)
            if max(size, piece.scanned // 4) >= self._piece_bytes or len(piece.tombstones) >= TOMBSTONES_MAX:
                return piece
        return piece if seen else None

    async def _copy_missed_fragments(self) -> int:
        """Copies indexed fragments that the scan missed, since a damaged batch may still hold intact ones.

        Returns the bytes read, or 0 if none are left.
        """
        volumes = self._volumes
        await volumes.flush()
        async with volumes.maintenance:
            piece = await volumes.run(self._read_missed_fragments)
            await _append(volumes, piece)
            if gone := [key for key in piece.gone if not volumes.has_recent_write(key)]:
                _ = await volumes.delete(gone)
        for key, cause in piece.bad:
            self._on_bad(key, cause)
        return piece.scanned

    def _read_missed_fragments(self) -> _Piece:
        volumes, piece = self._volumes, _Piece(copies=[], tombstones=[], scanned=0)
        for key, place in volumes.index.list_in_volume(self.segment, self._missed_from, LEFT_MAX):
            piece.scanned += place.bytes
            if volumes.find_place(key) == place and not self._read_fragment(key, place, piece):
                self.keeps_volume, self._missed_from = True, place.offset + 1
            if piece.scanned >= self._piece_bytes:
                break
        return piece

    def _read_fragment(self, key: FragmentKey, place: Place, piece: _Piece) -> bool:
        """Adds a fragment to `piece`, damaged or not. Returns False if it must stay in its volume."""
        with contextlib.suppress(Corrupt, StorageFailed):
            piece.copies.append((key, place, self._volumes.read_raw(key, place)))
            return True
        reads, cause = list[bytes](), ""
        for _ in range(2):
            try:
                reads.append(_read_from_disk(self._volumes, place))
                verify_content(key, place, reads[-1])
            except (Corrupt, StorageFailed) as error:
                cause = error.code
            else:
                piece.copies.append((key, place, reads[-1]))
                return True
        is_stable = len(reads) > 1 and reads[0] == reads[1]
        if is_stable and _is_another_fragment(key, place, reads[0]):
            raise IndexDamaged("blocks.index_damaged", "the index points to a different fragment")
        piece.bad.append((key, cause))
        if is_stable and reads[0]:
            piece.copies.append((key, place, reads[0].ljust(place.bytes, b"\0")))
        elif is_stable:
            piece.gone.append(key)
        return is_stable


async def compact(volumes: Volumes, segment: int, on_bad: OnBad | None = None) -> int:
    """Compacts a whole volume, and returns the bytes read."""
    compaction = Compaction(volumes, segment, on_bad or (lambda _key, _cause: None))
    total = 0
    with contextlib.closing(compaction):
        while (moved := await compaction.step()) is not None:
            total += moved
    return total


def _iter_frames(file: File, journal: bytes, segment: int) -> Iterator[tuple[FrameHeader, memoryview]]:
    """Yields a volume's intact records, up to the first read that fails."""
    with contextlib.suppress(StorageFailed):
        sequence = decode_first_sequence(file.read_at(0, HEADER_BYTES), journal=journal, segment=segment)
        for event in SegmentScan(file, journal=journal, segment=segment, sequence=sequence):
            if isinstance(event, ScannedBatch):
                yield from zip(event.head.frames, event.payloads, strict=True)
            else:
                yield from event.sound


def _read_from_disk(volumes: Volumes, place: Place) -> bytes:
    """Reads a fragment's stored bytes without trusting the page cache, which keeps the result of a bad read."""
    with volumes.open_files.open_for_read(place.segment) as file:
        file.drop_cache(0, 0)  # a range would spare the pages that it covers only in part
        return file.read_at(place.offset, place.bytes)


def _is_another_fragment(key: FragmentKey, place: Place, content: bytes) -> bool:
    try:
        head = decode_head(content)
    except Corrupt:
        return False
    return (head.key, head.size, head.length) != (key, place.head, place.length)


def _decode_changes(frame: FrameHeader, payload: memoryview) -> list[tuple[FragmentKey, Place | None]]:
    """Returns a record's index changes, or none if it is damaged.

    A damaged fragment that an earlier compaction copied is in an intact record, so its pages are verified too.
    """
    try:
        changes = list(decode_index_changes(frame, payload))
        if frame.kind == FRAME_FRAGMENT and (place := changes[0][1]) is not None:
            verify_content(changes[0][0], place, payload)
    except Corrupt:
        return []
    return changes


async def _append(volumes: Volumes, piece: _Piece) -> None:
    """Appends the fragment copies and tombstones, except those that a newer delete or write has made obsolete.

    The check and the submission run on the event loop with no `await` between them, so no other change can intervene.
    """
    repaired = {key for key, _ in piece.bad if volumes.has_recent_write(key)}  # recovery would prefer the later copy
    copies = [c for c in piece.copies if not volumes.has_pending_delete(c[0]) and c[0] not in repaired]
    tombstones = [key for key in piece.tombstones if not volumes.has_recent_write(key)]
    frames = [Frame(kind=FRAME_FRAGMENT, group=0, replica=key.index, pieces=(payload,)) for key, _, payload in copies]
    frames.extend(
        Frame(
            kind=FRAME_TOMBSTONE, group=0, replica=0, pieces=(encode_keys(tombstones[start : start + TOMBSTONES_MAX]),)
        )
        for start in range(0, len(tombstones), TOMBSTONES_MAX)
    )
    if not frames:
        return

    def record_moves(positions: Sequence[Position]) -> None:
        for (key, old, _), position in zip(copies, positions, strict=False):
            volumes.record_move(key, old, Place(position.segment, position.offset, old.head, old.length))

    await volumes.submit(frames, record_moves)
