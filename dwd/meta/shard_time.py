"""Reads the current time of each shard, as given by the timestamps in its Raft log.

A shard uses this time to refuse new references to blocks that were written too long ago. So an unreferenced (orphaned)
block is safe to delete once every shard's time is too late to accept it. Unlike a wall clock, a shard's time never goes
back.
"""

from collections.abc import Iterable

from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import TrimTombstones
from dwd.runtime.concurrency import map_concurrent

PROVEN_SHARE = 0.75
"""The fraction of the grace period that must have passed, in each shard's time, before an orphaned block is deleted.

A shard refuses references to blocks older than half of the grace period. The margin above one half allows for the
writers' clock skew.
"""
_NO_CHANGE = TrimTombstones(before=Stamp(0), limit=1)


async def read_shard_times(meta: MetaClient, groups: Iterable[GroupId], *, deadline: float) -> list[int]:
    """Commits an entry in each shard, and returns the entries' times in Unix ms.

    No later entry in the same shard has an earlier time.
    """
    receipts = await map_concurrent(groups, lambda group: meta.shard(group, _NO_CHANGE, deadline=deadline))
    return [stamp_ms(receipt.stamp) for receipt in receipts]
