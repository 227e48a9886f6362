"""Defines the options, states and statistics of a device, which is one disk that stores fragments."""

from collections.abc import Callable
from enum import Enum
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.devices.marker import Lock, lock_directory
from dwd.blocks.devices.volumes.sizes import ALLOCATE_BYTES, RESERVE_SHARE, VOLUME_BYTES, Sizes, compute_device_sizes
from dwd.runtime.journal.writer import QUEUE_BYTES_MAX

CLOSE_SECONDS = 5.0
"""The timeout for closing a device, so that a hung disk cannot keep the daemon from stopping."""
STATS_SECONDS = 0.5
"""The timeout for reading a disk's usage. A disk that takes longer counts as hung."""


class DeviceState(Enum):
    OPEN = "open"
    READ_ONLY = "read_only"
    REBUILDING = "rebuilding"
    """The device's fragment index is being rebuilt from its data files (volumes)."""
    FAILED = "failed"
    CLOSED = "closed"


@frozen
class DeviceStats:
    device: DeviceId
    path: str
    state: DeviceState
    reason: str
    available_bytes: int
    total_bytes: int
    reserve_bytes: int
    """The free bytes that clients may not use."""
    fragments: int
    live_bytes: int
    errors: int
    """The number of I/O errors since the daemon started."""
    full_seconds: float | None = None
    """How long client writes have been refused for lack of space, or None if they are accepted."""
    hung: bool = False
    """The disk is not responding, so these are the last known values."""
    trash_bytes: int = 0
    """The estimated part of `live_bytes` that only the trash keeps."""
    dead_bytes: int = 0
    """The deleted data that compaction gives back, at the latest when the device is full."""
    released_bytes: int = 0
    """The size of the fragments that were deleted since the device's process started."""


@frozen
class DeviceOptions:
    """A device's settings.

    `scratch` is the directory to which a read-only device's fragment index is copied. `vfs` names the SQLite virtual
    file system for that index. `volume_bytes` and `allocate_bytes` are upper limits, and small devices use less
    (`dwd.blocks.devices.volumes.sizes`).
    """

    scratch: Path | None = None
    vfs: str = ""
    volume_bytes: int = VOLUME_BYTES
    allocate_bytes: int = ALLOCATE_BYTES
    writing_bytes_max: int = QUEUE_BYTES_MAX * 3 // 4
    """The limit on fragment bytes being written at once. Further fragments wait.

    Writes go through the queue of the device's append-only journal, which refuses them when it is full. This limit
    stays below the queue's size, and leaves the rest of the queue for compaction.
    """
    reserve_share: float = RESERVE_SHARE
    lock: Callable[[Path], Lock] = lock_directory
    rotating: bool | None = None
    """Whether the device is on hard disks. None leaves that to Linux."""

    def sizes(self, total: int) -> Sizes:
        """Returns the volume and reserve sizes for a file system of `total` bytes."""
        return compute_device_sizes(
            total,
            volume_bytes=self.volume_bytes,
            allocate_bytes=self.allocate_bytes,
            reserve_share=self.reserve_share,
        )
