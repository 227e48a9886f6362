"""Builds I/O interfaces (`dwd.node.ports`) that record unsynced writes or inject faults from a rules file."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from dwd.base.ids import hex_id
from dwd.net.pki import identity as identities
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.node.device_processes.messages import ProcessConfig
from dwd.node.device_processes.process import ProcessPorts
from dwd.node.ports import Disk, Ports
from dwd.runtime.clock import SystemClock
from dwd.runtime.undo_log import UndoLog, of_child
from dwd.testing.faults import Faults
from dwd.testing.recording_files import RecordingFiles
from dwd.testing.recording_vfs import RECORDING_VFS, RecordingVfs


def recording_disk(settings: Settings, directory: Path, *, ignoring: Sequence[Path] = ()) -> Disk:
    """Returns a disk that logs unsynced writes to the data directory and devices. The log goes to `directory`, which
    must be empty and outside them.

    Syncs at or below `ignoring` are ignored, as by a disk that lies.
    """
    roots = [settings.node.data_dir, *(device.path for device in settings.devices)]
    undo = UndoLog(directory, roots, ignoring=ignoring)
    return Disk(files=RecordingFiles(undo), vfs=RECORDING_VFS, holder=RecordingVfs(undo))


def faulty_ports(settings: Settings, rules: Path, disk: Disk) -> Ports:
    """Returns ports that inject the faults in the file `rules`.

    Raises InvalidArgument if the node listens beyond loopback, and NotFound if it has no identity yet.
    """
    return _create_faults(settings, rules).ports(disk)


@asynccontextmanager
async def device_ports(
    settings: Settings, rules: Path | None, undo: Path | None, ignoring: Sequence[Path], config: ProcessConfig
) -> AsyncIterator[ProcessPorts]:
    """Yields the same ports for the process of a device."""
    async with AsyncExitStack() as stack:
        ports = Ports()
        if undo is not None:
            own = stack.enter_context(of_child(undo, hex_id(config.marker.device)))
            ports = Ports(disk=recording_disk(settings, own, ignoring=ignoring))
        if rules is not None:
            faults = _create_faults(settings, rules)
            ports = faults.ports(ports.disk)
            await stack.enter_async_context(faults.following())
        yield ProcessPorts(files=ports.disk.files, vfs=ports.disk.vfs, clock=ports.clock, fragments=ports.fragments)


def _create_faults(settings: Settings, rules: Path) -> Faults:
    clock = SystemClock()
    node = identities.load(paths_of(settings).identity, clock=clock, although_expired=True).node_id
    return Faults(rules, settings, node, clock)
