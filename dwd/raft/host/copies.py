"""Creates Raft snapshots, which are copies of a group's database, and serves them to other nodes.

Each copy is made once, shared by all receivers, and deleted soon after its last use. It is made on its own thread in a
read transaction, so the group keeps applying entries. A hash of each page is stored beside it. A receiver that has an
older copy sends its own page hashes, and gets only the pages that differ.

Invariants:
* At most `snapshot_copies_max` copies exist, and one more for the control group. Further requests get Busy.
* A copy is never evicted before its receivers have all of it. It expires once nobody has asked for it for
  IDLE_SECONDS, so a receiver that is busy with its own disk renews it by asking for the header.
"""

import asyncio
import shutil
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import google_crc32c

from dwd.base.clock import Clock, Rng
from dwd.base.errors import Busy, Corrupt, NoSpace, NotFound
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId, ReplicaId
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
NO_ROOM = "raft.snapshot_copies"
"""The error code which says that all copies are in use, and that the receiver should ask again later."""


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
    was_sent: bool = False
    """Whether some receiver has got all of it."""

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


@dataclass(slots=True, kw_only=True)
class _Making:
    """A copy that is being written. Its log index will be at least `index_min`."""

    index_min: LogIndex
    work: asyncio.Future[tuple[SnapshotMeta, int, bytes]]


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
        self._making: dict[GroupId, _Making] = {}
        self._delivered: dict[GroupId, dict[ReplicaId, LogIndex]] = {}
        self._transfers: dict[tuple[GroupId, ReplicaId], _Transfer] = {}
        rate = options.snapshot_bytes_per_second
        self._rate_limiter = TokenBucket(clock, rate=rate, burst=max(rate / 10, PACE_BURST_CHUNKS * CHUNK_BYTES))

    async def serve(self, request: SnapshotRequest, make: MakeCopy) -> AsyncGenerator[SnapshotItem]:
        """Yields a header, then the requested chunks. Calls `make` if no existing copy is recent enough.

        Raises NotFound (the copy to resume from is gone), Corrupt (no such range), Busy, NoSpace, StorageFailed.
        """
        copy = await self._acquire_copy(request, make)
        try:
            header = SnapshotHeader(token=copy.token, meta=copy.meta, bytes_total=copy.bytes_total, digest=copy.digest)
            if request.token and not request.length:  # it only renews the copy
                yield header
                return
            sending = self._track_transfer(request, copy)
            yield header
            span = _resolve_range(request, copy.bytes_total)
            hashes = await self._lanes.run(partial(read_hashes, copy.hashes_path, span)) if span.length else b""
            for extents in group_into_chunks(find_differing_extents(span, hashes, request.page_hashes)):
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
            if span.end >= copy.bytes_total:
                self._record_delivery(request.target, copy)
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

        A copy that is being written counts too. With `sending`, copies that nobody is receiving do not count.
        """
        copies = [c for c in self._copies.values() if c.group == group]
        indexes = [copy.meta.index for copy in copies if not sending or self._is_needed(copy)]
        if group in self._making:
            indexes.append(self._making[group].index_min)
        return min(indexes, default=None)

    def is_sending(self, group: GroupId) -> bool:
        """Returns whether a replica would have to start catching up again if the group got another leader."""
        return group in self._delivered or self.find_oldest_index(group, sending=True) is not None

    def list_receivers(self, group: GroupId) -> dict[ReplicaId, LogIndex]:
        """Returns the replicas that have received a whole copy, each with its log index, until `forget_receiver`."""
        return dict(self._delivered.get(group, ()))

    def forget_receiver(self, group: GroupId, target: ReplicaId) -> None:
        receivers = self._delivered.get(group, {})
        receivers.pop(target, None)
        if not receivers:
            self._delivered.pop(group, None)

    def delete_idle_copies(self) -> None:
        """Deletes idle copies. It is cheap when there are none."""
        if not self._copies and not self._transfers:
            return
        now = self._clock.monotonic()
        if expired := [c for c in self._copies.values() if c.users == 0 and now - c.idle_since > IDLE_SECONDS]:
            _ = self._lanes.lane("expired-copies").submit(partial(_delete_copy_files, self._remove(expired)))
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

    def _record_delivery(self, target: ReplicaId, copy: Copy) -> None:
        copy.was_sent = True
        self._transfers.pop((copy.group, target), None)
        self._delivered.setdefault(copy.group, {})[target] = copy.meta.index

    async def _throttle(self, size: int) -> None:
        pause = self._rate_limiter.take(size)
        while pause > 0:
            await asyncio.sleep(pause)
            pause = self._rate_limiter.take(size)

    async def _acquire_copy(self, request: SnapshotRequest, make: MakeCopy) -> Copy:
        if request.token:
            return self._add_reader(self._require_resumable_copy(request))
        self.forget_receiver(request.group, request.target)
        self._transfers.pop((request.group, request.target), None)
        while (making := self._making.get(request.group)) is not None:
            await asyncio.shield(making.work)
            await asyncio.sleep(0)  # awaiting finished work does not yield, and `_register_copy` may not have run yet
        copies = [c for c in self._copies.values() if c.group == request.group]
        usable = next((c for c in copies if c.meta.index >= request.index_min), None)
        return self._add_reader(usable or await self._create_copy(request, make))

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

    async def _create_copy(self, request: SnapshotRequest, make: MakeCopy) -> Copy:
        group, token = request.group, self._rng.bits(TOKEN_BITS) | 1
        path, evicted = self._directory / f"copy-{token:016x}", self._make_room(group)
        write = partial(_write_copy, path, make, evicted, self._options.snapshot_reserve_bytes)
        work = self._lanes.lane(f"copy-{group}").submit(write)
        self._making[group] = _Making(index_min=request.index_min, work=work)
        work.add_done_callback(partial(self._register_copy, token, group, path))
        await asyncio.shield(work)  # a canceled caller leaves the copy for the next one
        return self._copies[token]

    def _register_copy(
        self, token: int, group: GroupId, path: Path, work: asyncio.Future[tuple[SnapshotMeta, int, bytes]]
    ) -> None:
        del self._making[group]
        if work.cancelled() or work.exception() is not None:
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

    def _make_room(self, group: GroupId) -> list[Path]:
        """Evicts the copies that nobody needs, and returns their files. Raises Busy if too many others remain.

        The control group need not wait for shards, because a node cannot serve without it.
        """
        needed = [copy.group for copy in self._copies.values() if self._is_needed(copy)] + list(self._making)
        limit = self._options.snapshot_copies_max
        if group == CONTROL_GROUP and group not in needed:
            limit += 1
        if len(needed) >= limit:
            raise Busy(NO_ROOM, "too many snapshots are being sent", limit=limit)
        return self._remove([copy for copy in self._copies.values() if not self._is_needed(copy)])

    def _is_needed(self, copy: Copy) -> bool:
        """Returns whether a receiver still waits for the copy, or for a part of it."""
        is_in_transit = any(transfer.token == copy.token for transfer in self._transfers.values())
        return bool(copy.users) or is_in_transit or not copy.was_sent

    def _remove(self, copies: Sequence[Copy]) -> list[Path]:
        """Forgets the copies and returns their files. Deleting a large file takes too long for the event loop."""
        return [self._copies.pop(copy.token).path for copy in copies]


def _resolve_range(request: SnapshotRequest, bytes_total: int) -> Extent:
    """Returns the requested range, clipped to the file. Raises Corrupt if it is invalid."""
    length = min(request.length, bytes_total - request.offset)
    if length < 0 or request.length > RANGE_BYTES or request.offset % PAGE_BYTES:
        raise Corrupt("raft.snapshot_range", "invalid snapshot range")
    return Extent(offset=request.offset, length=length)


def _write_copy(
    path: Path, make: MakeCopy, evicted: Sequence[Path], reserve_bytes: int
) -> tuple[SnapshotMeta, int, bytes]:
    _delete_copy_files(evicted)
    if (free := shutil.disk_usage(path.parent).free) < reserve_bytes:
        raise NoSpace("raft.snapshot_space", "not enough free space to copy the state machine", free_bytes=free)
    try:
        meta = make(path)
        size, digest = write_hashes(path, _get_hashes_path(path))
    except BaseException:
        _delete_copy_files([path])
        raise
    return meta, size, digest


def _get_hashes_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.hashes")


def _delete_copy_files(paths: Sequence[Path]) -> None:
    for path in paths:
        with suppress(OSError):  # the next start deletes it
            path.unlink(missing_ok=True)
            _get_hashes_path(path).unlink(missing_ok=True)
