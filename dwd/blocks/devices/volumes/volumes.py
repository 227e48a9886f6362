"""Appends, reads and deletes fragments in the volumes (append-only files) of one device.

Concurrent appends are written and synced in batches by `dwd.runtime.journal`, which calls volumes segments. A deletion
only appends a tombstone, and compaction frees the space later. Index changes are kept in an in-memory map, the
*overlay*, until they are flushed.

Invariants:
* An overlay entry is newer than the index's entry for the same fragment.
* A write becomes visible only once it is durable. A deletion becomes visible immediately.
* A deleted fragment can reappear only when the index is rebuilt. It is then an orphan, which no block references.

Threads: methods are called on the event loop. File and index operations run on `pool`.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from dwd.base.errors import Busy, Corrupt, DwError, InvariantViolation, NotFound, StorageFailed
from dwd.base.ids import BlockId
from dwd.base.units import MIB
from dwd.blocks.devices.volumes.fragment import (
    FRAME_FRAGMENT,
    FRAME_TOMBSTONE,
    KEY_BYTES,
    FragmentHead,
    FragmentKey,
    decode_keys,
    encode_keys,
)
from dwd.blocks.devices.volumes.index import Checkpoint, FragmentIndex, IndexDamaged, Place
from dwd.blocks.devices.volumes.open_files import OpenFiles
from dwd.blocks.devices.volumes.recovery import Recovered, list_volumes, recover, volume_name
from dwd.blocks.devices.volumes.runs import ForwardReader, read_in_runs
from dwd.blocks.devices.volumes.sizes import ALLOCATE_BYTES, ALLOCATE_BYTES_MIN, ALLOCATE_SHARE, VOLUME_BYTES
from dwd.blocks.devices.volumes.verified_read import read_range, verify_content
from dwd.runtime.files import Buffer, Files
from dwd.runtime.journal.appender import Appender, Tail
from dwd.runtime.journal.frames import Frame, Position
from dwd.runtime.journal.writer import BATCH_TARGET_BYTES, GroupCommitWriter
from dwd.runtime.os_files import read_uncached

OVERLAY_FLUSH_ROWS = 4_096
"""The number of unflushed changes at which a flush is due."""
OVERLAY_ROWS_MAX = 200_000
"""The number of unflushed changes at which puts are refused. Reaching it means that the index is slow or failing."""
SEEK_GAP_BYTES = MIB
"""The largest gap that `read_many` reads through. A hard disk passes over it in less time than a seek takes."""
UNWANTED_BYTES_MAX = 4 * MIB
"""The most bytes that one call to `read_many` reads from all gaps together."""
PAGE_KEPT_SECONDS = 5.0
MOVES_MAX = 3
"""The maximum number of times that a read is retried because compaction moved the fragment during the read."""

_NOT_IN_OVERLAY = Place(0, 0, 0, 0)
"""The sentinel for a key that is not in the overlay. Volume 0 never holds a fragment."""


@dataclass(slots=True)
class Note:
    """Accompanies an append to the journal, and receives the resulting write position.

    The journal's writer thread sets `tail` to the end of the batch that contains the appended data.
    """

    tail: Tail | None = None


class VolumePolicy:
    """Makes the journal write each of its segments as a volume file."""

    def __init__(self, directory: Path, *, volume_bytes: int, allocate_bytes: int) -> None:
        self._directory = directory
        self._volume_bytes = volume_bytes
        self._allocate_bytes = allocate_bytes
        self.live_bytes = 0
        """The live bytes on the device at the last index flush."""
        self.tail: Callable[[], Tail] | None = None

    @property
    def segment_bytes(self) -> int:
        """The target size of one volume."""
        return self._volume_bytes

    @property
    def allocate_bytes(self) -> int:
        """The size of the next preallocation step. It grows with the bytes stored, up to the configured limit."""
        used_bytes = max(self.live_bytes, self.tail().offset if self.tail else 0)
        return min(
            self._allocate_bytes, ALLOCATE_BYTES_MIN * max(1, int(used_bytes * ALLOCATE_SHARE) // ALLOCATE_BYTES_MIN)
        )

    def path(self, segment: int) -> Path:
        return self._directory / volume_name(segment)

    def header_content(self, segment: int) -> bytes:  # noqa: ARG002 - the header's number says it all
        """Returns the extra data to store in a volume's header. There is none."""
        return b""

    def opening(self, segment: int) -> Sequence[Frame]:  # noqa: ARG002 - volumes stand alone
        """Returns the journal records (frames) to write at the start of a new volume. There are none."""
        return ()

    def committed(self, notes: Sequence[object]) -> None:
        """Called once a batch is committed. Stores the batch's end position in each `Note`."""
        tail = self.tail() if self.tail is not None else None
        for note in notes:
            if isinstance(note, Note):
                note.tail = tail


