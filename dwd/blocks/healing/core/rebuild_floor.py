"""Computes the repair rate that each device needs, so that lost devices are rebuilt within a deadline.

The rates assume that the lost devices were full. They then follow from the topology alone, so every node computes them
without asking another. A device that was half full is rebuilt in half the time.
"""

from collections.abc import Mapping

from dwd.base.ids import DeviceId


def compute_rebuild_floors(
    *,
    lost_bytes: int,
    survivors: Mapping[DeviceId, int],
    newcomers: Mapping[DeviceId, int],
    reads_per_write: int,
    deadline_seconds: float,
) -> dict[DeviceId, float]:
    """Returns the bytes per second that each device must read and write together.

    `survivors` and `newcomers` map devices to their capacities. Survivors hold the fragments from which the lost ones
    are decoded. Newcomers joined the layout later, as a replacement does, and receive as much as they can hold.
    """
    surviving_bytes, new_bytes = sum(survivors.values()), sum(newcomers.values())
    to_newcomers = min(lost_bytes, new_bytes)
    on_survivors = reads_per_write * lost_bytes + lost_bytes - to_newcomers
    return {
        device: work_bytes * capacity / total_bytes / deadline_seconds
        for devices, work_bytes, total_bytes in (
            (survivors, on_survivors, surviving_bytes),
            (newcomers, to_newcomers, new_bytes),
        )
        for device, capacity in devices.items()
        if capacity
    }
