"""Downloads the Raft snapshots that other nodes offer, range by range, and resumes after interruptions.

The receiver starts with a local file, which comes from its own database or from an interrupted download. For each
range, it sends the hashes of its pages, and gets only the pages that differ. Starting, resuming and repairing a
download are thus the same operation.

If the same sender offers a newer snapshot, the download continues, because the replica can get the newer entries from
the log afterwards. The download restarts if an offer comes from another sender, or if a new replica has replaced the
local one.

A node downloads `snapshot_copies_max` shards at a time, which bounds the disk space that it needs. The others wait. No
step has a time limit that ends the download: after a timeout, it continues where it was.

Invariant: the replica gets a file only after every chunk's checksum and the whole file's digest are verified.
"""

import asyncio
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing, nullcontext, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import google_crc32c
import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Corrupt, DwError, NoSpace, NotFound, StorageFailed, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId, hex_id
from dwd.raft.core.messages import SnapshotOffer
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.host.copies import IDLE_SECONDS, NO_ROOM
from dwd.raft.host.replica import Replica
from dwd.raft.options import HostOptions
from dwd.raft.snapshots.incoming_file import IncomingFile
from dwd.raft.snapshots.pages import PAGE_BYTES, RANGE_BYTES, Extent
from dwd.raft.status import SnapshotProgress, SnapshotStage
from dwd.raft.telemetry import SNAPSHOT_BYTES
from dwd.raft.transport import SnapshotChunk, SnapshotHeader, SnapshotItem, SnapshotRequest, Transport
from dwd.runtime.serial import Lane, Lanes
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.raft")

BREAKS_MAX = 8
"""How many interruptions without progress end a download. The leader then offers the snapshot again."""
BACKOFF_SECONDS = (0.05, 0.1, 0.2, 0.4, 0.8, 1.6, 3.0, 5.0)
REMAINS_SECONDS = 600.0
"""How long a partial download is kept for resuming."""
INCOMING = "incoming-"
RENEW_SECONDS = IDLE_SECONDS / 6
"""How often the sender is asked to keep its copy while this node is busy with its own disk."""
WAIT_SECONDS = 0.5
"""How often a waiting download looks whether the sender has room for another copy, or this node has disk space."""
SLOW = "raft.snapshot_slow"


@dataclass(slots=True, kw_only=True)
class _Transfer:
    replica: Replica
    offer: SnapshotOffer
    node: NodeId
    file: IncomingFile
    index_min: LogIndex
    chunk_seconds: float
    """The timeout for a chunk. It doubles whenever it expires, so that any disk and link are fast enough."""
    stage: SnapshotStage = SnapshotStage.QUEUED
    task: asyncio.Task[None] | None = None
    header: SnapshotHeader | None = None
    offset: int = 0
    """The offset up to which the file is complete."""
    bytes_reused: int = 0
    """The bytes before `offset` that did not need to be sent."""
    refuted: bool = False
    """Whether the completed file has already failed its digest check once."""

    def restart(self) -> None:
        """Starts the download over, with a new snapshot from the sender. Matching local pages are reused."""
        self.header = None
        self.offset = self.bytes_reused = 0

    def advance(self, offset: int, moved: int) -> None:
        self.bytes_reused += offset - self.offset - moved
        self.offset = offset


