"""Applies SealBucket and UnsealBucket, the shard's steps in deleting a bucket."""

from dwd.base.errors import Conflict
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import cursors
from dwd.meta.core.shard.commands import SealBucket, UnsealBucket
from dwd.meta.core.shard.replication import feed
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import bucket_configs
from dwd.meta.core.tx import At


def seal_bucket(shard: Shard, command: SealBucket, at: At) -> Receipt:
    """Closes the bucket to writes in this shard, and reports in the receipt what the bucket still contains."""
    epoch, _ = shard.read_bucket_state(command.bucket)
    if command.bucket_epoch < epoch:
        raise Conflict("meta.bucket_stale", f"bucket {command.bucket} changed meanwhile", epoch=epoch)
    shard.flush()
    shard.set_bucket_epoch(command.bucket, command.bucket_epoch, sealed=True)
    cursors.delete_cursors(shard, command.bucket)
    row = shard.tx.row("SELECT objects, uploads FROM buckets WHERE bucket = ?", (command.bucket,))
    objects, uploads = (0, 0) if row is None else row
    if bucket_configs.config_epoch_of(shard, command.bucket):
        objects = max(objects, 1)  # Paxos may have chosen a write that this region has not learned
    shared = bool(shard.own_region_if_replicated(command.bucket))
    unsent = shared and feed.has_unsent_deletions(shard.tx, command.bucket)
    contested = shared and shard.tx.row("SELECT 1 FROM displaced WHERE bucket = ?", (command.bucket,)) is not None
    return Receipt(index=at.index, stamp=at.stamp, existed=contested, count=objects, size=uploads, more=unsent)


def unseal_bucket(shard: Shard, command: UnsealBucket, at: At) -> Receipt:
    """Reopens the bucket to writes in this shard."""
    epoch, _ = shard.read_bucket_state(command.bucket)
    if command.bucket_epoch < epoch:
        raise Conflict("meta.bucket_stale", f"bucket {command.bucket} changed meanwhile", epoch=epoch)
    shard.set_bucket_epoch(command.bucket, command.bucket_epoch, sealed=False)
    return Receipt(index=at.index, stamp=at.stamp)
