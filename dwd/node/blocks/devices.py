"""The device directories of this node: opened, formatted on first use, refused when they look unmounted.

What each directory held is remembered beside the identity (devices.json), away from the disks themselves. So an empty
directory is told apart from a new one: it is taken as a *new* device (the old one is given up and rebuilt elsewhere)
only when nothing suggests that a disk is merely not mounted.

    devices.json: {path: {"device": hex id, "mount": the mount point it was under}}
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Rng
from dwd.base.errors import Conflict, DwError, StorageFailed, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, hex_id, parse_hex_id
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.device_facts import DeviceOptions, DeviceState
from dwd.blocks.devices.marker import MARKER, Marker, format_device, read_marker
from dwd.node.data_dir.starts import StartTokens
from dwd.node.device_processes.device import DeviceProcess
from dwd.node.membership.announce import LocalDevice, weight_of
from dwd.runtime import portable
from dwd.runtime.config.paths import Paths
from dwd.runtime.config.sections import Device as DeviceSettings
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private

OwnDevice = Device | DeviceProcess
_ROOT = Path("/")
_log = structlog.get_logger("dwd.node")


@frozen
class KnownDevice:
    """The device and mount point that a directory had when it was last healthy."""

    device: DeviceId
    mount: Path
    """The root of the file system it was on: the directory itself, or one above it."""


@dataclass(slots=True, kw_only=True)
class DeviceDir:
    """A configured directory. If `device` is None, it is out of service for `reason`. `id` is the expected device."""

    path: Path
    share: float
    zone: str
    rack: str
    id: DeviceId | None
    device: OwnDevice | None = None
    reason: str = ""
    given_up: tuple[DeviceId, ...] = ()
    capacity_bytes: int = 0
    suspect: str = ""
    """Why fragments it should hold may be missing; until the cluster knows."""


class DeviceSet:
    """All devices of this node, in the order of the settings."""

    def __init__(self, slots: list[DeviceDir], starts: StartTokens) -> None:
        self.slots = slots
        self._starts = starts

    def open_devices(self) -> tuple[OwnDevice, ...]:
        return tuple(slot.device for slot in self.slots if slot.device is not None)

    def believe(self, device: DeviceId) -> None:
        """Have a device recounted that the cluster knows to lack fragments, perhaps. Raises StorageFailed."""
        for slot in self.slots:
            if slot.id == device and slot.suspect:
                self._starts.renew(slot.path)
                slot.suspect = ""

    def local(self) -> tuple[LocalDevice, ...]:
        """Return what the announcer tells of every device known here: among other things, why it does not serve."""
        return tuple(_local(slot, slot.id) for slot in self.slots if slot.id is not None)


def _local(slot: DeviceDir, device: DeviceId) -> LocalDevice:
    failed, read_only = slot.reason, ""
    if slot.device is not None:
        failed = "" if slot.device.serves else slot.device.reason or slot.device.state.value
        read_only = slot.device.reason if slot.device.state is DeviceState.READ_ONLY else ""
    return LocalDevice(
        device=device,
        weight=weight_of(slot.capacity_bytes, slot.share),
        capacity_bytes=slot.capacity_bytes,
        failed=failed,
        read_only=read_only,
        suspect=slot.suspect,
        given_up=slot.given_up,
        zone=slot.zone,
        rack=slot.rack,
    )


@frozen
class DeviceSetup:
    """What is needed to open devices. `make_pool` makes the threads of one device, so that a hanging disk holds up no
    other. `data_is_fresh` says that the data directory was empty at this start (new, or on a new disk).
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


class DeviceOpener:
    """Opens the directories of this node, together and each on threads of its own."""

    def __init__(self, setup: DeviceSetup, configured: Sequence[DeviceSettings]) -> None:
        self._setup = setup
        self._known = _load_known(setup.paths)
        self._pools: dict[Path, Executor] = {}
        self.slots = [
            DeviceDir(
                path=settings.path,
                share=settings.weight,
                zone=settings.zone,
                rack=settings.rack,
                id=before.device if (before := self._known.get(str(settings.path))) is not None else None,
            )
            for settings in configured
        ]

    async def open(self, slot: DeviceDir) -> None:
        """Open the directory into its slot. A slot that cannot serve says why.

        Raises Conflict (another daemon has it) and VersionRefused (another cluster's, a later format): those are
        mistakes, not faults.
        """
        slot.reason = ""
        try:
            await self._open(slot)
        except (Conflict, VersionRefused):
            raise
        except DwError as error:
            slot.reason = error.message
        except OSError as error:
            slot.reason = f"{error.strerror or error} ({slot.path})"
        if slot.device is None:
            _log.error("device out of service", path=str(slot.path), reason=slot.reason)

    async def _open(self, slot: DeviceDir) -> None:
        setup, before = self._setup, self._known.get(str(slot.path))
        pool = self._pool(slot)
        marker, given_up, made = await asyncio.get_running_loop().run_in_executor(pool, _mark, setup, slot.path, before)
        slot.id, slot.given_up = marker.device, given_up
        options = DeviceOptions(
            scratch=setup.paths.data / "indexes",
            vfs=setup.vfs,
            volume_bytes=setup.volume_bytes,
            reserve_share=setup.reserve_share,
        )
        device, run = await setup.open(slot.path, marker, options, pool), asyncio.get_running_loop().run_in_executor
        try:
            slot.suspect = await run(pool, partial(_suspicion, setup, device, made=made))
            slot.capacity_bytes = (await run(pool, setup.files.free_bytes, slot.path))[1]
            self._known[str(slot.path)] = KnownDevice(device=device.id, mount=await run(pool, _mount_of, slot.path))
        except BaseException:
            await device.close()
            raise
        _save_known(setup.paths, self._known)
        slot.device = device

    async def is_back(self, slot: DeviceDir) -> bool:
        """Whether the marker of a directory out of service can be seen: an empty one is taken as a new device only at
        a start, where somebody meant it.
        """
        try:
            return await asyncio.get_running_loop().run_in_executor(
                self._pool(slot), self._setup.files.exists, slot.path / MARKER
            )
        except DwError:
            return False

    def _pool(self, slot: DeviceDir) -> Executor:
        if slot.path not in self._pools:
            self._pools[slot.path] = self._setup.make_pool()
        return self._pools[slot.path]