class Volumes:
    def __init__(
        self,
        *,
        files: Files,
        directory: Path,
        journal: bytes,
        index: FragmentIndex,
        pool: Executor,
        volume_bytes: int = VOLUME_BYTES,
        allocate_bytes: int = ALLOCATE_BYTES,
        writable: bool = True,
        cache_writes: bool = True,
        on_damaged: Callable[[IndexDamaged], None] | None = None,
    ) -> None:
        """Sets up the volumes without opening them.

        If `writable` is false, the device is never modified and every append is refused. With `cache_writes`, large
        fragments stay in the page cache as small ones do, so that reading what was just written needs no disk.

        `on_damaged` is called when an operation finds the index damaged.
        """
        self.files, self.index, self.journal = files, index, journal
        self._writable, self._cache_writes = writable, cache_writes
        self._on_damaged = on_damaged
        self.policy = VolumePolicy(directory, volume_bytes=volume_bytes, allocate_bytes=allocate_bytes)
        self.directory = directory
        self.maintenance = asyncio.Lock()
        """The lock that is held while the overlay is flushed to the index table, and while a volume is compacted."""
        self._pool = pool
        self._overlay: dict[FragmentKey, Place | None] = {}
        self._unsynced_deletes: dict[FragmentKey, int] = {}
        self._arriving: dict[FragmentKey, int] = {}
        self._flush_count = 0
        self._tail: Tail | None = None
        self._writer: GroupCommitWriter | None = None
        self._appending: Appender | None = None
        self._flushed_tail: Tail | None = None
        self._ends: dict[int, int] = {}
        """The written length of each volume that grew since the last flush."""
        self._listing: tuple[int, frozenset[int]] | None = None
        self.open_files = OpenFiles(files, self.policy.path)
        self._runs, self._forget_page_at = ForwardReader(self.open_files), 0.0

    async def open(self, name: str, on_fatal: Callable[[DwError], None]) -> Recovered:
        """Runs recovery and then starts to accept appends.

        `on_fatal` is called if a sync fails, which makes the device unusable.
        """
        recovered = await self.run(
            lambda: recover(self.files, self.directory, self.journal, self.index, writable=self._writable)
        )
        self._tail = self._flushed_tail = recovered.tail
        self.policy.live_bytes = self.index.live_bytes
        if not self._writable:
            return recovered
        appender = await self.run(lambda: self._create_appender(recovered.tail))
        self.policy.tail = lambda: appender.tail
        self._appending = appender
        self._writer = GroupCommitWriter(
            appender=appender,
            name=name,
            on_fatal=on_fatal,
            batch_bytes_target=min(BATCH_TARGET_BYTES, self.policy.segment_bytes // 2),
        )
        return recovered

    @property
    def tail(self) -> Tail:
        """The position of the next batch. Everything before it is in the overlay or the index."""
        if self._tail is None:
            raise InvariantViolation("volumes are used before they are open")
        return self._tail

    @property
    def unflushed_count(self) -> int:
        return len(self._overlay)

    def put(self, fragments: Sequence[tuple[FragmentKey, Buffer, Buffer]]) -> asyncio.Future[Sequence[Position]]:
        """Appends (key, header, data) tuples. The future resolves once all are durable. Raises Busy, StorageFailed."""
        if len(self._overlay) >= OVERLAY_ROWS_MAX:
            raise Busy("blocks.index_behind", f"{len(self._overlay)} changes are waiting to be written to the index")
        frames = [
            Frame(kind=FRAME_FRAGMENT, group=0, replica=key.index, pieces=(head, content))
            for key, head, content in fragments
        ]

        def on_durable(positions: Sequence[Position]) -> None:
            clear_in_flight()
            for (key, head, content), position in zip(fragments, positions, strict=True):
                self._overlay[key] = Place(position.segment, position.offset, len(head), len(content))

        def clear_in_flight() -> None:
            for key, _, _ in fragments:
                self._arriving[key] -= 1
                if not self._arriving[key]:
                    del self._arriving[key]

        future = self.submit(frames, on_durable, clear_in_flight)
        for key, _, _ in fragments:
            self._arriving[key] = self._arriving.get(key, 0) + 1
        return future

    def delete(self, keys: Sequence[FragmentKey]) -> asyncio.Future[Sequence[Position]]:
        """Deletes fragments immediately, ignoring unknown keys. The future resolves once the deletion is durable."""
        to_delete = [key for key in keys if self._overlay.get(key, key) is not None]
        old_places = {key: self._overlay.get(key) for key in to_delete}
        for key in to_delete:
            self._overlay[key] = None
            self._unsynced_deletes[key] = self._unsynced_deletes.get(key, 0) + 1

        def on_durable(_: Sequence[Position]) -> None:
            self._release_unsynced_deletes(to_delete)
            for key in to_delete:
                self._overlay[key] = None

        def roll_back() -> None:
            self._release_unsynced_deletes(to_delete)
            for key, place in old_places.items():
                if place is not None:
                    self._overlay[key] = place
                elif self._overlay.get(key, key) is None:
                    del self._overlay[key]

        if not to_delete:
            future: asyncio.Future[Sequence[Position]] = asyncio.get_running_loop().create_future()
            future.set_result(())
            return future
        frame = Frame(kind=FRAME_TOMBSTONE, group=0, replica=0, pieces=(encode_keys(to_delete),))
        try:
            return self.submit([frame], on_durable, roll_back)
        except DwError:
            roll_back()
            raise

    def submit(
        self,
        frames: Sequence[Frame],
        landed: Callable[[Sequence[Position]], None],
        failed: Callable[[], None] | None = None,
    ) -> asyncio.Future[Sequence[Position]]:
        """Appends journal records (frames), and returns a future for their positions.

        Once the frames are durable, the callback `landed` runs on the event loop, in submission order, even if no
        caller is waiting. If the write fails, `failed` runs instead.
        """
        note = Note()

        def on_done(positions: Sequence[Position], error: DwError | None) -> None:
            if error is None:
                self._tail = note.tail or self._tail
                self._ends.update((frame.segment, frame.offset + frame.length) for frame in positions[-1:])
                landed(positions)
            elif failed is not None:
                failed()

        return self._require_writer().submit(frames, note=note, done=on_done)

    def list_segments(self) -> frozenset[int]:
        """Returns the volume numbers, reading the directory only after a change. Runs on a worker thread."""
        newest, listing = self.tail.segment, self._listing
        if listing is None or listing[0] != newest or newest not in listing[1]:
            listing = self._listing = newest, frozenset(list_volumes(self.files, self.directory))
        return listing[1]

    def invalidate_listing(self) -> None:
        self._listing = None

    async def seal(self) -> None:
        """Starts a new volume so that the current one can be compacted. Raises the same errors as an append."""
        if self._appending is not None:
            self._appending.seal(self.tail.segment)
            empty_frame = Frame(kind=FRAME_TOMBSTONE, group=0, replica=0, pieces=(encode_keys([]),))
            _ = await self.submit([empty_frame], lambda _: None)

    def find_place(self, key: FragmentKey) -> Place | None:
        """Returns the fragment's location, or None. Runs on a worker thread."""
        unflushed = self._overlay.get(key, _NOT_IN_OVERLAY)
        return self.index.find(key) if unflushed is _NOT_IN_OVERLAY else unflushed

    def has_recent_write(self, key: FragmentKey) -> bool:
        """Returns whether the fragment is being written or is in the overlay."""
        return key in self._arriving or self._overlay.get(key) is not None

    def record_move(self, key: FragmentKey, old: Place, new: Place) -> None:
        """Records that compaction moved a fragment, unless it has since been rewritten or deleted."""
        if self._overlay.get(key, old) == old:
            self._overlay[key] = new

    def has_pending_delete(self, key: FragmentKey) -> bool:
        """Returns whether the fragment has a deletion that is not yet flushed to the index."""
        return key in self._overlay and self._overlay[key] is None

    async def read(
        self, key: FragmentKey, offset: int, length: int, *, cache: bool = True
    ) -> tuple[FragmentHead, memoryview]:
        """Returns the header and a verified range, clipped to the fragment. Raises NotFound, Corrupt, StorageFailed."""
        return await self.run(lambda: self.find_and_read(key, offset, length, cache=cache))

    def read_cached(self, key: FragmentKey, offset: int, length: int) -> tuple[FragmentHead, memoryview] | None:
        """Reads from caches without a worker thread. Returns None on a miss or error, so the caller can use `read`."""
        place = self._overlay.get(key, _NOT_IN_OVERLAY)
        if place is _NOT_IN_OVERLAY:
            place = self.index.find_cached(key)
        if place is None:
            return None
        segment, cached = place.segment, self.open_files.read_cached
        try:
            return read_range(lambda start, size: cached(segment, start, size) or b"", key, place, offset, length)
        except DwError:
            return None

    async def delete_copies(self, copies: Sequence[tuple[FragmentKey, int]]) -> None:
        """Durably deletes the fragments whose current copy id (`Place.copy_id`) matches the given one.

        A fragment that has been rewritten, or is being written, is kept.
        """
        while True:
            flushed = self._flush_count
            places = await self.run(lambda: self.index.find_many([key for key, _ in copies]))
            if flushed == self._flush_count:  # otherwise a concurrent flush may have made `places` stale
                break
        unchanged = []
        for (key, copy), indexed in zip(copies, places, strict=True):
            unflushed = self._overlay.get(key, _NOT_IN_OVERLAY)
            place = indexed if unflushed is _NOT_IN_OVERLAY else unflushed
            if place is not None and place.copy_id == copy and key not in self._arriving:
                unchanged.append(key)
        _ = await self.delete(unchanged)

    async def find_by_blocks(self, blocks: Sequence[BlockId]) -> list[list[tuple[int, Place]]]:
        """Returns, for each block, the fragment number and location of each of its fragments on this device."""
        wanted = set(blocks)
        unflushed: dict[BlockId, dict[int, Place | None]] = {}
        for key, place in self._overlay.items():
            if key.block in wanted:
                unflushed.setdefault(key.block, {})[key.index] = place
        indexed = await self.run(lambda: self.index.find_by_blocks(blocks))
        per_block = []
        for block in blocks:
            merged: dict[int, Place | None] = {**indexed.get(block, {}), **unflushed.get(block, {})}
            per_block.append(sorted((index, place) for index, place in merged.items() if place is not None))
        return per_block

    async def list_absent(self, keys: bytes) -> list[FragmentKey]:
        """Returns those of the encoded keys that name no fragment on this device. Raises Corrupt for invalid keys."""
        unflushed = {}
        if self._overlay or len(keys) % KEY_BYTES:
            unflushed = {key: self._overlay[key] for key in decode_keys(keys) if key in self._overlay}
        positions = await self.run(lambda: self.index.list_absent(keys))
        unindexed = decode_keys(b"".join(keys[at * KEY_BYTES : (at + 1) * KEY_BYTES] for at in positions))
        return [key for key in unindexed if key not in unflushed] + [key for key, at in unflushed.items() if at is None]

    async def read_many(
        self, wanted: Sequence[tuple[FragmentKey, int]]
    ) -> list[tuple[FragmentHead, memoryview] | None]:
        """Reads and verifies whole fragments of the given lengths, in disk order. Large reads skip the page cache.

        The result is None for a fragment that cannot be returned. `read` follows a move, or raises the reason.
        """
        places = [self._overlay.get(key, _NOT_IN_OVERLAY) for key, _ in wanted]
        loop = asyncio.get_running_loop()
        if loop.time() >= self._forget_page_at:
            self._runs.forget()
            self._forget_page_at = loop.time() + PAGE_KEPT_SECONDS
        return await self.run(lambda: self._read_many(wanted, places))

    def _read_many(
        self, wanted: Sequence[tuple[FragmentKey, int]], unflushed: Sequence[Place | None]
    ) -> list[tuple[FragmentHead, memoryview] | None]:
        keys = [key for (key, _), place in zip(wanted, unflushed, strict=True) if place is _NOT_IN_OVERLAY]
        indexed = iter(self.index.find_many(keys))
        places = (next(indexed) if place is _NOT_IN_OVERLAY else place for place in unflushed)
        found = [(at, place) for at, place in enumerate(places) if place is not None and place.length == wanted[at][1]]
        results: list[tuple[FragmentHead, memoryview] | None] = [None] * len(wanted)
        gap = min(SEEK_GAP_BYTES, UNWANTED_BYTES_MAX // max(1, len(found)))
        for number, content in read_in_runs(self._runs.read, [place for _, place in found], gap_bytes_max=gap):
            at, place = found[number]
            if isinstance(content, memoryview):
                with contextlib.suppress(DwError):
                    results[at] = verify_content(wanted[at][0], place, content), content[place.head :]
        return results

    async def flush(self) -> None:
        """Moves the overlay into the index table and advances the checkpoint."""
        if not self._overlay and self.tail == self._flushed_tail:
            return
        async with self.maintenance:
            tail, ends = self.tail, dict(self._ends)
            changes = [(k, p) for k, p in self._overlay.items() if k not in self._unsynced_deletes]
            checkpoint = Checkpoint(segment=tail.segment, offset=tail.offset, sequence=tail.sequence)

            def store() -> None:
                self.index.flush(changes, checkpoint if tail.offset else None)
                for segment, end in ends.items():
                    self.index.set_volume_length(segment, end)

            await self.run(store)
            self._ends = {segment: end for segment, end in self._ends.items() if ends.get(segment) != end}
            self._flushed_tail, self.policy.live_bytes = tail, self.index.live_bytes
            self._flush_count += 1
            for key, place in changes:
                if key not in self._unsynced_deletes and self._overlay.get(key, key) is place:
                    del self._overlay[key]

    async def close(self) -> None:
        """Writes the queued frames, flushes the index and closes all files."""
        if self._writer is not None:
            await self._writer.close()
            with contextlib.suppress(DwError):
                await self.flush()
        await self.run(self._close_files)

    async def run[R](self, work: Callable[[], R]) -> R:
        """Runs `work` on a worker thread, and reports IndexDamaged to `on_damaged`."""
        try:
            return await asyncio.get_running_loop().run_in_executor(self._pool, work)
        except IndexDamaged as error:
            if self._on_damaged is not None and self._tail is not None:
                self._on_damaged(error)
            raise

    def remove(self, segment: int) -> None:
        """Deletes a volume. Its file stays open for reads in progress."""
        self.index.shrink()  # or after a power cut the index could still expect the volume
        self.open_files.evict(segment)
        self.invalidate_listing()
        self.files.remove(self.policy.path(segment))
        self.files.sync_directory(self.directory)

    def find_and_read(
        self, key: FragmentKey, offset: int, length: int, *, cache: bool = True
    ) -> tuple[FragmentHead, memoryview]:
        """Locates and reads a fragment range, retrying if compaction moves the fragment. Runs on a worker thread."""
        place = self.find_place(key)
        for _ in range(MOVES_MAX):
            try:
                return self._read(key, place, offset, length, cache=cache)
            except Corrupt, StorageFailed:
                new_place = self.find_place(key)
                if new_place == place:
                    raise
                place = new_place
        return self._read(key, place, offset, length, cache=cache)

    def read_raw(self, key: FragmentKey, place: Place) -> bytes:
        """Returns the verified header and data as stored. Runs on a worker thread. Raises Corrupt or StorageFailed."""
        with self.open_files.open_for_read(place.segment) as file:
            content = file.read_at(place.offset, place.bytes)
        verify_content(key, place, content)
        return content

    def _read(
        self, key: FragmentKey, place: Place | None, offset: int, length: int, *, cache: bool
    ) -> tuple[FragmentHead, memoryview]:
        if place is None:
            raise _not_found_error(key)
        with self.open_files.open_for_read(place.segment) as file:
            return read_range(file.read_at if cache else partial(read_uncached, file), key, place, offset, length)

    def _release_unsynced_deletes(self, keys: Sequence[FragmentKey]) -> None:
        for key in keys:
            left = self._unsynced_deletes.pop(key, 1) - 1
            if left:
                self._unsynced_deletes[key] = left

    def _create_appender(self, tail: Tail) -> Appender:
        return Appender(files=self.files, policy=self.policy, journal=self.journal, tail=tail, cache=self._cache_writes)

    def _require_writer(self) -> GroupCommitWriter:
        if not self._writable:
            raise StorageFailed("blocks.device_read_only", "the device is read-only", errno="EROFS")
        if self._writer is None:
            raise InvariantViolation("volumes are used before they are open")
        return self._writer

    def _close_files(self) -> None:
        self.open_files.close()
        self.index.close()


def _not_found_error(key: FragmentKey) -> NotFound:
    return NotFound("blocks.no_such_fragment", f"fragment {key.index} of block {key.block.hex()} is not on this device")
