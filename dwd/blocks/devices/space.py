"""Tracks a device's free space, the part of it that clients may not use, and how long the device has been full."""

from collections.abc import Callable

import structlog

from dwd.base.errors import NoSpace
from dwd.base.ids import DeviceId, hex_id
from dwd.blocks.devices.volumes.sizes import Sizes

LOOK_SECONDS = 1.0
"""How long a free space reading stays valid."""

_log = structlog.get_logger("dwd.blocks")


class Space:
    """A device's last measured space, in bytes. Times are monotonic seconds.

    `sizes` computes how much free space to keep in reserve, given the file system's total size.
    """

    def __init__(self, device: DeviceId, sizes: Callable[[int], Sizes]) -> None:
        self.available = 0
        self.total = 0
        self.trash = 0
        """The estimated size of the fragments that only the trash keeps."""
        self._written = 0
        self._device = device
        self._sizes = sizes
        self._full_at: float | None = None

    def record_measurement(self, available: int, total: int, now: float) -> None:
        self.available, self.total = available, total
        self._written = 0
        if available >= self.reserve:
            self._full_at = None
        elif self._full_at is None:
            self._full_at = now
            _log.warning("device is full", device=hex_id(self._device), available_bytes=available, hint="add a device")

    def record_write(self, size: int, *, repair: bool) -> bool:
        """Counts a write. Returns whether those since the last measurement may have reached the reserve for it."""
        self._written += size
        return 0 <= self.available - self._get_reserve(repair=repair) < self._written

    @property
    def reserve(self) -> int:
        """The free bytes that clients may not use."""
        return self._sizes(self.total).clients

    def full_seconds(self, now: float) -> float | None:
        """Returns how long the device has been full for clients, or None if it is not."""
        return None if self._full_at is None else now - self._full_at

    def require(self, *, repair: bool, size: int = 0) -> None:
        """Raises NoSpace if free space is below the reserve for this kind of write.

        A repair must leave its reserve whole, because a device without room to compact never gains space again.
        """
        if self.available - (max(size, self._written) if repair else 0) < self._get_reserve(repair=repair):
            raise NoSpace(
                "blocks.device_full",
                f"device {hex_id(self._device)} is full: only reserved space is left",
                available_bytes=self.available,
            )

    def _get_reserve(self, *, repair: bool) -> int:
        return self._sizes(self.total).repair if repair else self.reserve
