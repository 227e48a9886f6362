"""Derives the size limit of changelog holds from the free space, for the policies that set none.

A hold keeps deleted blocks on the data devices, and keeps its rows and deleted inline objects in `data_dir`. All holds
together may use half of the device space that would be free without them. They may use `data_dir` until it nears the
reserve at which clients would notice.

A shard knows only one limit for each hold. It is chosen so that the fullest hold has used the same share of it as all
holds have used of the scarcer space. Runs and automatic backups can thus compare each hold with its own limit.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import MIB
from dwd.meta.core.shard.changelog.commands import HoldRow

LIMIT_BYTES_MIN = 1 * MIB
RESERVES = 2
"""The space in `data_dir` that holds leave free, as a multiple of `disk_reserve_bytes`."""
AMPLE_SHARE = 0.125
"""While holds use less than this share of their space, any one of them may take all that is left."""


@frozen
class MetadataDisk:
    """The disk of one node's `data_dir`, and the shards that have a replica on it."""

    free_bytes: int
    total_bytes: int
    shards: tuple[GroupId, ...]


@frozen
class FreeSpace:
    object_bytes: int
    """How many more bytes of objects the data devices can store."""
    disks: tuple[MetadataDisk, ...]


class SpaceMeter(Protocol):
    async def measure_space(self) -> FreeSpace | None:
        """Returns the free space of the nodes that answer, or None if none with devices does."""
        ...


def compute_hold_limit(space: FreeSpace, holds: Mapping[GroupId, Sequence[HoldRow]]) -> int:
    """Returns the limit for each hold on each shard, given all holds of the cluster."""
    rows = [row for of_shard in holds.values() for row in of_shard]
    block_bytes = sum(row.bytes_held - row.row_bytes for row in rows)
    allowed_bytes = (block_bytes + space.object_bytes) // 2
    used_share = max([block_bytes / max(1, allowed_bytes), *(_measure_disk_share(disk, holds) for disk in space.disks)])
    if used_share >= AMPLE_SHARE:
        allowed_bytes = int(max(row.bytes_held for row in rows) / used_share)
    return max(LIMIT_BYTES_MIN, allowed_bytes)


def cap_hold_limit(limit: int, space: FreeSpace, shard: GroupId, row: HoldRow) -> int:
    """Lowers the limit of a hold whose rows would fill a `data_dir` first. A larger hold may be what set that limit."""
    spare_bytes = min((_count_spare_bytes(disk) for disk in space.disks if shard in disk.shards), default=None)
    if spare_bytes is None or not row.row_bytes:
        return limit
    return max(LIMIT_BYTES_MIN, min(limit, row.bytes_held * (row.row_bytes + spare_bytes) // row.row_bytes))


def _count_spare_bytes(disk: MetadataDisk) -> int:
    return max(0, disk.free_bytes - RESERVES * disk_reserve_bytes(disk.total_bytes))


def _measure_disk_share(disk: MetadataDisk, holds: Mapping[GroupId, Sequence[HoldRow]]) -> float:
    """Returns the share of their space on the disk that holds use. It reaches 1 only when none is left."""
    estimate = sum(row.row_bytes for shard in disk.shards for row in holds.get(shard, ()))
    row_bytes = min(estimate, disk.total_bytes - disk.free_bytes)
    return row_bytes / max(1, row_bytes + _count_spare_bytes(disk))