class Transfers:
    """This node's incoming snapshot transfers, at most one per group."""

    def __init__(
        self,
        directory: Path,
        *,
        transport: Transport,
        lanes: Lanes,
        options: HostOptions,
        clock: Clock,
        tasks: Tasks,
        fail: Callable[[GroupId, BaseException], None],
    ) -> None:
        self._directory = directory
        self._transport = transport
        self._lanes = lanes
        self._options = options
        self._clock = clock
        self._tasks = tasks
        self._fail = fail
        self._running: dict[GroupId, _Transfer] = {}
        self._disk: dict[GroupId, Lane] = {}
        self._partial_files: dict[Path, float] = {}
        """Abandoned partial downloads, and when each was abandoned."""
        self._fetched = 0
        self._turns = asyncio.Semaphore(options.snapshot_copies_max)
        self._space_needed: dict[GroupId, int] = {}
        """The free bytes that each group's last download needed and did not find."""

    def adopt_partial_downloads(self) -> None:
        """Registers partial downloads from before the restart, so they can be resumed."""
        now = self._clock.monotonic()
        self._partial_files = dict.fromkeys(self._directory.glob(f"{INCOMING}*"), now)

    def start(self, replica: Replica, offer: SnapshotOffer) -> None:
        running = self._running.get(replica.group)
        if running is not None:
            if running.offer.source == offer.source and running.replica is replica:
                running.offer = offer
                return
            self._stop(running)
        path = self._directory / f"{INCOMING}{hex_id(replica.group)}-{hex_id(replica.id)}"
        self._partial_files.pop(path, None)
        transfer = _Transfer(
            replica=replica,
            offer=offer,
            node=replica.node_of(offer.source),
            file=IncomingFile(path),
            index_min=offer.snapshot.index,
            chunk_seconds=self._options.snapshot_chunk_seconds,
        )
        self._running[replica.group] = transfer
        transfer.task = self._tasks.spawn(self._run(replica, transfer), name=f"snapshot-{replica.group}")

    def cancel(self, group: GroupId) -> None:
        """Stops the group's transfer and deletes its file, because the replica is being removed."""
        self._space_needed.pop(group, None)
        transfer = self._running.pop(group, None)
        if transfer is not None:
            self._stop(transfer)
            _ = self._get_lane(group).submit(transfer.file.discard)

    def delete_expired_downloads(self) -> None:
        """Deletes expired partial downloads. It is cheap when there are none."""
        now = self._clock.monotonic()
        for path in [p for p, since in self._partial_files.items() if now - since > REMAINS_SECONDS]:
            del self._partial_files[path]
            path.unlink(missing_ok=True)

    def progress(self, group: GroupId) -> SnapshotProgress | None:
        transfer = self._running.get(group)
        if transfer is None:
            return None
        return SnapshotProgress(
            source=transfer.node,
            bytes_done=transfer.offset,
            bytes_total=transfer.header.bytes_total if transfer.header is not None else 0,
            bytes_reused=transfer.bytes_reused,
            stage=transfer.stage,
        )

    # -- one transfer -------------------------------------------------------------------------------------------

    async def _run(self, replica: Replica, transfer: _Transfer) -> None:
        try:
            fetched = await self._fetch_in_turn(replica, transfer)
            if self._running.get(replica.group) is transfer:
                del self._running[replica.group]
            if fetched is None:
                self._keep_partial_file(transfer)
                if not replica.closed:
                    replica.snapshot_abandoned()
            elif replica.closed:
                fetched[1].unlink(missing_ok=True)
            else:
                replica.snapshot_fetched(*fetched)
        except Exception as error:  # noqa: BLE001 - whatever it is, it stops this replica and no other
            self._keep_partial_file(transfer)
            if not replica.closed or isinstance(error, StorageFailed):
                self._fail(replica.group, error)
        finally:
            if self._running.get(replica.group) is transfer:
                del self._running[replica.group]

    async def _fetch_in_turn(self, replica: Replica, transfer: _Transfer) -> tuple[SnapshotMeta, Path] | None:
        """Downloads the snapshot once both nodes have room. The control group does not wait for this node's shards."""
        await self._wait_for_space(replica, transfer)
        while True:
            transfer.stage = SnapshotStage.QUEUED
            async with nullcontext() if replica.group == CONTROL_GROUP else self._turns:
                with suppress(Busy):  # a group with another sender can use the turn meanwhile
                    return await self._fetch_whole(replica, transfer)
            transfer.stage = SnapshotStage.QUEUED
            await asyncio.sleep(WAIT_SECONDS)

    async def _wait_for_space(self, replica: Replica, transfer: _Transfer) -> None:
        """Waits for the space that the last download lacked, so that the sender does not make copies in vain.

        The wait ends after REMAINS_SECONDS, because the snapshot may have shrunk.
        """
        if not (needed := self._space_needed.pop(replica.group, 0)):
            return
        transfer.stage, deadline = SnapshotStage.NO_SPACE, self._clock.monotonic() + REMAINS_SECONDS
        while self._clock.monotonic() < deadline and _is_wanted(transfer):
            if (await self._lanes.run(partial(shutil.disk_usage, self._directory))).free >= needed:
                return
            await asyncio.sleep(WAIT_SECONDS)

    async def _fetch_whole(self, replica: Replica, transfer: _Transfer) -> tuple[SnapshotMeta, Path] | None:
        """Downloads the snapshot with retries. Returns its log position and file path, or None after giving up.

        Raises Busy if the sender has no room for another copy.
        """
        failures = 0
        while failures < BREAKS_MAX and _is_wanted(transfer):
            start_offset = transfer.offset
            try:
                return await self._attempt_fetch(replica, transfer)
            except NotFound:
                transfer.restart()
            except NoSpace as error:
                _log.error("not enough free space for a snapshot", **replica.names(), error=str(error))
                size = transfer.header.bytes_total if transfer.header else 0
                self._space_needed[replica.group] = size + self._options.snapshot_reserve_bytes
                await self._run_io(transfer, transfer.file.discard)
                break
            except (Unavailable, Busy, Corrupt) as error:
                if error.code == NO_ROOM:
                    raise
                _log.warning(
                    "snapshot transfer interrupted",
                    **replica.names(),
                    offset=transfer.offset,
                    error=str(error),
                    hint="see `dwctl node links`",
                )
                if error.code == SLOW:
                    transfer.chunk_seconds *= 2 if transfer.stage is SnapshotStage.RECEIVING else 1
                    continue
            failures = 1 if transfer.offset > start_offset else failures + 1
            await asyncio.sleep(BACKOFF_SECONDS[failures - 1])
        return None

    async def _attempt_fetch(self, replica: Replica, transfer: _Transfer) -> tuple[SnapshotMeta, Path]:
        """Makes one download attempt, resuming where the last one stopped."""
        header = transfer.header or await self._begin_download(replica, transfer)
        transfer.stage = SnapshotStage.RECEIVING
        while transfer.offset < header.bytes_total:
            if not _is_wanted(transfer):
                raise Unavailable("raft.replica_stopped", "the replica no longer needs the snapshot")
            await self._fetch_range(replica, transfer, header)
        transfer.stage = SnapshotStage.VERIFYING
        try:
            await self._run_io(transfer, partial(transfer.file.finish, header.bytes_total, header.digest))
        except Corrupt:
            self._handle_digest_mismatch(transfer, header)
            raise
        self._fetched += 1
        path = self._directory / f"fetched-{hex_id(replica.group)}-{self._fetched}"
        await self._run_io(transfer, partial(transfer.file.move, path))
        SNAPSHOT_BYTES.add(transfer.bytes_reused, direction="reused")
        _log.info(
            "snapshot received",
            **replica.names(),
            index=header.meta.index,
            bytes_total=header.bytes_total,
            bytes_reused=transfer.bytes_reused,
        )
        return header.meta, path

    async def _begin_download(self, replica: Replica, transfer: _Transfer) -> SnapshotHeader:
        """Gets the snapshot's header, reserves space, and seeds the file with local data."""
        transfer.stage = SnapshotStage.COPYING
        header = await self._fetch_header(transfer, self._options.snapshot_copy_seconds)
        if header.term > replica.soft.term:
            # This replica would acknowledge the snapshot's entries to its old leader, which may not have them.
            raise Unavailable("raft.snapshot_ahead", "the sender is in a later term than this replica")
        machine, reserve = replica.applier.machine, self._options.snapshot_reserve_bytes
        begin = partial(transfer.file.begin, header.bytes_total, reserve, machine.copy_snapshot)
        transfer.header = header
        try:
            await self._run_io(transfer, begin)
        except Unavailable, Busy, Corrupt:
            transfer.restart()
            raise
        _log.info(
            "receiving a snapshot", **replica.names(), source_node=hex_id(transfer.node), bytes_total=header.bytes_total
        )
        return header

    async def _fetch_header(self, transfer: _Transfer, seconds: float) -> SnapshotHeader:
        """Asks for a copy, or renews the one that is being downloaded."""
        request = replace(self._build_request(transfer.replica, transfer), offset=0)
        async with aclosing(self._transport.fetch_snapshot(transfer.node, request)) as items:
            return await self._read_header(items, seconds)

    async def _fetch_range(self, replica: Replica, transfer: _Transfer, header: SnapshotHeader) -> None:
        """Fetches the pages of the next range that differ from the local ones."""
        hashes = await self._run_io(transfer, partial(transfer.file.hash_range, transfer.offset))
        request = replace(self._build_request(replica, transfer), length=RANGE_BYTES, page_hashes=hashes)
        end = min(header.bytes_total, transfer.offset + RANGE_BYTES)
        async with aclosing(self._transport.fetch_snapshot(transfer.node, request)) as items:
            if (await self._read_header(items, self._options.snapshot_copy_seconds)).token != header.token:
                raise Corrupt("raft.snapshot_malformed", "the sender switched to a different snapshot")
            while (item := await self._read_chunk(items, transfer.chunk_seconds)) is not None:
                extents = _verify_chunk(item, Extent(offset=transfer.offset, length=end - transfer.offset))
                await self._run_io(transfer, partial(transfer.file.write, extents, item.data))
                transfer.advance(extents[-1].end, len(item.data))
        transfer.advance(end, 0)

    def _build_request(self, replica: Replica, transfer: _Transfer) -> SnapshotRequest:
        return SnapshotRequest(
            group=replica.group,
            source=transfer.offer.source,
            target=replica.id,
            index_min=max(transfer.index_min, transfer.offer.snapshot.index),
            token=transfer.header.token if transfer.header is not None else 0,
            offset=transfer.offset,
        )

    async def _read_header(self, items: AsyncIterator[SnapshotItem], seconds: float) -> SnapshotHeader:
        header = await self._read_item(items, seconds)
        if not isinstance(header, SnapshotHeader):
            raise Corrupt("raft.snapshot_malformed", "the snapshot transfer has no header")
        return header

    async def _read_chunk(self, items: AsyncIterator[SnapshotItem], seconds: float) -> SnapshotChunk | None:
        item = await self._read_item(items, seconds)
        if isinstance(item, SnapshotHeader):
            raise Corrupt("raft.snapshot_malformed", "duplicate header in the snapshot transfer")
        return item

    async def _read_item(self, items: AsyncIterator[SnapshotItem], seconds: float) -> SnapshotItem | None:
        """Returns the stream's next item, or None at its end."""
        try:
            async with asyncio.timeout(seconds):
                return await anext(items)
        except TimeoutError as error:
            raise Unavailable(SLOW, f"no snapshot data received for {seconds:g} s") from error
        except StopAsyncIteration:
            return None
        except Unavailable, Busy, NotFound, Corrupt:
            raise
        except DwError as error:
            # A fault on the sender, such as a failed disk, must not stop this node.
            raise Unavailable("raft.snapshot_refused", f"the sender cannot serve the snapshot: {error}") from error

    def _handle_digest_mismatch(self, transfer: _Transfer, header: SnapshotHeader) -> None:
        """Prepares a retry after the downloaded file failed its digest check.

        After the first failure, all pages are compared again. After the second, a newer snapshot is requested.
        """
        if transfer.refuted:
            transfer.index_min = LogIndex(header.meta.index + 1)
            transfer.restart()
        transfer.refuted = True
        transfer.offset = transfer.bytes_reused = 0

    def _stop(self, transfer: _Transfer) -> None:
        if transfer.task is not None:
            transfer.task.cancel()

    def _keep_partial_file(self, transfer: _Transfer) -> None:
        self._partial_files[transfer.file.path] = self._clock.monotonic()

    async def _run_io[T](self, transfer: _Transfer, work: Callable[[], T]) -> T:
        """Runs file I/O, and renews the sender's copy for as long as that takes.

        The work runs in order per group, so a canceled transfer's work cannot overlap with the next one's.
        """
        result = self._get_lane(transfer.replica.group).submit(work)
        try:
            while not (await asyncio.wait([result], timeout=RENEW_SECONDS))[0]:
                if transfer.offset < (transfer.header.bytes_total if transfer.header else 0):
                    with suppress(DwError):  # the next range meets the same error
                        await self._fetch_header(transfer, RENEW_SECONDS)
            return result.result()
        finally:
            result.cancel()

    def _get_lane(self, group: GroupId) -> Lane:
        lane = self._disk.get(group)
        if lane is None:
            lane = self._disk[group] = self._lanes.lane(f"incoming-{group}")
        return lane


