"""Finds out what a device directory contains, and whether its disk seems to be mounted. It changes nothing."""

import os
from contextlib import suppress
from pathlib import Path

from dwd.base.errors import StorageFailed
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, hex_id
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.blocks.devices.marker import MARKER, Marker, read_marker
from dwd.node.blocks.devices import KnownDevice
from dwd.node.data_dir.starts import StartTokens
from dwd.runtime.disks import find_file_system_id
from dwd.runtime.files import Files
from dwd.runtime.mounts import Mount, find_mount

VOLUME_FOLDER, VOLUME_LINK = "_dwd", ".dwd"
"""The names under which `dwd server` keeps its data. See `dwd.node.setup.minio_volumes`."""
_ROOT = Path("/")
_MOUNTINFO = Path("/proc/self/mountinfo")


@frozen
class Place:
    """A directory, the mount point of its file system, and its path within that file system."""

    path: Path
    mount: Path
    inner_path: str


@frozen
class Inspection:
    """The result of inspecting the device directory `path`.

    `mount` is the mount point of its file system, and `inner_path` is its path within that file system.
    """

    path: Path
    marker: Marker | None
    exists: bool
    has_files: bool
    mount: Path
    inner_path: str
    is_newest: bool
    """Whether the directory holds the random token that this node last wrote to it.

    An old copy of the directory holds an older token.
    """
    file_system_id: int = 0

    def require_empty_disk(self, known: KnownDevice, *, may_be_absent: bool) -> None:
        """Checks that this directory, which has no device marker file, looks like an empty replacement for `known`.

        Raises StorageFailed if the disk is unmounted or the directory has files. A missing directory also raises,
        unless `may_be_absent` is set.
        """
        device = "a device" if known.device is None else f"device {hex_id(known.device)}"
        if known.mount not in {_ROOT, self.mount}:
            raise StorageFailed(
                "node.device_unmounted",
                f"{self.path} is no longer on the file system mounted at {known.mount}, where it stored {device}",
                hint="mount the disk",
            )
        if not self.exists and not may_be_absent:
            raise StorageFailed(
                "node.device_missing",
                f"{self.path} is missing; it stored {device}",
                hint="mount the disk; to start with a new device, create the empty directory and restart",
            )
        if self.has_files:
            raise StorageFailed(
                "node.device_unmarked",
                f"{self.path} contains files but no {MARKER}; it stored {device}",
                hint="restore the marker file, or empty the directory to start with a new device",
            )

    def seems_unmounted(self, known: KnownDevice) -> bool:
        """Returns whether a container seems to have been given the host's bare mount point instead of the disk.

        Inside a container, the directory is a bind mount with or without the disk. Only its path within the file system
        shows the difference. For example, /dwd on the disk becomes /mnt/disk0/dwd on the host's own file system.
        """
        return _is_bare_mount_point(self.inner_path, known.inner_path)


def inspect_directory(files: Files, path: Path, cluster: ClusterId, starts: StartTokens) -> Inspection:
    """Inspects a device directory, and blocks if the disk hangs. Raises OSError and the errors of `read_marker`."""
    exists = files.exists(path)
    names = set(files.list(path) if exists else ()) - SYSTEM_ENTRIES
    return Inspection(
        path=path,
        marker=read_marker(files, path, cluster) if MARKER in names else None,
        exists=exists,
        has_files=bool(names),
        mount=_find_mount_point(path),
        is_newest=starts.has_current_token(path),
        file_system_id=_find_file_system_id(path),
        inner_path=_find_inner_path(path),
    )


def find_place(path: Path) -> Place:
    """Returns where a directory is, or would be if it were created."""
    return Place(path=path.absolute(), mount=_find_mount_point(path.absolute()), inner_path=_find_inner_path(path))


def is_disk_mounted(former: Place) -> bool:
    """Returns whether a disk seems to be mounted under the directory as before. It may be another disk."""
    now = find_place(former.path)
    return former.mount in {_ROOT, now.mount} and not _is_bare_mount_point(now.inner_path, former.inner_path)


def _is_bare_mount_point(inner_path: str, former: str) -> bool:
    return len(inner_path) > len(former) > 0 and inner_path.endswith(former.rstrip("/"))


def _find_mount_point(path: Path) -> Path:
    return next((above for above in (path, *path.parents) if _is_mount_point(above)), _ROOT)


def _find_file_system_id(path: Path) -> int:
    """Returns the id of the path's file system, or that of its nearest existing parent."""
    for directory in (path, *path.parents):
        with suppress(OSError):
            return find_file_system_id(directory)
    return 0


def _is_mount_point(path: Path) -> bool:
    return os.path.ismount(path)


def find_file_system_type(path: Path) -> str:
    mount = _find_mount(Path(os.path.realpath(path)))
    return "" if mount is None else mount.file_system


def _find_mount(real_path: Path) -> Mount | None:
    try:
        return find_mount(real_path, os.fsdecode(_MOUNTINFO.read_bytes()))
    except OSError:
        return None


def _find_inner_path(path: Path) -> str:
    real_path = Path(os.path.realpath(path))
    mount = _find_mount(real_path)
    inner_path = "" if mount is None else str(mount.root / real_path.relative_to(mount.point))
    return inner_path.replace(f"/{VOLUME_FOLDER}/", f"/{VOLUME_LINK}/")  # an unmounted disk lacks the link
