"""Ports of a node (`dwd.node.ports`) that record what was not synced, or fail as a file of rules says."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from dwd.net.pki import identity as identities
from dwd.node.config.settings import Settings
from dwd.node.data_dir.paths import paths_of
from dwd.node.ports import Disk, Ports
from dwd.runtime.clock import SystemClock
from dwd.runtime.undo_log import UndoLog
from dwd.testing.faults import Faults
from dwd.testing.recording_files import RecordingFiles
from dwd.testing.recording_vfs import RECORDING_VFS, RecordingVfs


def recording_disk(settings: Settings, directory: Path, *, ignoring: Sequence[Path] = ()) -> Disk:
    """Record everything below the data directory and the devices in `directory`, which must be empty and lie outside.

    Syncs at or below `ignoring` are ignored, as by a disk that lies.
    """
    roots = [settings.node.data_dir, *(device.path for device in settings.devices)]
    undo = UndoLog(directory, roots, ignoring=ignoring)
    return Disk(files=RecordingFiles(undo), vfs=RECORDING_VFS, holder=RecordingVfs(undo))


def faulty_ports(settings: Settings, rules: Path, disk: Disk) -> Ports:
    """Returns ports that obey the file `rules`. Raises InvalidArgument beyond loopback, NotFound for no node yet."""
    clock = SystemClock()
    node = identities.load(paths_of(settings).identity, clock=clock, although_expired=True).node_id
    return Faults(rules, settings, node, clock).ports(disk)
