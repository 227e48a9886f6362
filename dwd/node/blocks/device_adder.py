"""Gives a running node another device directory, or a new disk in the directory of a missing one.

Invariant: a directory is recorded (`dwd.node.config.added_devices`) before its device opens, so every device that
stores data is found at the next start.
"""

import asyncio
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from dwd.base.errors import Conflict, DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.blocks.devices.marker import MARKER
from dwd.node.blocks.device_inspection import Inspection, find_file_system_type, inspect_directory
from dwd.node.blocks.device_monitor import DeviceMonitor
from dwd.node.blocks.devices import DeviceDir
from dwd.node.config.settings import DEVICES_MAX, find_setting_conflicts
from dwd.node.context import NodeContext
from dwd.node.metadata_copy.disk_calls import run_in_new_thread
from dwd.node.setup.minio_volumes import DEVICE, STORE, has_store, list_names, prepare_volume
from dwd.runtime import portable
from dwd.runtime.config.sections import Device
from dwd.runtime.system_errors import translate_os_error
from dwd.runtime.unit_sandbox import require_writable_in_unit
from dwd.runtime.wal_index import require_shared_mappings

DISK_SECONDS = 10.0
OPEN_TRIES = 3
"""A check that is already running does not format, and neither does the first that finds the directory empty."""


@frozen
class Candidate:
    """A directory that can be added. `device` is the one that it already holds, if any."""

    path: Path
    device: DeviceId | None
    neighbors: tuple[Path, ...]
    """The node's devices on the same file system."""


class DeviceAdder:
    def __init__(self, context: NodeContext, monitor: DeviceMonitor) -> None:
        self._context, self._monitor, self._opener = context, monitor, monitor.opener
        self._adding = asyncio.Lock()

    def find_directory(self, device: DeviceId) -> Path:
        """Returns the directory in which the node expects a device. Raises NotFound."""
        for slot in self._opener.slots:
            if slot.id == device:
                return slot.path
        raise NotFound("device.no_directory", "the node no longer lists that device", hint="name a directory")

    async def examine(self, requested: Path) -> Candidate:
        """Checks that the directory can be added, and changes nothing. Raises DwError with the cause."""
        if not requested.is_absolute() or not str(requested).isprintable():
            raise InvalidArgument("device.bad_path", "the directory needs an absolute path of printable characters")
        inspection = await _call_disk(requested, partial(self._inspect, requested))
        file_systems = self._opener.file_system_ids
        return Candidate(
            path=inspection.path,
            device=None if inspection.marker is None else inspection.marker.device,
            neighbors=tuple(
                slot.path
                for slot in self._opener.slots
                if slot.device and file_systems[slot.device.id] == inspection.file_system_id
            ),
        )

    async def add(self, requested: Path) -> Candidate:
        """Opens the directory as a device, and formats it if it is empty. Safe to repeat. Raises DwError."""
        async with self._adding:
            path = (await self.examine(requested)).path
            if path.match(str(DEVICE)):
                await _call_disk(path, partial(prepare_volume, path.parents[1]))
            listed = self._find_slot(path)
            slot = listed or self._opener.add_directory(path)
            try:
                await self._open(slot)
            except DwError:
                if listed is None and slot.id is None:
                    self._opener.remove_directory(slot)
                raise
            _ = await asyncio.wait(map(self._monitor.check_soon, self._opener.slots), timeout=DISK_SECONDS)
            return Candidate(path=path, device=slot.id, neighbors=())

    async def _open(self, slot: DeviceDir) -> None:
        failure = None
        for _ in range(OPEN_TRIES):
            failure = await asyncio.shield(self._monitor.check_soon(slot, may_format=True))
            if slot.device is not None:
                return
        raise failure or Unavailable("device.not_open", f"{slot.path}: {slot.reason}")

    def _find_slot(self, path: Path) -> DeviceDir | None:
        return next((slot for slot in self._opener.slots if slot.path == path), None)

    def _inspect(self, requested: Path) -> Inspection:
        context = self._context
        path = self._choose_path(requested)
        directory = path.parents[1] if path.match(str(DEVICE)) else path
        require_writable_in_unit(Path(os.path.realpath(directory)))
        _require_usable(directory, context.paths.data)
        inspection = inspect_directory(context.files, path, context.identity.cluster_id, context.starts)
        is_listed = self._find_slot(path) is not None
        if not is_listed:
            self._require_separate(path)
        if inspection.marker is None:
            has_files = not has_store([directory]) and not SYSTEM_ENTRIES.issuperset(list_names(directory))
            if inspection.has_files or has_files or (not is_listed and list_names(directory / STORE)):
                message = f"{directory} is not empty, and holds no device of this cluster"
                raise Conflict("device.not_empty", message, hint="choose an empty directory")
            if is_listed and (known := self._opener.known.entries.get(path)):
                inspection.require_empty_disk(known, may_be_absent=directory != path)
        return inspection

    def _choose_path(self, requested: Path) -> Path:
        """Returns the device's directory. A store of `dwd server` lays a disk out as its command line would."""
        if self._find_slot(requested) is not None or requested.match(str(DEVICE)):
            return requested
        path = Path(os.path.realpath(requested))
        is_server = any(slot.path.match(str(DEVICE)) for slot in self._opener.slots)
        return path / DEVICE if has_store([path]) or (is_server and MARKER not in list_names(path)) else path

    def _require_separate(self, path: Path) -> None:
        """Raises InvalidArgument unless the node's settings would be valid with this directory among its devices."""
        paths = [*self._context.device_paths, path]
        if len(paths) > DEVICES_MAX:
            raise InvalidArgument("device.too_many", f"a node has at most {DEVICES_MAX} devices")
        devices = tuple(Device(path=Path(os.path.realpath(path))) for path in paths)
        for fault, about in find_setting_conflicts(self._context.settings.model_copy(update={"device": devices})):
            if "arbiter.enabled" in about or f"device[{len(paths) - 1}].path" in about:
                raise InvalidArgument("device.bad_path", fault.message, hint="choose another directory or node")


def _require_usable(directory: Path, data: Path) -> None:
    if not portable.is_dir(directory):
        hint = "mount the disk where the daemon sees it, and create the directory on it"
        raise NotFound("device.bad_path", f"{directory} is not a directory on that node", hint=hint)
    if not os.access(directory, os.R_OK | os.W_OK | os.X_OK):
        hint = "check its owner, and that it is mounted for writing; a unit must restart to apply new ReadWritePaths"
        raise InvalidArgument("device.bad_path", f"user {os.geteuid()} cannot write to {directory}", hint=hint)
    if find_file_system_type(directory) == "overlay" != find_file_system_type(data):
        message = f"{directory} is part of the container, and would be deleted with it"
        raise InvalidArgument("device.bad_path", message, hint="mount a volume there")
    require_shared_mappings(directory)


async def _call_disk[T](path: Path, work: Callable[[], T]) -> T:
    """Runs the work on a thread of its own, because the disk may hang."""
    try:
        return await asyncio.wait_for(asyncio.wrap_future(run_in_new_thread(work)), DISK_SECONDS)
    except TimeoutError:
        raise Unavailable("device.hung", f"{path} does not respond", hint="check its disk") from None
    except OSError as error:
        raise translate_os_error(error, f"accessing {path}") from error