def _is_wanted(transfer: _Transfer) -> bool:
    return not transfer.replica.closed and transfer.replica.needs_snapshot(transfer.offer)


def _verify_chunk(chunk: SnapshotChunk, requested: Extent) -> tuple[Extent, ...]:
    """Verifies a chunk, and returns its extents within `requested`. Raises Corrupt."""
    extents = chunk.extents or (Extent(offset=chunk.offset, length=len(chunk.data)),)
    offset = requested.offset
    for extent in extents:
        if extent.length <= 0 or extent.offset < offset or extent.offset % PAGE_BYTES or extent.end > requested.end:
            raise Corrupt("raft.snapshot_malformed", "a snapshot chunk is at the wrong offset")
        offset = extent.end
    if sum(extent.length for extent in extents) != len(chunk.data):
        raise Corrupt("raft.snapshot_malformed", "a snapshot chunk has the wrong length")
    if google_crc32c.value(chunk.data) != chunk.crc32c:
        raise Corrupt("raft.snapshot_checksum", f"checksum mismatch in the chunk at offset {chunk.offset}")
    SNAPSHOT_BYTES.add(len(chunk.data), direction="received")
    return extents


def clean_snapshot_directory(directory: Path) -> None:
    """Deletes the snapshot files from before a restart, except partial downloads."""
    directory.mkdir(parents=True, exist_ok=True)
    for path in directory.iterdir():
        if not path.name.startswith(INCOMING):
            path.unlink(missing_ok=True)
