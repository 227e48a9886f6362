"""A device: a directory on one disk that stores fragments in append-only files (volumes). It contains:

    dwd-device.json    marks the directory as a device; nothing is written without it (dwd.blocks.devices.marker)
    lock               locked with flock by the daemon that uses the device
    volumes/           the volumes: volume-0000000001 ...
    index.sqlite       the location of each fragment; rebuilt from the volumes if it is lost or damaged
    fence.json         the oldest layout (block placement table) that writes may use (dwd.blocks.devices.fence)
    scrub.json         scrub progress (dwd.blocks.devices.scrubber)

The device handles faults as follows:
* A write or sync fails: the disk's contents are uncertain, so the device is FAILED until a restart.
* A read fails: the fragment counts as corrupt and is repaired. At READ_ERRORS_MAX such fragments, the device is FAILED.
* File descriptors or memory run out: the request is refused with Busy. This does not count as a device error.
* dwd-device.json is missing or changed: the device is FAILED until the original directory is back.
* The file system refuses writes: the device becomes READ_ONLY, and reads continue.
* The index is damaged: the device is REBUILDING until the index is rebuilt, and then OPEN again.
* The disk fills up: client writes stop when only the reserved space is left. Repair may use part of that reserve.
  Reads, deletes and compaction continue.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, Conflict, Corrupt, DwError, NoSpace, StorageFailed, Unavailable
from dwd.base.ids import BlockId, DeviceId, hex_id
from dwd.base.limits import CALL_SECONDS
from dwd.blocks.devices import telemetry
from dwd.blocks.devices.device_facts import CLOSE_SECONDS, STATS_SECONDS, DeviceOptions, DeviceState, DeviceStats
from dwd.blocks.devices.device_index import VolumeOpener
from dwd.blocks.devices.fence import Fence
from dwd.blocks.devices.fragments import CopyKey, Fetched, HeldFragment, PutFragment, WantedFragment
from dwd.blocks.devices.held_fragments import list_held_fragments
from dwd.blocks.devices.marker import Lock, Marker, read_marker, refuses_writes
from dwd.blocks.devices.space import LOOK_SECONDS, Space
from dwd.blocks.devices.volumes.compaction import count_dead_bytes
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import IndexDamaged
from dwd.blocks.devices.volumes.sizes import LIVE_SHARE_SHORT, get_compaction_threshold
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.budget import ByteBudget
from dwd.runtime.disks import is_rotating
from dwd.runtime.files import Files

REPAIRED_MAX = 1_000_000
"""How many repaired fragments an open device remembers, so that `delete_leftovers` does not delete them."""
READ_ERRORS_MAX = 3
"""The number of unreadable fragments at which the device fails. One bad sector does not mean a dead disk."""

_log = structlog.get_logger("dwd.blocks")


class Device:
    """One device, used from one event loop. It calls `on_failed(device, error)` whenever it stops serving."""

    def __init__(
        self,
        *,
        files: Files,
        path: Path,
        marker: Marker,
        pool: Executor,
        clock: Clock,
        on_failed: Callable[[DeviceId, DwError], None],
        options: DeviceOptions | None = None,
    ) -> None:
        self.id = marker.device
        self.path = path
        self.files = files
        self.state = DeviceState.CLOSED
        self.reason = ""
        self.errors = 0
        self.lost_places = 0
        """The number of faults found while opening the volumes, plus 1 if the index was rebuilt."""
        self.active = 0
        """The number of client and repair operations in progress."""
        self.poisoned = False
        """Whether the disk is distrusted until a restart, because a write, a sync or too many reads failed."""
        self._marker, self._pool, self._clock = marker, pool, clock
        self._on_failed = on_failed
        self._options = options = options or DeviceOptions()
        self.is_rotating = bool(options.rotating)
        self.space = Space(self.id, self._options.sizes)
        self._lock: Lock | None = None
        self._volumes: Volumes | None = None
        self._held: tuple[int, int] = (0, 0)
        self._dead_bytes = self._released_bytes = 0
        self._looked_at = float("-inf")
        self._unreadable: set[FragmentKey] = set()
        self.fence = Fence(files, path)
        self._writing = ByteBudget(clock, options.writing_bytes_max, name="fragments being written")
        self._reading_batch = asyncio.Lock()
        self._index_damaged = False
        self._repaired: set[FragmentKey] = set()

    async def open(self) -> None:
        """Locks and opens the device. Raises Conflict (locked), StorageFailed, VersionRefused or Corrupt."""
        loop = asyncio.get_running_loop()
        self._lock = await loop.run_in_executor(self._pool, self._options.lock, self.path)
        try:
            await self._open_volumes()
        except BaseException:
            self._unlock()
            raise

    async def _open_volumes(self) -> None:
        loop = asyncio.get_running_loop()
        read_only = await loop.run_in_executor(self._pool, refuses_writes, self.files, self.path)
        free = await loop.run_in_executor(self._pool, self.files.free_bytes, self.path)
        self.space.record_measurement(*free, self._clock.monotonic())
        if self._options.rotating is None:
            self.is_rotating = await loop.run_in_executor(self._pool, is_rotating, self.path)
        opener = VolumeOpener(
            files=self.files,
            path=self.path,
            marker=self._marker,
            options=self._options,
            pool=self._pool,
            total_bytes=self.space.total,
            read_only=read_only,
            is_rotating=self.is_rotating,
        )
        volumes, recovered, rebuilt = await opener.open(anew=self._index_damaged, on_broken=self._handle_failure)
        await loop.run_in_executor(self._pool, self.fence.load)
        self._volumes, self._index_damaged = volumes, False
        self.state, self.reason = DeviceState.OPEN, ""
        if read_only:
            self.state, self.reason = DeviceState.READ_ONLY, "its file system is read-only"
        self.lost_places = recovered.damaged + (recovered.from_nothing or rebuilt)
        self._looked_at = float("-inf")
        _log.info(
            "device opened",
            device=hex_id(self.id),
            path=str(self.path),
            batches_scanned=recovered.scanned_batches,
            damaged=recovered.damaged,
            read_only=read_only,
        )

    @property
    def serves(self) -> bool:
        return self.state in {DeviceState.OPEN, DeviceState.READ_ONLY}

    @property
    def volumes(self) -> Volumes:
        """The open volumes. Raises Unavailable during a rebuild, and StorageFailed if out of service."""
        if self._volumes is None or not self.serves:
            kind = Unavailable if self.state is DeviceState.REBUILDING else StorageFailed
            raise kind("blocks.device_failed", f"device {hex_id(self.id)} is {self.state.value}: {self.reason}")
        return self._volumes

    async def put(self, fragments: Sequence[PutFragment]) -> None:
        """Writes the fragments durably. Raises NoSpace, Conflict blocks.layout_fenced, Busy or StorageFailed."""
        size = sum(len(f.content) for f in fragments)
        async with self._writing.hold(size, deadline=self._writing.deadline_after(CALL_SECONDS)):
            volumes = self._require_writable()
            repair = all(f.is_repair for f in fragments)
            if self.space.record_write(size, repair=repair):  # a fast writer must not take the room of compaction
                self._looked_at = float("-inf")
            await self._check_health()
            self.space.require(repair=repair, size=size)
            self.fence.check(f.layout_epoch for f in fragments)
            self._repaired.update(f.key for f in fragments if f.is_repair and len(self._repaired) < REPAIRED_MAX)
            await self._run_append(volumes.put([(f.key, f.head, f.content) for f in fragments]))

    async def get(self, key: FragmentKey, offset: int, length: int, *, cache: bool = True) -> Fetched:
        """Reads a fragment range. Raises NotFound, Corrupt (also for a read error), Busy or StorageFailed."""
        volumes = self.volumes
        self.active += 1
        try:
            head, content = await volumes.read(key, offset, length, cache=cache)
        except IndexDamaged:
            raise
        except StorageFailed as error:
            raise self.record_read_error(key, error) from error
        finally:
            self.active -= 1
        return Fetched(head=head, content=content)

    async def get_many(self, wanted: Sequence[WantedFragment]) -> list[Fetched | None]:
        """Reads whole fragments in disk order. For a fragment whose result is None, `get` raises the reason."""
        volumes = self.volumes
        self.active += 1
        try:
            async with self._reading_batch:  # two at once would make the head go back and forth
                results = await volumes.read_many(wanted)
        finally:
            self.active -= 1
        return [None if read is None else Fetched(head=read[0], content=read[1]) for read in results]

    def record_read_error(self, key: FragmentKey, error: StorageFailed) -> DwError:
        """Records a read error, and returns the error to raise. Too many unreadable fragments fail the device."""
        self._count_error()
        self._unreadable.add(key)
        if len(self._unreadable) >= READ_ERRORS_MAX:
            self.poisoned = True
            self._fail(error)
            return error
        _log.warning(
            "cannot read fragment",
            device=hex_id(self.id),
            block=key.block.hex(),
            error=error.message,
            hint="check the device",
        )
        return Corrupt(
            "blocks.fragment_unreadable", f"fragment {key.index} of block {key.block.hex()}: {error.message}"
        )

    async def delete(self, keys: Sequence[FragmentKey]) -> None:
        volumes = self._require_writable()

        async def delete_and_count() -> None:
            size = await volumes.run(lambda: sum(place.bytes for place in map(volumes.find_place, keys) if place))
            await self._require_writable().delete(keys)
            self._released_bytes += size

        await self._run_append(delete_and_count())

    async def delete_copies(self, copies: Sequence[CopyKey]) -> None:
        await self._run_append(self._require_writable().delete_copies([(copy.key, copy.copy) for copy in copies]))

    async def delete_leftovers(self, keys: Sequence[FragmentKey]) -> None:
        """Deletes the given fragments, except any that repair wrote.

        The device remembers at most REPAIRED_MAX repaired fragments. At that limit it cannot tell which fragments
        repair wrote, so it deletes nothing. The sweep for orphaned fragments removes them later.
        """
        if len(self._repaired) < REPAIRED_MAX:
            await self._run_append(self._require_writable().delete([key for key in keys if key not in self._repaired]))

    async def held(self, blocks: Sequence[BlockId], *, verify: bool) -> tuple[HeldFragment, ...]:
        """Lists this device's fragments of the given blocks. With `verify`, each fragment is read and checked."""
        return await list_held_fragments(self.volumes, blocks, self.get if verify else None)

    async def stats(self, *, recount: bool = True) -> DeviceStats:
        """Returns usage and free space. It never raises: a full or hung disk reports its last known values."""
        hung = True
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STATS_SECONDS):
                with contextlib.suppress(DwError):
                    await (self._collect_stats() if recount else self.check())  # only counting writes to the index
                hung = False
        fragments, live = self._held if self.serves else (0, 0)
        return DeviceStats(
            device=self.id,
            path=str(self.path),
            state=self.state,
            reason=self.reason,
            available_bytes=self.space.available,
            total_bytes=self.space.total,
            reserve_bytes=self.space.reserve,
            fragments=fragments,
            live_bytes=live,
            errors=self.errors,
            hung=hung,
            trash_bytes=min(live, self.space.trash),
            dead_bytes=max(0, self._dead_bytes - int((1 - LIVE_SHARE_SHORT) * live)),
            released_bytes=self._released_bytes,
            full_seconds=self.space.full_seconds(self._clock.monotonic()),
        )

    async def _collect_stats(self) -> None:
        if self.serves:
            await self._check_health()
            volumes = self.volumes
            if self.state is DeviceState.OPEN and not volumes.maintenance.locked():  # else the figures are a bit old
                with contextlib.suppress(DwError):  # the index cannot grow on a full disk
                    await volumes.flush()
            uses = (await volumes.run(volumes.index.get_usage)).values()
            self._held = sum(u.fragments for u in uses), sum(u.bytes for u in uses)
            dead_before, self._dead_bytes = self._dead_bytes, await volumes.run(lambda: count_dead_bytes(volumes))
            if self._dead_bytes < dead_before:  # an older reading of the free space may lack a compacted volume
                await self.check()

    async def check(self) -> None:
        """Checks that the directory is still present and writable, and updates `state`."""
        if self.serves:
            self._looked_at = float("-inf")
            with contextlib.suppress(DwError):
                await self._check_health()
        elif self.poisoned and self.state is DeviceState.FAILED and self._volumes is not None:
            with contextlib.suppress(DwError):
                if await self.run(lambda: refuses_writes(self.files, self.path)):
                    self.state, self.reason = DeviceState.READ_ONLY, f"{self.reason}; its file system became read-only"

    async def may_return(self) -> bool:
        """Returns whether `reopen` may succeed: the index needs a rebuild or the disk is writable. Never raises."""
        if self.poisoned:
            return False
        match self.state:
            case DeviceState.REBUILDING:
                return True
            case DeviceState.FAILED | DeviceState.READ_ONLY:
                with contextlib.suppress(DwError):
                    return await self.run(self._is_usable)
            case DeviceState.OPEN | DeviceState.CLOSED:
                pass
        return False

    def _is_usable(self) -> bool:
        marked = read_marker(self.files, self.path, self._marker.cluster) == self._marker
        return marked and not refuses_writes(self.files, self.path)

    async def reopen(self) -> None:
        """Reopens the device after its index was damaged, or its directory became usable again.

        Raises Conflict if the device is `poisoned`. An error from `open` propagates and leaves the device FAILED.
        """
        if self.poisoned:
            raise Conflict("blocks.device_poisoned", f"device {hex_id(self.id)}: {self.reason}")
        self.state = DeviceState.REBUILDING
        try:
            await self._close_volumes()
            self._unlock()
            await self.open()
        except DwError as error:
            self.state, self.reason = DeviceState.FAILED, str(error)
            raise

    async def close(self) -> None:
        if self.serves:
            self.state = DeviceState.CLOSED
        try:
            async with asyncio.timeout(CLOSE_SECONDS):
                await self._close_volumes()
        except TimeoutError:
            _log.error("device is not responding; abandoned on close", device=hex_id(self.id), path=str(self.path))
        self._unlock()

    def run[R](self, work: Callable[[], R]) -> asyncio.Future[R]:
        """Runs `work` on one of the device's threads."""
        return asyncio.get_running_loop().run_in_executor(self._pool, work)

    async def _close_volumes(self) -> None:
        volumes, self._volumes = self._volumes, None
        if volumes is not None:
            await volumes.close()

    def _require_writable(self) -> Volumes:
        if self.state is DeviceState.READ_ONLY:
            raise StorageFailed("blocks.device_read_only", f"device {hex_id(self.id)} is read-only: {self.reason}")
        return self.volumes

    async def _run_append(self, work: Awaitable[object]) -> None:
        """Awaits an append. An I/O error fails the device or makes it read-only."""
        self.active += 1
        try:
            _ = await work
        except NoSpace:
            self._looked_at = float("-inf")
            raise
        except StorageFailed as error:
            self._handle_failure(error)
            raise
        finally:
            self.active -= 1

    async def get_compaction_threshold(self) -> float:
        """Returns the share of live data below which a volume is worth compacting now."""
        with contextlib.suppress(DwError):
            await self._check_health()
        return get_compaction_threshold(self.space.available, self.space.reserve)

    async def _check_health(self) -> None:
        """Checks space, dwd-device.json and writability, unless just done. On error, fails the device and raises."""
        now, before = self._clock.monotonic(), self._looked_at
        if now - before < LOOK_SECONDS:
            return
        self._looked_at = now

        def probe() -> tuple[tuple[int, int], bool]:
            if read_marker(self.files, self.path, self._marker.cluster) != self._marker:
                raise StorageFailed("blocks.device_replaced", f"{self.path} now contains a different device")
            return self.files.free_bytes(self.path), refuses_writes(self.files, self.path)

        try:
            (available, total), read_only = await self.run(probe)
        except Busy:
            return  # the next check is only a second away
        except asyncio.CancelledError:
            self._looked_at = before  # the next caller repeats the check
            raise
        except DwError as error:
            self._count_error()
            self._fail(error)
            raise
        self.space.record_measurement(available, total, now)
        if read_only:
            self._become_read_only("its file system became read-only")

    def _handle_failure(self, error: DwError) -> None:
        """Handles a failed write or sync, or a damaged index."""
        if isinstance(error, IndexDamaged):
            self._index_damaged = True
            if self.serves:
                _log.warning(
                    "fragment index is damaged and will be rebuilt",
                    device=hex_id(self.id),
                    error=str(error),
                    hint="check the device",
                )
                self.state, self.reason = DeviceState.REBUILDING, error.message
                self._on_failed(self.id, error)
            return
        self._count_error()
        if error.fields.get("errno") == "EROFS":
            self._become_read_only(error.message)
        else:
            self.poisoned = True
            self._fail(error)

    def _become_read_only(self, reason: str) -> None:
        if self.state is DeviceState.OPEN:
            self.state, self.reason = DeviceState.READ_ONLY, reason
            _log.error("device is read-only", device=hex_id(self.id), path=str(self.path), reason=reason)

    def _count_error(self) -> None:
        self.errors += 1
        telemetry.ERRORS.add(1, device=hex_id(self.id))

    def _fail(self, error: DwError) -> None:
        if not self.serves:
            return
        self.state, self.reason = DeviceState.FAILED, str(error)
        _log.error("device taken out of service", device=hex_id(self.id), path=str(self.path), reason=self.reason)
        self._on_failed(self.id, error)

    def _unlock(self) -> None:
        if self._lock is not None:
            self._lock.close()
            self._lock = None
