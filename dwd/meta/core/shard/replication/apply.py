"""Dispatches each shard command for replication between regions to its handler."""

from typing import assert_never

from dwd.base.versions import is_draft
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.replication import (
    bucket_setup,
    commands,
    conflict_resolution,
    entries,
    eviction,
    feed,
    inbound,
    merge,
    reservations,
)
from dwd.meta.core.shard.replication.conflict_commands import CloseConflict
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import bucket_configs, drafts
from dwd.meta.core.tx import At


def apply(shard: Shard, command: commands.SharedCommand, at: At) -> Receipt:  # noqa: C901, PLR0911, PLR0912 - a table
    """Applies the command, or raises DwError before the first write."""
    match command:
        case commands.SetWriteGate():
            bucket_configs.update_configs(shard, command)
            shard.set_write_gate(command.revision, command.refusal)
            return Receipt(index=at.index, stamp=at.stamp)
        case commands.ShareBucket():
            return bucket_setup.start_replication(shard, command, at)
        case commands.ForgetBucket():
            return bucket_setup.delete_replication_state(shard, command, at)
        case _ if not shard.own_region_if_replicated(command.bucket):
            raise entries.make_not_replicated_error(command.bucket)
        case commands.MergeRemote() if is_draft(command.slot):
            return drafts.receive(shard, command, at)
        case commands.MergeRemote():
            return merge.merge_remote(shard, command, at)
        case CloseConflict():
            return conflict_resolution.close_conflict(shard, command, at)
        case commands.ReserveKey():
            return reservations.reserve_key(shard, command, at)
        case commands.StageRemote():
            return inbound.stage_remote_block(shard, command, at)
        case commands.AdvanceFeed():
            return feed.advance(shard.tx, command, at)
        case commands.SettleDebts():
            return feed.update_retry_queue(shard.tx, command, at)
        case commands.AdoptVersions():
            return bucket_setup.backfill_entries(shard, command, at)
        case commands.CollectTombstones():
            return feed.collect_tombstones(shard, command, at)
        case commands.DropCopies():
            return eviction.drop_copies(shard, command, at)
        case _:
            assert_never(command)