async def open_devices(setup: DeviceSetup, opener: DeviceOpener) -> DeviceSet:
    """Open every directory and wait for all of them. Raises as `DeviceOpener.open`."""
    outcomes = await asyncio.gather(*(opener.open(slot) for slot in opener.slots), return_exceptions=True)
    found = DeviceSet(opener.slots, setup.starts)
    for outcome in outcomes:
        if isinstance(outcome, BaseException):
            for device in found.open_devices():
                await device.close()
            raise outcome
    return found


def _suspicion(setup: DeviceSetup, device: OwnDevice, *, made: bool) -> str:
    """Return why the device may lack what the cluster believes it holds; empty when nothing says so."""
    if made:
        setup.starts.forget(device.path)
    if device.state is DeviceState.READ_ONLY:
        return ""  # it cannot be marked: what is missing shows when it is read
    if setup.starts.is_old(device.path):
        return "it came back with an older copy of its data"
    if device.lost_places and not made:
        return "it lost fragments while it was offline"
    setup.starts.renew(device.path)
    return ""


def _mark(setup: DeviceSetup, path: Path, before: KnownDevice | None) -> tuple[Marker, tuple[DeviceId, ...], bool]:
    """Return the directory's marker, the devices given up by it, and whether it was made now for a new device."""
    if setup.files.exists(path / MARKER):
        marker = read_marker(setup.files, path, setup.cluster)
        replaced = before is not None and before.device != marker.device
        return marker, (before.device,) if replaced and before is not None else (), False
    if before is None:
        return format_device(setup.files, path, setup.cluster, setup.rng), (), True
    _refuse_unmounted(setup, path, before)
    _log.warning("the directory was emptied; using it as a new device", path=str(path), given_up=hex_id(before.device))
    return format_device(setup.files, path, setup.cluster, setup.rng), (before.device,), True


def _refuse_unmounted(setup: DeviceSetup, path: Path, before: KnownDevice) -> None:
    """Raise StorageFailed unless the directory was plainly emptied or replaced."""
    if before.mount != _ROOT and before.mount != _mount_of(path):
        raise StorageFailed(
            "node.device_unmounted",
            (
                f"{path} is no longer on the file system mounted at {before.mount}, where it stored device "
                f"{hex_id(before.device)}"
            ),
            hint="mount the disk and restart",
        )
    if not portable.exists(path):
        if setup.data_is_fresh and path.is_relative_to(setup.paths.data):
            return  # it went with the whole data directory
        raise StorageFailed(
            "node.device_missing",
            f"{path} is missing; it stored device {hex_id(before.device)}",
            hint="mount the disk; to start with a new device, create the empty directory and restart",
        )
    if any(one.name != "lost+found" for one in path.iterdir()):
        raise StorageFailed(
            "node.device_unmarked",
            f"{path} contains files but no {MARKER}; it stored device {hex_id(before.device)}",
            hint="restore the marker file, or empty the directory to start with a new device",
        )


def _mount_of(path: Path) -> Path:
    """Return the nearest mount point at or above `path`, which need not exist."""
    return next((above for above in (path, *path.parents) if _is_mounted(above)), _ROOT)


def _is_mounted(path: Path) -> bool:
    return os.path.ismount(path)


def _load_known(paths: Paths) -> dict[str, KnownDevice]:
    """Read what is remembered; nothing when it cannot be read: markers on the devices then speak for themselves."""
    try:
        document = json.loads(paths.known_devices.read_text())
        return {
            path: KnownDevice(device=DeviceId(parse_hex_id(entry["device"])), mount=Path(entry["mount"]))
            for path, entry in document.items()
        }
    except (OSError, ValueError, KeyError, TypeError, AttributeError, DwError):
        return {}


def _save_known(paths: Paths, known: dict[str, KnownDevice]) -> None:
    document = {path: {"device": hex_id(k.device), "mount": str(k.mount)} for path, k in sorted(known.items())}
    content = json.dumps(document, indent=2).encode() + b"\n"
    if not portable.exists(paths.known_devices) or paths.known_devices.read_bytes() != content:
        write_private(paths.known_devices, content)
