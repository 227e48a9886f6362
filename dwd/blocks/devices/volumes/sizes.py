"""How large the pieces are in which a device's space is used, and what of it is kept back: all scaled to the device.

Space is given back by compaction, which copies what lives in a volume before the volume goes. So some space is reserved
for it; repair has a share that clients cannot use, so that healing goes on while a device is full for them:

    0 ........ for clients ........ | for repair | for compaction, deletions, the index |

On a small device volumes are small (of 128 MiB: 16 MiB each), or the space for one, and the newest one, which is still
written, would be most of it.
"""

from __future__ import annotations

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import GIB, MIB
from dwd.runtime.journal.frames import BATCH_HEADER_BYTES, FRAME_BYTES_MAX, FRAME_HEADER_BYTES
from dwd.runtime.journal.segments import HEADER_BYTES

VOLUME_BYTES = 1 * GIB
VOLUME_BYTES_MIN = 16 * MIB
VOLUMES_MIN = 32
"""A device fits at least this many volumes, unless they already have the minimum size."""
ALLOCATE_BYTES = 64 * MIB
ALLOCATIONS = 4
"""A volume is allocated in at least so many steps."""
ALLOCATE_BYTES_MIN = MIB // 4
ALLOCATE_SHARE = 1 / 32
"""A step is at most this share of what the device holds."""
RESERVE_SHARE = 0.05
"""The share of the file system kept back: below it clients' writes are refused."""
ROOM_SHARE = 0.01
"""Below it repair's writes are refused too; deletions and compaction go on."""
ROOM_SHARE_MAX = 1 / 8
REPAIR_SHARE_MAX = 1 / 32
REPAIR_BYTES = 64 * MIB
LIVE_SHARE = 0.5
"""A volume is compacted when less of it lives."""
LIVE_SHARE_DEVICE = 0.9
"""While less of a whole device lives, its emptiest volume is compacted. That copies at most 9 bytes to free one."""
LIVE_SHARE_SHORT = 0.95
"""As LIVE_SHARE, when a device has reached its reserve."""

if 2 * (FRAME_BYTES_MAX + FRAME_HEADER_BYTES + BATCH_HEADER_BYTES) + HEADER_BYTES > VOLUME_BYTES_MIN:
    raise InvariantViolation("the largest fragment must fit in half of the smallest volume")


@frozen
class Sizes:
    """`clients`, `repair`: free bytes below which their writes are refused."""

    volume_bytes: int
    allocate_bytes: int
    clients: int
    repair: int


def sizes_of(total: int, *, volume_bytes: int, allocate_bytes: int, reserve_share: float) -> Sizes:
    """Scales sizes to a device on a file system of `total` bytes. `volume_bytes` and `allocate_bytes` are the most
    that is used; `reserve_share` 0: nothing is kept back.
    """
    share = max(VOLUME_BYTES_MIN, total // VOLUMES_MIN)
    volume = min(volume_bytes, 1 << (share.bit_length() - 1))
    step = min(allocate_bytes, max(volume // ALLOCATIONS, HEADER_BYTES))
    if not reserve_share:
        return Sizes(volume_bytes=volume, allocate_bytes=step, clients=0, repair=0)
    room = min(max(int(total * ROOM_SHARE), volume + step), int(total * ROOM_SHARE_MAX))
    clients = max(int(total * reserve_share), room + min(REPAIR_BYTES, int(total * REPAIR_SHARE_MAX)))
    return Sizes(volume_bytes=volume, allocate_bytes=step, clients=clients, repair=room)


def live_share_min(available: int, reserve: int) -> float:
    """Volumes of which less lives are compacted: the fuller the device, the fuller they may be. It begins to rise at
    twice the reserve, and is LIVE_SHARE_SHORT from the reserve on.
    """
    if not reserve or available >= 2 * reserve:
        return LIVE_SHARE
    short = min(1.0, (2 * reserve - available) / reserve)
    return LIVE_SHARE + short * (LIVE_SHARE_SHORT - LIVE_SHARE)
