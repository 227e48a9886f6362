"""Changes a bucket's settings in the control Raft group, and then notifies the shards that hold the bucket's keys.

Each change raises the bucket's epoch, a number that writes carry to show which settings they used. Once the shards
know the new epoch, they reject writes that are based on the old settings. A change is safe to retry: if the control
group has already applied it, the shards are still notified again.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from dwd.base.errors import Unavailable
from dwd.base.settings.keys import split_key
from dwd.meta.core.control.commands import SetBucketAtRest, SetBucketDocument
from dwd.meta.core.control.rows import SettingRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand, UnsealBucket
from dwd.meta.deletion import Steps


class FollowingSteps(Steps, Protocol):
    async def retry_on_wrong_shard(self, work: Callable[[], Awaitable[None]], *, deadline: float) -> None:
        """Runs `work`, and retries it whenever a shard was split or merged."""
        ...


async def apply_settings_change(
    steps: FollowingSteps, command: SetBucketAtRest | SetBucketDocument, *, tell: bool = True, deadline: float
) -> Receipt:
    """Applies a settings change. With `tell`, the shards then reject writes based on the old settings.

    Raises the command's errors, or Conflict meta.bucket_stale on a concurrent change.
    """
    name = command.name if isinstance(command, SetBucketAtRest) else command.bucket
    if not steps.holders(name):
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    changed = await steps.control(command, deadline=deadline)
    if tell:  # only this is repeated after a split: a conditional command would meet its own change
        await send_to_shards(
            steps, name, UnsealBucket(bucket=name, bucket_epoch=changed.bucket_epoch), deadline=deadline
        )
    return changed


async def send_to_shards(steps: FollowingSteps, bucket: str, command: ShardCommand, *, deadline: float) -> None:
    """Sends an idempotent command to every shard of the bucket, also while shards split and merge."""

    async def send() -> None:
        for group in steps.holders(bucket):
            await steps.shard(group, command, deadline=deadline)

    await steps.retry_on_wrong_shard(send, deadline=deadline)


def list_configured_buckets(rows: Iterable[SettingRow], setting: str = "") -> set[str]:
    """Returns the buckets that have a value of their own for the setting, or for any setting if it is empty."""
    return {split_key(row.name)[1].bucket for row in rows if row.name.startswith(setting)} - {""}
