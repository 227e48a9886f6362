"""Enforces a bucket's quota within one shard.

The node that proposes a write subtracts all usage outside this shard from the quota. It sends the remainder in the
command's `room` field, and the shard compares that with its own exact usage. So the quota is enforced exactly for a
bucket that lies entirely in one shard.
"""

from dwd.base.errors import PermissionDenied
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.meta.core.shard import objects, versions
from dwd.meta.core.shard.rows import Room
from dwd.meta.core.shard.state import Shard


def check(
    shard: Shard,
    bucket: str,
    key: bytes,
    size: int,
    old: objects.Present | None,
    versioning: Versioning,
    room: Room | None,
) -> None:
    """Raises PermissionDenied if writing `size` bytes over the current object `old` would exceed the quota."""
    if room is None:
        return
    replaced = old if versioning is Versioning.OFF else None
    if versioning is Versioning.SUSPENDED:
        null_version = versions.find(shard.tx, bucket, key, NULL_VERSION)
        replaced = None if null_version is None else null_version.content
    held_objects, held_bytes = shard.read_usage(bucket)
    more_objects, more_bytes = int(replaced is None), size - (0 if replaced is None else replaced.size)
    for more, used, limit, unit in (
        (more_bytes, held_bytes, room.bytes, "bytes"),
        (more_objects, held_objects, room.objects, "objects"),
    ):
        if more > 0 and used + more > limit:
            raise PermissionDenied(
                "meta.quota_exceeded",
                f"the quota of bucket {bucket}, or of its owner, leaves no room for {more} more {unit}",
                hint="delete something, or ask an operator for a larger quota",
            )
