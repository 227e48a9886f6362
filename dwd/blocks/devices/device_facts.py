"""What a device is told and what it tells of itself."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from pathlib import Path

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId
from dwd.blocks.devices.marker import Lock, lock_directory
from dwd.blocks.devices.volumes.sizes import ALLOCATE_BYTES, RESERVE_SHARE, VOLUME_BYTES, Sizes, sizes_of
from dwd.runtime.journal.writer import QUEUE_BYTES_MAX

CLOSE_SECONDS = 5.0
"""A disk that hangs must not keep the daemon from stopping."""
STATS_SECONDS = 0.5
"""A disk that does not tell how much is on it for longer is hung."""


class DeviceState(Enum):
    OPEN = "open"
    READ_ONLY = "read_only"
    REBUILDING = "rebuilding"
    """Its index is being made from its volumes."""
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
    """Of the free ones, kept from clients."""
    fragments: int
    live_bytes: int
    errors: int
    """Since the daemon started."""
    full_seconds: float | None = None
    """How long clients' writes have been refused for want of space; None: they are not."""
    hung: bool = False
    """Its disk does not answer: the figures are as last known."""


@frozen
class DeviceOptions:
    """`scratch`: where the index of a read-only device is copied to. `vfs`: as of FragmentIndex. The sizes are the most
    that is used; small devices use less (`dwd.blocks.devices.volumes.sizes`).
    """

    scratch: Path | None = None
    vfs: str = ""
    volume_bytes: int = VOLUME_BYTES
    allocate_bytes: int = ALLOCATE_BYTES
    writing_bytes_max: int = QUEUE_BYTES_MAX * 3 // 4
    """Further fragments wait, because the journal would refuse them. The rest of its queue is for compaction."""
    reserve_share: float = RESERVE_SHARE
    lock: Callable[[Path], Lock] = lock_directory

    def sizes(self, total: int) -> Sizes:
        """On a file system of `total` bytes."""
        return sizes_of(
            total,
            volume_bytes=self.volume_bytes,
            allocate_bytes=self.allocate_bytes,
            reserve_share=self.reserve_share,
        )
