"""Creates Raft snapshots, which are copies of a group's database, and serves them to other nodes.

Each copy is made once, shared by all receivers, and deleted soon after its last use. It is made on its own thread in a
read transaction, so the group keeps applying entries. A hash of each page is stored beside it. A receiver that has an
older copy sends its own page hashes, and gets only the pages that differ.

Invariants: at most `snapshot_copies_max` copies exist, and one in use is never deleted. A broken transfer can resume
until its copy has been idle for IDLE_SECONDS.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncGenerator, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import google_crc32c

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, Corrupt, NoSpace, NotFound
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId
from dwd.base.limits import CHUNK_BYTES
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.options import HostOptions
from dwd.raft.snapshots.pages import (
    PAGE_BYTES,
    RANGE_BYTES,
    Extent,
    find_differing_extents,
    group_into_chunks,
    read_extents,
    read_hashes,
    write_hashes,
)
from dwd.raft.status import SnapshotProgress
from dwd.raft.telemetry import SNAPSHOT_BYTES
from dwd.raft.transport import SnapshotChunk, SnapshotHeader, SnapshotItem, SnapshotRequest
from dwd.runtime.pacing import TokenBucket
from dwd.runtime.serial import Lanes

MakeCopy = Callable[[Path], SnapshotMeta]
"""Writes a complete, consistent copy of the state machine and returns the copy's log position. It blocks."""

IDLE_SECONDS = 60.0
TOKEN_BITS = 62
PACE_BURST_CHUNKS = 4


@dataclass(slots=True, kw_only=True)
class Copy:
    """A finished snapshot file. `users` counts its current readers."""

    token: int
    group: GroupId
    path: Path
    meta: SnapshotMeta
    bytes_total: int
    digest: bytes
    users: int = 0
    idle_since: float = 0.0

    @property
    def hashes_path(self) -> Path:
        return _get_hashes_path(self.path)


@dataclass(slots=True, kw_only=True)
class _Transfer:
    """One receiver's progress."""

    token: int
    bytes_total: int
    bytes_done: int = 0
    bytes_reused: int = 0


