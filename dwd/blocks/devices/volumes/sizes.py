"""Scales the volume size, preallocation step and reserved space to the size of a device.

A volume is an append-only file of fragments. Compaction frees space, but must copy a volume's live fragments before it
deletes the volume. Some space is therefore reserved for compaction. More is reserved for repair, so that repair
continues on a device that is too full for client writes. The space is divided like this:

    0 ........ for clients ........ | for repair | for compaction, deletions, the index |

A small device gets small volumes, such as 16 MiB volumes on a 128 MiB device. Otherwise the compaction reserve and the
volume being written would take up most of the device.
"""

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import GIB, MIB
from dwd.runtime.journal.frames import BATCH_HEADER_BYTES, FRAME_BYTES_MAX, FRAME_HEADER_BYTES
from dwd.runtime.journal.segments import HEADER_BYTES

VOLUME_BYTES = 1 * GIB
VOLUME_BYTES_MIN = 16 * MIB
VOLUMES_MIN = 32
"""The minimum number of volumes that must fit on a device. Volumes shrink to meet it, down to VOLUME_BYTES_MIN."""
ALLOCATE_BYTES = 64 * MIB
ALLOCATIONS = 4
"""The minimum number of steps in which a volume's disk space is preallocated."""
ALLOCATE_BYTES_MIN = MIB // 4
ALLOCATE_SHARE = 1 / 32
"""The largest preallocation step, as a share of the bytes stored on the device."""
RESERVE_SHARE = 0.05
"""The share of the file system that clients cannot fill. Their writes are refused when less is free."""
ROOM_SHARE = 0.01
"""The share of the file system reserved for deletions and compaction. Repair writes are refused when less is free."""
ROOM_SHARE_MAX = 1 / 8
REPAIR_SHARE_MAX = 1 / 32
REPAIR_BYTES = 64 * MIB
LIVE_SHARE = 0.5
"""The compaction threshold of a volume. The volume is compacted when less than this share of it is live."""
LIVE_SHARE_DEVICE = 0.9
"""The compaction threshold of a whole device.

While less than this share of the device's stored bytes is live, its emptiest volume is compacted.

Compaction then copies at most 9 bytes for each byte that it frees.
"""
LIVE_SHARE_SHORT = 0.98
"""The compaction threshold that replaces LIVE_SHARE once a device's free space has fallen to its reserve."""

if 2 * (FRAME_BYTES_MAX + FRAME_HEADER_BYTES + BATCH_HEADER_BYTES) + HEADER_BYTES > VOLUME_BYTES_MIN:
    raise InvariantViolation("the largest fragment must fit in half of the smallest volume")


@frozen
class Sizes:
    """The volume size, allocation step and reserves of one device.

    Client writes are refused when fewer than `clients` bytes are free, and repair writes when fewer than `repair` are.
    """

    volume_bytes: int
    allocate_bytes: int
    clients: int
    repair: int


def compute_device_sizes(total: int, *, volume_bytes: int, allocate_bytes: int, reserve_share: float) -> Sizes:
    """Scales the sizes to a file system of `total` bytes.

    `volume_bytes` and `allocate_bytes` are upper limits. A `reserve_share` of 0 reserves nothing.
    """
    share = max(VOLUME_BYTES_MIN, total // VOLUMES_MIN)
    volume = min(volume_bytes, 1 << (share.bit_length() - 1))
    step = min(allocate_bytes, max(volume // ALLOCATIONS, HEADER_BYTES))
    if not reserve_share:
        return Sizes(volume_bytes=volume, allocate_bytes=step, clients=0, repair=0)
    compaction_reserve = min(max(int(total * ROOM_SHARE), volume + step), int(total * ROOM_SHARE_MAX))
    clients = max(int(total * reserve_share), compaction_reserve + min(REPAIR_BYTES, int(total * REPAIR_SHARE_MAX)))
    return Sizes(volume_bytes=volume, allocate_bytes=step, clients=clients, repair=compaction_reserve)


def get_compaction_threshold(available: int, reserve: int) -> float:
    """Returns the live share below which a volume is compacted.

    It rises from LIVE_SHARE to LIVE_SHARE_SHORT as free space falls from twice the reserve to the reserve.
    """
    if not reserve or available >= 2 * reserve:
        return LIVE_SHARE
    pressure = min(1.0, (2 * reserve - available) / reserve)
    return LIVE_SHARE + pressure * (LIVE_SHARE_SHORT - LIVE_SHARE)
