"""Reclaims space by copying a sparse volume's live fragments to the newest volume, then deleting the sparse one.

A volume is an append-only file of fragments. It is sparse if less than half of it is live. Fuller volumes are compacted
too if a tenth of the device's data is dead, or if free space is low (`dwd.blocks.devices.volumes.sizes`). If the newest
volume needs compacting, it is first sealed, so that appends go to a new volume.

The copies are ordinary appends, and never undo a concurrent delete or overwrite. Tombstones are also copied while an
older volume may still hold the deleted fragments. An unreadable fragment is reported and dropped, so that repair
rebuilds it.

Invariant: a volume is removed only when the device's fragment index no longer references it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass

from dwd.base.errors import Corrupt, DwError
from dwd.base.units import MIB
from dwd.blocks.devices.volumes.fragment import FRAME_FRAGMENT, FRAME_TOMBSTONE, KEY_BYTES, FragmentKey, encode_keys
from dwd.blocks.devices.volumes.index import Place
from dwd.blocks.devices.volumes.recovery import decode_first_sequence, decode_index_changes
from dwd.blocks.devices.volumes.sizes import LIVE_SHARE, LIVE_SHARE_DEVICE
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


async def choose_sparse_volume(
    volumes: Volumes, *, live_share_min: float = LIVE_SHARE, is_quiet: bool = False
) -> int | None:
    """Returns the number of the volume to compact next, if any, without reading any volume.

    The newest volume is considered only if the device has had no recent writes (`is_quiet`), or if space is low. A
    `live_share_min` above LIVE_SHARE indicates low space. The newest volume may be sealed, so this function raises
    whatever an append raises.
    """
    tail = volumes.tail  # the flush covers at least this much
    await volumes.flush()
    sizes = await volumes.run(lambda: _measure_volumes(volumes, tail))
    live, written = sizes.get(tail.segment, (0, 0))
    must_seal = live_share_min > LIVE_SHARE and written - live >= volumes.policy.segment_bytes * SEALED_SHARE
    if not must_seal and not (is_quiet and written - live >= DEAD_BYTES_MIN):
        sizes.pop(tail.segment, None)
    segment = await volumes.run(lambda: _choose_emptiest_volume(sizes, live_share_min))
    if (must_seal or segment == tail.segment) and tail.segment == volumes.tail.segment:
        await volumes.seal()
    return segment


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

    async def step(self) -> int | None:
        """Copies a few megabytes of live data. Returns the bytes read, or None once the volume is removed.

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
        sequence = decode_first_sequence(file.read_at(0, HEADER_BYTES), journal=volumes.journal, segment=segment)
        self._frames = _iter_frames(SegmentScan(file, journal=volumes.journal, segment=segment, sequence=sequence))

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
            piece, bad = await volumes.run(self._read_missed_fragments)
            await _append(volumes, piece)
            if bad:
                _ = await volumes.delete([key for key, _ in bad])
        for key, cause in bad:
            self._on_bad(key, cause)
        return piece.scanned

    def _read_missed_fragments(self) -> tuple[_Piece, list[tuple[FragmentKey, str]]]:
        volumes, piece, bad = self._volumes, _Piece(copies=[], tombstones=[], scanned=0), []
        for key, place in volumes.index.list_in_volume(self.segment, 0, LEFT_MAX):
            piece.scanned += place.bytes
            if volumes.find_place(key) != place:
                continue
            try:
                piece.copies.append((key, place, volumes.read_raw(key, place)))
            except Corrupt as error:
                bad.append((key, error.code))
            if piece.scanned >= self._piece_bytes:
                break
        return piece, bad


async def compact(volumes: Volumes, segment: int, on_bad: OnBad | None = None) -> int:
    """Compacts and removes a whole volume, and returns the bytes read."""
    compaction = Compaction(volumes, segment, on_bad or (lambda _key, _cause: None))
    total = 0
    with contextlib.closing(compaction):
        while (moved := await compaction.step()) is not None:
            total += moved
    return total


def _iter_frames(scan: SegmentScan) -> Iterator[tuple[FrameHeader, memoryview]]:
    for event in scan:
        if isinstance(event, ScannedBatch):
            yield from zip(event.head.frames, event.payloads, strict=True)
        else:
            yield from event.sound


def _decode_changes(frame: FrameHeader, payload: memoryview) -> list[tuple[FragmentKey, Place | None]]:
    try:
        return list(decode_index_changes(frame, payload))
    except Corrupt:
        return []


async def _append(volumes: Volumes, piece: _Piece) -> None:
    """Appends the fragment copies and tombstones, except those that a newer delete or write has made obsolete.

    The check and the submission run on the event loop with no `await` between them, so no other change can intervene.
    """
    copies = [c for c in piece.copies if not volumes.has_pending_delete(c[0])]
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
