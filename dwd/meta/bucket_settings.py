"""Changes bucket settings: in the control group first, under a new epoch, then at every shard that may hold keys of the
bucket. From then on no shard accepts a command that is based on the older settings.

Repeatable: whoever finds it changed already tells the shards again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

from dwd.base.errors import Unavailable
from dwd.meta.core.control.commands import SetBucketAtRest, SetBucketDocument
from dwd.meta.core.shard.commands import ShardCommand, UnsealBucket
from dwd.meta.deletion import Steps


class FollowingSteps(Steps, Protocol):
    async def following(self, work: Callable[[], Awaitable[None]], *, deadline: float) -> None: ...


async def change(
    steps: FollowingSteps, command: SetBucketAtRest | SetBucketDocument, *, tell: bool = True, deadline: float
) -> None:
    """`tell`: no shard takes a write of who saw the bucket before. Raises what the command earns; Conflict
    meta.bucket_stale: somebody else changes it at the same time.
    """
    name = command.name if isinstance(command, SetBucketAtRest) else command.bucket
    if not steps.holders(name):
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    changed = await steps.control(command, deadline=deadline)
    if tell:  # only this is repeated after a split: a conditional command would meet its own change
        await tell_shards(steps, name, UnsealBucket(bucket=name, bucket_epoch=changed.count), deadline=deadline)


async def tell_shards(steps: FollowingSteps, bucket: str, command: ShardCommand, *, deadline: float) -> None:
    """Sends a repeatable command to every shard of the bucket, also while shards split and merge."""

    async def send() -> None:
        for group in steps.holders(bucket):
            await steps.shard(group, command, deadline=deadline)

    await steps.following(send, deadline=deadline)
