"""Finds out at once whether a device came back with less data than the metadata of a shard expects.

The scan that checks every fragment takes hours in a large shard (`dwd.blocks.healing.shard_scans`), and a restart
must not leave the counts unknown for that long. A sample of each returning device's blocks is therefore checked first.

A device is *suspect* from the moment when it comes up. It stays so until it passes the sample, or until a scan has
checked all of it. Meanwhile the shard's counts are only lower bounds. A new leader does not know what earlier leaders
checked, so it suspects every device that came up within the last day.

Hazard: a sample misses a device that lacks only a few of its fragments. The scan finds those later.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from dwd.base.clock import Clock
from dwd.base.ids import BlockId, DeviceId, GroupId, LayoutEpoch
from dwd.base.units import DAY_MS
from dwd.blocks.healing.presence import Presence
from dwd.blocks.healing.random_blocks import draw_blocks
from dwd.blocks.placement.core.layout import PLACEMENT_BITS, Layout
from dwd.blocks.placement.topology import DeviceHealth, DeviceView, Topology
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.clock import SystemRng

DEVICES_AT_ONCE = 16
SAMPLED_PARTITIONS = 8
"""The number of partitions from which one device's sample is taken."""
SAMPLED_ROWS = 32
"""The most rows that a sample takes from one partition."""
SCAN_MISSES_MIN = 8
"""The number of fragments that the scan must miss on a device to make it suspect. Fewer are isolated faults."""


def list_recent_returns(views: Iterable[DeviceView], now_ms: int) -> dict[DeviceId, int]:
    """Returns the devices that came up within the last day, and when."""
    return {v.device: v.changed_ms for v in views if v.health is DeviceHealth.UP and now_ms - v.changed_ms < DAY_MS}


class ReturnedDevices:
    """Samples the devices that are due for a check, and tracks the suspect ones, for one shard."""

    def __init__(
        self, group: GroupId, *, catalogue: BlockCatalogue, topology: Topology, presence: Presence, clock: Clock
    ) -> None:
        self._group, self._catalogue, self._topology = group, catalogue, topology
        self._presence, self._clock = presence, clock
        self._sampled: dict[DeviceId, int] = {}
        """The devices that have been sampled or scanned, and when each had come up."""
        self._suspects: set[DeviceId] = set()

    def list_suspects(self) -> set[DeviceId]:
        """Returns the devices that are up and were found to lack fragments. The counts include those that are down."""
        views = self._topology.devices()
        return {device for device in self._suspects if device in views and views[device].health is DeviceHealth.UP}

    def list_unchecked(self, recent: Mapping[DeviceId, int]) -> set[DeviceId]:
        """Returns the devices in `recent` that have been neither sampled nor scanned since they came up."""
        if unsampled := recent.items() - self._sampled.items():
            self._sampled.update(unsampled - self._presence.list_unchecked(self._group).items())
        return {device for device, up_ms in unsampled if self._sampled.get(device) != up_ms}

    async def sample(self, due: Mapping[DeviceId, int], epochs: Sequence[LayoutEpoch]) -> bool:
        """Samples the devices that came up since their last sample, newest first. Returns whether one became suspect.

        `epochs` names the layouts of the shard's blocks, the most used first. A device's sample comes from the first
        one that has the device. Raises whatever the catalogue raises.
        """
        waiting = sorted(due.items() - self._sampled.items(), key=lambda entry: -entry[1])
        asking = dict(waiting[:DEVICES_AT_ONCE])
        layouts = [layout for epoch in epochs if (layout := self._topology.layout_of(epoch)) is not None]
        if not asking or not layouts:
            return False
        rows: dict[BlockId, OwnedBlock] = {}
        shift = self._clock.unix_ms()  # an earlier leader's sample has been repaired, so this one must differ
        unplaced = set(asking)
        for layout in layouts:
            chosen = {device: _choose_partitions(layout, device, shift) for device in unplaced}
            unplaced = {device for device, partitions in chosen.items() if not partitions}
            for partition in sorted(set[int]().union(*chosen.values())):
                rows.update((owned.stored.block, owned) for owned in await self._read_sample(layout, partition))
        page = list(rows.values())
        changed = await self._presence.check(self._group, page, asking)
        self._sampled.update(asking)  # `check` has removed the devices that did not respond
        suspects = set(self._presence.count_misses(page, changed)) - self._suspects
        self._suspects |= suspects
        return bool(suspects)

    def record_misses(self, misses: Counter[DeviceId]) -> None:
        """Records the fragments that the running scan has missed so far."""
        self._suspects.update(device for device, count in misses.items() if count >= SCAN_MISSES_MIN)

    def record_checked(self, devices: Iterable[DeviceId]) -> None:
        """Records that a scan has checked all of the shard's fragments on these devices."""
        self._suspects.difference_update(devices)

    async def _read_sample(self, layout: Layout, partition: int) -> Sequence[OwnedBlock]:
        width = (1 << PLACEMENT_BITS) // layout.partitions
        places = range(partition * width, (partition + 1) * width)
        return await draw_blocks(self._catalogue, self._group, places, SAMPLED_ROWS, rng=SystemRng(), clock=self._clock)


def _choose_partitions(layout: Layout, device: DeviceId, shift: int) -> list[int]:
    """Returns evenly spread partitions in which the device comes first, so that it has a fragment of every block."""
    number = next((number for number, placed in enumerate(layout.devices) if placed.device == device), None)
    partitions = [partition for partition, first in enumerate(layout.slots[:: layout.width]) if first == number]
    step = max(1, len(partitions) // SAMPLED_PARTITIONS)
    return partitions[-1 - shift % step :: -step][:SAMPLED_PARTITIONS]
