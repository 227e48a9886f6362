"""Manages the marker file that makes a directory a device, and the lock on that directory.

    dwd-device.json    {"format": 1, "cluster": id, "device": hex id, "journal": hex of the id in every volume's header}
    lock               locked with flock by the daemon that uses the device

Hazard: an unmounted disk leaves an empty directory behind. Writing there would fill the root disk, and the data would
be hidden once the disk is mounted again. A device without a marker file therefore counts as failed. Only an explicit
call to `format_device` creates a marker.
"""

import errno
import fcntl
import json
import os
from pathlib import Path
from typing import Protocol

from dwd.base.clock import Rng
from dwd.base.errors import AlreadyExists, Busy, Conflict, Corrupt, DwError, StorageFailed, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import ID_BITS, ClusterId, DeviceId, hex_id, parse_hex_id
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.runtime.files import Files
from dwd.runtime.journal.segments import JOURNAL_ID_BYTES
from dwd.runtime.system_errors import Meaning, classify_errno, translate_os_error

MARKER = "dwd-device.json"
LOCK = "lock"
FORMAT = 1


class Lock(Protocol):
    def close(self) -> None: ...


@frozen
class Marker:
    cluster: ClusterId
    device: DeviceId
    journal: bytes


def read_marker(files: Files, path: Path, cluster: ClusterId) -> Marker:
    """Reads and validates the marker.

    Raises StorageFailed blocks.device_missing if the marker is missing, and Corrupt if it is unreadable. Raises
    VersionRefused for a newer format or another cluster, and Busy if out of file descriptors.
    """
    if not files.exists(path / MARKER):
        raise StorageFailed(
            "blocks.device_missing",
            f"{path} has no {MARKER}: the disk is not mounted or was never formatted",
            hint="mount the disk; to use an empty directory as a new device, let the node adopt it",
        )
    try:
        raw = json.loads(files.read(path / MARKER))
        marker = Marker(
            cluster=ClusterId(raw["cluster"]),
            device=DeviceId(parse_hex_id(raw["device"])),
            journal=bytes.fromhex(raw["journal"]),
        )
        version = int(raw["format"])
    except Busy:
        raise
    except (ValueError, KeyError, TypeError, DwError) as error:
        raise Corrupt("blocks.device_marker", f"cannot read {path / MARKER}") from error
    if version > FORMAT:
        raise VersionRefused(
            "blocks.device_format",
            f"{path} has format {version}, but this release supports only formats up to {FORMAT}",
        )
    if marker.cluster != cluster:
        raise VersionRefused(
            "blocks.device_cluster",
            f"{path} belongs to cluster {marker.cluster}, but this node belongs to {cluster}",
            hint="check the device path, or empty the directory if its data is not needed",
        )
    return marker


def format_device(files: Files, path: Path, cluster: ClusterId, rng: Rng) -> Marker:
    """Formats an empty or new directory as a device with a new ID. Raises AlreadyExists if it is not empty."""
    if files.exists(path) and not SYSTEM_ENTRIES.issuperset(files.list(path)):
        raise AlreadyExists("blocks.device_not_empty", f"{path} is not empty", hint="choose an empty directory")
    marker = Marker(cluster=cluster, device=DeviceId(rng.bits(ID_BITS) or 1), journal=rng.token_bytes(JOURNAL_ID_BYTES))
    files.make_directory(path / "volumes")
    files.sync_directory(path)
    content = {"format": FORMAT, "cluster": cluster, "device": hex_id(marker.device), "journal": marker.journal.hex()}
    files.write_durably(path / MARKER, json.dumps(content).encode())
    return marker


def refuses_writes(files: Files, path: Path) -> bool:
    """Returns whether a device's file system is read-only. Raises StorageFailed, Busy.

    After an error, ext4 on recent kernels refuses writes while its mount flags still allow them.
    """
    if files.is_read_only(path):
        return True
    try:
        files.open(path / MARKER, writable=True).close()
    except StorageFailed as error:
        return error.fields.get("errno") == "EROFS"
    return False


class _FileLock:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def close(self) -> None:
        os.close(self._descriptor)


def lock_directory(path: Path) -> Lock:
    """Takes the device's exclusive lock. Raises Conflict blocks.device_locked, StorageFailed or Busy."""
    try:
        try:
            descriptor = os.open(path / LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            if error.errno != errno.EROFS:
                raise
            descriptor = os.open(path / LOCK, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as error:
        if classify_errno(error.errno) is Meaning.SHORT:
            raise translate_os_error(error, f"locking {path}") from error
        raise StorageFailed("blocks.device_lock", f"cannot lock {path}: {error.strerror}") from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(descriptor)
        raise Conflict(
            "blocks.device_locked", f"{path} is in use by another daemon, or by a process that hangs on this disk"
        ) from error
    return _FileLock(descriptor)
