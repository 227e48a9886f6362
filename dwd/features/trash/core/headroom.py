"""Computes how much of a disk the trash must give back.

The trash keeps a share of the store's space free, so that garbage collection and compaction stay ahead of writers.
Other programs' files do not count as the store's space. A disk that had less headroom without any trash keeps only
that. Deleting objects from a nearly full store therefore drops none of them.
"""

from __future__ import annotations

from dwd.base.frozen import frozen

DEVICE_SHARE = 0.15
"""The headroom of a device. Compaction leaves up to a tenth of the data dead, and that counts as headroom."""
METADATA_SHARE = 0.5
"""The headroom of a metadata disk. Repairing or splitting a shard copies its database, with the trash."""
DEAD_SHARE_LEFT = 0.05
"""What compaction may leave on a full device (`dwd.blocks.devices.volumes.sizes.LIVE_SHARE_SHORT`)."""
SHARE_MIN = 0.03
TOLERATED_SHARE = 0.1
"""How much of a small headroom writes may take before the trash gives way."""


@frozen
class DiskSpace:
    """The space of one file system, in bytes."""

    free: int
    """What clients may still write. It is negative once the reserve is in use."""
    used: int
    trash: int
    """The part of `used` that only the trash keeps."""
    dead: int = 0
    """The deleted data that awaits compaction."""

    @property
    def room(self) -> int:
        return self.free + self.dead

    @property
    def uncompactable(self) -> int:
        """The dead bytes that compaction may leave even on a full device."""
        return min(self.dead, int(DEAD_SHARE_LEFT * (self.used + self.dead)))

    @property
    def is_filled_by_others(self) -> bool:
        """Whether clients would be refused even if the store kept nothing here."""
        return self.room + self.used < 0

    @property
    def is_full(self) -> bool:
        """Whether clients would be refused even after compaction."""
        return self.room <= self.uncompactable


class Headroom:
    """Follows one disk, of which `share` should stay free."""

    def __init__(self, share: float) -> None:
        self._share = share
        self._room_max = 0
        """The most room that the disk has had since the trash was last empty."""

    def compute_deficit(self, space: DiskSpace) -> int:
        """Records a measurement, and returns the bytes that the trash should free."""
        self._room_max = max(self._room_max, space.room) if space.trash else space.room
        size = max(0, space.room + space.used)
        wanted = min(self._share * size, (1 - TOLERATED_SHARE) * self._room_max)
        return max(0, int(max(wanted, SHARE_MIN * size + space.uncompactable)) - space.room)


class RecentPeak:
    """Remembers the greatest value of about the last `seconds`, in a fixed number of slots."""

    SLOTS = 16

    def __init__(self, seconds: float) -> None:
        self._slot_seconds = seconds / self.SLOTS
        self._peaks: dict[int, float] = {}

    def add(self, value: float, now: float, *, initial: float = 0.0) -> float:
        """Records a value, and returns the peak. If no value is recent, `initial` is recorded too."""
        current = int(now / self._slot_seconds)
        recent = {slot: peak for slot, peak in self._peaks.items() if slot > current - self.SLOTS}
        self._peaks = recent or {current: initial}
        self._peaks[current] = max(value, self._peaks.get(current, value))
        return max(self._peaks.values())

    def clear(self) -> None:
        self._peaks.clear()
