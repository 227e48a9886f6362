"""Reads the time by which shards refuse old blocks. Unlike a machine's clock it never goes back."""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import TrimTombstones
from dwd.runtime.concurrency import map_concurrent

PROVEN_SHARE = 0.75
"""So much of the orphan grace must pass in a shard. It refuses blocks after half; the rest is for writers' clocks."""
_NO_CHANGE = TrimTombstones(before=Stamp(0), limit=1)


async def read_shard_times(meta: MetaClient, groups: Iterable[GroupId], *, deadline: float) -> list[int]:
    """Commits an entry in each shard, and returns their Unix milliseconds. No later entry there has an earlier time."""
    receipts = await map_concurrent(groups, lambda group: meta.shard(group, _NO_CHANGE, deadline=deadline))
    return [stamp_ms(receipt.stamp) for receipt in receipts]