class Copies:
    """A node's outgoing snapshots, stored in a scratch directory."""

    def __init__(
        self, directory: Path, *, node: NodeId, lanes: Lanes, options: HostOptions, clock: Clock, rng: Rng
    ) -> None:
        """`lanes` are the work queues for copying, hashing and reading."""
        self._directory = directory
        self._node = node
        self._lanes = lanes
        self._options = options
        self._clock = clock
        self._rng = rng
        self._copies: dict[int, Copy] = {}
        self._under_way = 0
        self._copy_locks: dict[GroupId, asyncio.Lock] = {}
        self._transfers: dict[tuple[GroupId, ReplicaId], _Transfer] = {}
        rate = options.snapshot_bytes_per_second
        self._rate_limiter = TokenBucket(clock, rate=rate, burst=max(rate / 10, PACE_BURST_CHUNKS * CHUNK_BYTES))

    async def serve(self, request: SnapshotRequest, make: MakeCopy) -> AsyncGenerator[SnapshotItem, None]:
        """Yields a header, then the requested chunks. Calls `make` if no existing copy is recent enough.

        Raises NotFound (the copy to resume from is gone), Corrupt (no such range), Busy, NoSpace, StorageFailed.
        """
        copy = await self._acquire_copy(request, make)
        try:
            sending = self._track_transfer(request, copy)
            yield SnapshotHeader(token=copy.token, meta=copy.meta, bytes_total=copy.bytes_total, digest=copy.digest)
            span = _resolve_range(request, copy.bytes_total)
            hashes = await self._lanes.run(partial(read_hashes, copy.hashes_path, span)) if span.length else b""
            for extents in _plan_chunks(request, span, hashes):
                data = await self._lanes.run(partial(read_extents, copy.path, extents))
                await self._throttle(len(data))
                yield SnapshotChunk(
                    offset=extents[0].offset,
                    data=data,
                    crc32c=google_crc32c.value(data),
                    extents=tuple(extents) if len(extents) > 1 else (),
                )
                SNAPSHOT_BYTES.add(len(data), direction="sent")
                self._record_progress(sending, extents[-1].end, len(data))
            self._record_progress(sending, span.end, 0)
        finally:
            copy.users -= 1
            copy.idle_since = self._clock.monotonic()

    def get_progress(self, group: GroupId, target: ReplicaId) -> SnapshotProgress | None:
        """Returns the progress of the transfer to `target`, or None if there is none."""
        transfer = self._transfers.get((group, target))
        if transfer is None:
            return None
        return SnapshotProgress(
            source=self._node,
            bytes_done=transfer.bytes_done,
            bytes_total=transfer.bytes_total,
            bytes_reused=transfer.bytes_reused,
        )

    def find_oldest_index(self, group: GroupId, *, sending: bool = False) -> LogIndex | None:
        """Returns the log index of the group's oldest snapshot copy. Its receiver will need all later entries.

        With `sending`, only copies that are being transferred count.
        """
        in_transit = {transfer.token for transfer in self._transfers.values()}
        copies = [c for c in self._copies.values() if c.group == group]
        return min((c.meta.index for c in copies if not sending or c.users or c.token in in_transit), default=None)

    def delete_idle_copies(self) -> None:
        """Deletes idle copies. It is cheap when there are none."""
        if not self._copies and not self._transfers:
            return
        now = self._clock.monotonic()
        for copy in [c for c in self._copies.values() if c.users == 0 and now - c.idle_since > IDLE_SECONDS]:
            self._delete(copy)
        for key in [k for k, s in self._transfers.items() if s.token not in self._copies]:
            del self._transfers[key]

    def _track_transfer(self, request: SnapshotRequest, copy: Copy) -> _Transfer:
        key = (request.group, request.target)
        transfer = self._transfers.get(key)
        if transfer is None or transfer.token != copy.token or request.offset < transfer.bytes_done:
            transfer = self._transfers[key] = _Transfer(token=copy.token, bytes_total=copy.bytes_total)
        return transfer

    def _record_progress(self, sending: _Transfer, done: int, moved: int) -> None:
        """Records that the receiver reached offset `done`. `moved` bytes were sent, and the rest were reused."""
        sending.bytes_reused += max(0, done - sending.bytes_done - moved)
        sending.bytes_done = max(sending.bytes_done, done)
        if sending.bytes_done >= sending.bytes_total:
            for key in [k for k, s in self._transfers.items() if s is sending]:
                del self._transfers[key]

    async def _throttle(self, size: int) -> None:
        pause = self._rate_limiter.take(size)
        while pause > 0:
            await asyncio.sleep(pause)
            pause = self._rate_limiter.take(size)

    async def _acquire_copy(self, request: SnapshotRequest, make: MakeCopy) -> Copy:
        if request.token:
            return self._add_reader(self._require_resumable_copy(request))
        async with self._copy_locks.setdefault(request.group, asyncio.Lock()):
            copies = [c for c in self._copies.values() if c.group == request.group]
            usable = next((c for c in copies if c.meta.index >= request.index_min), None)
            if usable is not None:
                return self._add_reader(usable)
            self._make_room()
            return self._add_reader(await self._create_copy(request.group, make))

    def _require_resumable_copy(self, request: SnapshotRequest) -> Copy:
        copy = self._copies.get(request.token)
        if copy is None or copy.group != request.group or request.offset > copy.bytes_total:
            raise NotFound(
                "raft.snapshot_gone", "the snapshot to resume from no longer exists; start again", group=request.group
            )
        return copy

    def _add_reader(self, copy: Copy) -> Copy:
        copy.users += 1
        return copy

    async def _create_copy(self, group: GroupId, make: MakeCopy) -> Copy:
        token = self._rng.bits(TOKEN_BITS) | 1
        path = self._directory / f"copy-{token:016x}"
        self._under_way += 1
        work = self._lanes.lane(f"copy-{group}").submit(partial(_write_copy, path, make))
        work.add_done_callback(partial(self._register_copy, token, group, path))
        await asyncio.shield(work)  # a canceled caller leaves the copy for the next one
        copy = self._copies.get(token)
        if copy is None:
            raise Busy("raft.snapshot_copies", "the snapshot was evicted by another one", group=group)
        return copy

    def _register_copy(
        self, token: int, group: GroupId, path: Path, work: asyncio.Future[tuple[SnapshotMeta, int, bytes]]
    ) -> None:
        self._under_way -= 1
        if work.cancelled() or work.exception() is not None:
            _delete_copy_files(path)
            return
        meta, size, digest = work.result()
        self._copies[token] = Copy(
            token=token,
            group=group,
            path=path,
            meta=meta,
            bytes_total=size,
            digest=digest,
            idle_since=self._clock.monotonic(),
        )

    def _make_room(self) -> None:
        """Evicts idle copies to make room for a new one. Raises Busy or NoSpace."""
        idle = sorted((c for c in self._copies.values() if c.users == 0), key=lambda c: c.idle_since)
        while len(self._copies) + self._under_way >= self._options.snapshot_copies_max:
            if not idle:
                raise Busy("raft.snapshot_copies", "too many snapshots are being sent", limit=len(self._copies))
            self._delete(idle.pop(0))
        free = shutil.disk_usage(self._directory).free
        if free < self._options.snapshot_reserve_bytes:
            raise NoSpace("raft.snapshot_space", "not enough free space to copy the state machine", free_bytes=free)

    def _delete(self, copy: Copy) -> None:
        self._copies.pop(copy.token, None)
        _delete_copy_files(copy.path)


def _resolve_range(request: SnapshotRequest, bytes_total: int) -> Extent:
    """Returns the requested range, clipped to the file. Raises Corrupt if it is invalid."""
    length = min(request.length, bytes_total - request.offset) if request.ranged else bytes_total - request.offset
    if length < 0 or request.length > RANGE_BYTES or request.offset % PAGE_BYTES:
        raise Corrupt("raft.snapshot_range", "invalid snapshot range")
    return Extent(offset=request.offset, length=length)


def _plan_chunks(request: SnapshotRequest, span: Extent, hashes: bytes) -> Iterator[list[Extent]]:
    """Returns the extents for each message. A receiver of the whole file expects contiguous chunks."""
    extents = find_differing_extents(span, hashes, request.page_hashes)
    return group_into_chunks(extents) if request.ranged else ([extent] for extent in extents)


def _write_copy(path: Path, make: MakeCopy) -> tuple[SnapshotMeta, int, bytes]:
    meta = make(path)
    size, digest = write_hashes(path, _get_hashes_path(path))
    return meta, size, digest


def _get_hashes_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.hashes")


def _delete_copy_files(path: Path) -> None:
    path.unlink(missing_ok=True)
    _get_hashes_path(path).unlink(missing_ok=True)
