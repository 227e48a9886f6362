"""Opens whichever device a directory contains. A device is identified by a marker file in it, not by its path.

Invariants:
* A directory that has held a device is formatted only with the permission of `dwd.node.blocks.device_membership`.
* A device is open in at most one directory of this node.
* Each directory is accessed only on threads of its own, so a hung disk delays no other.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Rng
from dwd.base.errors import Busy, Conflict, DwError, NoSpace, StorageFailed, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, hex_id
from dwd.blocks.devices.device_facts import DeviceOptions, DeviceState
from dwd.blocks.devices.marker import Marker, format_device
from dwd.node.blocks.device_inspection import Inspection, inspect_directory
from dwd.node.blocks.devices import Content, DeviceDir, KnownDevice, OwnDevice
from dwd.node.blocks.known_devices import KnownDevices
from dwd.node.config.added_devices import encode_added_devices, read_added_devices
from dwd.node.data_dir.starts import StartTokens
from dwd.runtime.config.paths import ADDED_DEVICES, Paths
from dwd.runtime.config.sections import Device as DeviceSettings
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private

SURVEY_SECONDS = 2.0
"""How long startup waits to read the marker files of all directories before it opens any device."""
OPENING = "it is still being opened: its disk is slow or not responding"
REMOVE_COPY = "remove the clone, and erase it only after `dwctl cluster verify` passes"
LOST_FRAGMENTS = "it lost fragments while it was offline"

_UNKNOWN = KnownDevice(device=None, mount=Path("/"))

_log = structlog.get_logger("dwd.node")


@frozen
class DeviceSetup:
    """The dependencies and options for opening devices.

    `make_pool` creates the thread pool of one directory. `remove` takes a device out of the fragment service.
    `data_is_fresh` means that the data directory was empty when the daemon started.
    """

    files: Files
    vfs: str
    paths: Paths
    cluster: ClusterId
    make_pool: Callable[[], Executor]
    rng: Rng
    volume_bytes: int
    reserve_share: float
    data_is_fresh: bool
    starts: StartTokens
    open: Callable[[Path, Marker, DeviceOptions, Executor], Awaitable[OwnDevice]]
    remove: Callable[[DeviceId], object]


class DeviceOpener:
    """Opens and formats this node's device directories. Run at most one call at a time for each directory."""

    def __init__(self, setup: DeviceSetup, configured: Sequence[DeviceSettings], paths: list[Path]) -> None:
        """Creates the opener. It keeps `paths` equal to the list of its directories."""
        self._setup, self._paths = setup, paths
        self.known = KnownDevices(setup.paths.known_devices)
        self._pools: dict[Path, Executor] = {}
        self._rotating: dict[Path, bool | None] = {}
        self.file_system_ids: dict[DeviceId, int] = {}
        self.slots: list[DeviceDir] = []
        for settings in configured:
            self._append_slot(settings)
        self.added = tuple(read_added_devices(setup.paths, paths))
        """The directories that operators have added with dwctl."""
        if self.added and not setup.files.exists(setup.paths.added_devices):  # only the devices had the list
            self._record_added(self.added)

    def add_directory(self, path: Path) -> DeviceDir:
        """Adds a directory for good, without opening it. Raises StorageFailed or NoSpace."""
        self.known.entries.pop(path, None)
        self._setup.starts.drop_tokens(path)
        self._record_added((*self.added, path))
        return self._append_slot(DeviceSettings(path=path))

    def remove_directory(self, slot: DeviceDir) -> None:
        """Takes back `add_directory`, for a directory without an open device. Raises StorageFailed or NoSpace."""
        self._record_added(tuple(path for path in self.added if path != slot.path))
        self.slots.remove(slot)
        self._paths.remove(slot.path)

    async def share_added_list(self, slot: DeviceDir) -> None:
        """Writes the list of added directories to a device that lacks it. After a failure, the next call retries."""
        if slot.added_list != (added := self.added):
            content = encode_added_devices(self._setup.paths, added)
            write = partial(self._setup.files.write_durably, slot.path / ADDED_DEVICES, content)
            with suppress(DwError):
                await self._run_in_pool(slot, write)
                slot.added_list = added

    def _record_added(self, added: tuple[Path, ...]) -> None:
        write_private(self._setup.paths.added_devices, encode_added_devices(self._setup.paths, added))
        self.added = added

    def _append_slot(self, settings: DeviceSettings) -> DeviceDir:
        path, known = settings.path, self.known.entries.get(settings.path)
        expected = known.device if known and all(slot.id != known.device for slot in self.slots) else None
        slot = DeviceDir(
            path=path, share=settings.weight, zone=settings.zone, rack=settings.rack, id=expected, reason=OPENING
        )
        self._pools[path], self._rotating[path] = self._pools.get(path) or self._setup.make_pool(), settings.rotating
        self.slots.append(slot)
        self._paths[:] = (slot.path for slot in self.slots)
        return slot

    async def scan_markers(self) -> None:
        """Reads all device markers at startup. If a device has two copies, the most recently used copy is chosen."""
        candidates: list[tuple[tuple[bool, bool], DeviceDir, Marker, Inspection]] = []

        async def read(slot: DeviceDir) -> None:
            with suppress(DwError, OSError):
                async with asyncio.timeout(SURVEY_SECONDS):
                    inspection = await self._inspect(slot)
                if (marker := inspection.marker) is not None:
                    candidates.append(((not inspection.is_newest, marker.device != slot.id), slot, marker, inspection))

        _ = await asyncio.gather(*map(read, self.slots))
        had_devices = bool(candidates) or any(self._setup.starts.has_used(slot.path) for slot in self.slots)
        if self.known.is_damaged or (had_devices and not self.known.entries):
            for slot in self.slots:
                self.known.update(slot.path, _UNKNOWN)
        for _rank, slot, marker, inspection in sorted(candidates, key=lambda entry: (entry[0], entry[1].path)):
            with suppress(Conflict):
                self._assign_device(slot, marker.device, inspection)

    async def open(self, slot: DeviceDir) -> DwError | None:
        """Opens the directory's device. On failure, stores the error's message in `slot.reason`.

        Returns the error if the disk is at fault. Raises Conflict or VersionRefused if the directory belongs to another
        daemon, another cluster or a later release.
        """
        try:
            await self._open(slot)
        except DwError as error:
            failure = error
        except OSError as error:
            failure = StorageFailed("storage.failed", f"{error.strerror or error} ({slot.path})")
        else:
            slot.reason = ""
            return None
        finally:
            slot.may_format = slot.is_starting = False
        if slot.reason != failure.message:
            slot.reason = failure.message
            facts = {"path": str(slot.path), "code": failure.code, "reason": slot.reason, "hint": failure.hint}
            _log.error("device out of service", **facts)
        if isinstance(failure, Conflict | VersionRefused):
            raise failure
        return failure

    async def close_if_gone(self, slot: DeviceDir) -> None:
        """Closes a device whose directory no longer contains it, so that its disk can return at any path."""
        device, marker = slot.device, None
        try:
            marker = (await self._inspect(slot)).marker
        except Busy:
            raise
        except (DwError, OSError) as error:  # a disk that dropped off the bus leaves a mount that only gives errors
            _log.warning(
                "cannot read a device's directory",
                path=str(slot.path),
                error=str(error),
                hint="check its mount and permissions",
            )
        if device is not None and (marker is None or marker.device != device.id):
            slot.device, slot.reason, slot.rejected = None, device.reason or "its disk was removed", ""
            self._setup.remove(device.id)
            try:
                await device.close()
            finally:
                slot.content = Content.UNKNOWN

    async def renew_token(self, slot: DeviceDir) -> None:
        """Writes a new random token to the directory, to tell it apart from older copies of the same device.

        If the disk is too full to write the token, the device serves without it. See `dwd.node.data_dir.starts`.
        """
        slot.has_old_token = False
        with suppress(NoSpace):
            await self._run_in_pool(slot, partial(self._setup.starts.renew, slot.path))

    def forget_displaced(self, device: DeviceId) -> None:
        """Stops tracking a device whose directory now holds another device.

        Called when the device has been found again, or when the cluster no longer expects it on this node.
        """
        for slot in self.slots:
            slot.given_up = tuple(other for other in slot.given_up if other != device)
        for path, known in list(self.known.entries.items()):
            displaced = tuple(other for other in known.displaced if other != device)
            self.known.update(path, replace(known, displaced=displaced))

    async def _open(self, slot: DeviceDir) -> None:
        setup, previous = self._setup, slot.content
        try:
            inspection = await self._inspect(slot)
        except DwError, OSError:
            slot.content = Content.UNKNOWN
            raise
        marker, replaced = inspection.marker, slot.id
        if marker is None:
            await self._require_formattable(slot, inspection, previous)
            marker = await self._run_in_pool(
                slot, partial(format_device, setup.files, slot.path, setup.cluster, setup.rng)
            )
            _log.info("formatted a new device", path=str(slot.path), device=hex_id(marker.device))
        self._assign_device(slot, marker.device, inspection)
        options = DeviceOptions(
            scratch=setup.paths.data / "indexes",
            vfs=setup.vfs,
            volume_bytes=setup.volume_bytes,
            reserve_share=setup.reserve_share,
            rotating=self._rotating[slot.path],
        )
        device = await setup.open(slot.path, marker, options, self._pools[slot.path])
        try:
            slot.suspect = "" if inspection.marker is None else await self._explain_missing_fragments(slot, device)
            if not slot.suspect and device.state is not DeviceState.READ_ONLY:
                await self.renew_token(slot)
            slot.capacity_bytes = (await self._run_in_pool(slot, partial(setup.files.free_bytes, slot.path)))[1]
        except BaseException:
            setup.remove(device.id)
            await device.close()
            raise
        slot.device = device
        if inspection.marker is None and replaced is not None and replaced in self.known.entries[slot.path].displaced:
            slot.given_up += (replaced,)

    async def _require_formattable(self, slot: DeviceDir, inspection: Inspection, previous: Content) -> None:
        """Classifies a directory without a marker. Raises StorageFailed unless it may become a new device now."""
        setup, known = self._setup, self.known.entries.get(slot.path)
        if known is None:
            if slot.is_starting:
                return
            slot.content = Content.UNKNOWN
            raise StorageFailed("node.device_missing", slot.reason, hint="restart the node to format the directory")
        slot.content = Content.MISSING
        went_with_data = slot.is_starting and setup.data_is_fresh and slot.path.is_relative_to(setup.paths.data)
        inspection.require_empty_disk(known, may_be_absent=went_with_data or known == _UNKNOWN)
        if went_with_data:
            await self._run_in_pool(slot, partial(setup.files.make_directory, slot.path))
        if inspection.seems_unmounted(known):
            slot.content = Content.MOUNT_POINT
        else:
            slot.content = Content.EMPTY if slot.is_starting or previous is Content.EMPTY else Content.EMPTIED
        if not slot.may_format or slot.content is not previous:
            raise StorageFailed(
                "node.device_missing",
                f"{slot.path} is empty: mount the missing disk; if that is dead, run `dwctl device replace`",
                hint="see `dwctl help replace-a-disk`",
            )

    def _assign_device(self, slot: DeviceDir, device: DeviceId, inspection: Inspection) -> None:
        """Records that the device is in this directory. Raises Conflict if it is in another one too."""
        for other in self.slots:
            if other is not slot and other.id == device:
                slot.content = Content.UNKNOWN
                self._require_not_clone(device, inspection, other)
                other.id = None
        for path, entry in list(self.known.entries.items()):
            if path != slot.path and entry.device == device:
                self.known.update(path, replace(entry, device=None, excluded=False))
        known = self.known.entries.get(slot.path)
        earlier = (*(known.displaced if known else ()), slot.id)
        if slot.content is not Content.DEVICE:
            slot.reason = OPENING
        slot.id, slot.content = device, Content.DEVICE
        self.file_system_ids[device] = inspection.file_system_id
        self.known.update(
            slot.path,
            KnownDevice(
                device=device,
                mount=inspection.mount,
                inner_path=inspection.inner_path,
                displaced=tuple(other for other in earlier if other is not None and other != device),
                excluded=known is not None and known.device == device and known.excluded,
            ),
        )
        self.forget_displaced(device)

    def _require_not_clone(self, device: DeviceId, inspection: Inspection, former: DeviceDir) -> None:
        """Raises Conflict if the inspected directory is a clone of the device that belongs in `former`."""
        if former.content is Content.DEVICE:
            problem = f"is a copy of device {hex_id(device)} at {former.path}; {REMOVE_COPY}"
        elif not inspection.is_newest and self._setup.starts.has_used(former.path):
            problem = f"is an older copy of device {hex_id(device)}; if that disk is dead, mount this at {former.path}"
        else:
            return
        raise Conflict("node.device_cloned", f"{inspection.path} {problem}")

    async def _explain_missing_fragments(self, slot: DeviceDir, device: OwnDevice) -> str:
        """Returns why the device may lack fragments that the cluster expects on it, or an empty string."""
        if device.state is DeviceState.READ_ONLY:
            return ""  # its token cannot be renewed; what is missing shows when its data moves away
        if await self._run_in_pool(slot, partial(self._setup.starts.is_outdated_copy, slot.path)):
            return "it came back at another path, or with an older copy of its data"
        return LOST_FRAGMENTS if device.lost_places else ""

    def _inspect(self, slot: DeviceDir) -> Awaitable[Inspection]:
        setup = self._setup
        return self._run_in_pool(slot, partial(inspect_directory, setup.files, slot.path, setup.cluster, setup.starts))

    def _run_in_pool[R](self, slot: DeviceDir, work: Callable[[], R]) -> Awaitable[R]:
        return asyncio.get_running_loop().run_in_executor(self._pools[slot.path], work)
