"""Dispatches each shard command to its handler."""

from typing import assert_never

from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard import (
    archive,
    blocks,
    bucket_deletion,
    commands,
    cursors,
    drain,
    expire,
    fences,
    lists,
    moves,
    put,
    revert,
    uploads,
    version_changes,
)
from dwd.meta.core.shard.bundles.apply import move_members
from dwd.meta.core.shard.bundles.commands import MoveMembers
from dwd.meta.core.shard.changelog import holds
from dwd.meta.core.shard.changelog.commands import HistoryCommand, ReleaseHold, SetHold, TrimHistory
from dwd.meta.core.shard.commands import (
    DeleteVersions,
    ExpireVersions,
    MoveVersions,
    RestoreVersion,
    SetCursor,
    SettleBlocks,
    SharePart,
    UpdateBlock,
    UpdateBlocks,
    VersionCommand,
)
from dwd.meta.core.shard.outbox.commands import OutboxCommand, RemoveEvents, SetSubscription
from dwd.meta.core.shard.replication import apply as shared
from dwd.meta.core.shard.replication.commands import SharedCommand
from dwd.meta.core.shard.resharding import apply as resharding
from dwd.meta.core.shard.resharding.commands import (
    CallOff,
    CloseShard,
    EndClaims,
    ForgetNames,
    ReopenShard,
    ReshardingCommand,
    RestoreBlocks,
    TrimShard,
)
from dwd.meta.core.shard.restore import apply as placing
from dwd.meta.core.shard.restore.commands import CloseVigil, OpenVigil, PlaceVersions, PlacingCommand, StageSaved
from dwd.meta.core.shard.state import Shard
from dwd.meta.core.shard.strong import apply as strong
from dwd.meta.core.shard.strong.commands import (
    AdoptVotes,
    CastVote,
    ClearNews,
    DropDraft,
    EnactDecree,
    MarkPact,
    StrongCommand,
    SweepPacts,
)
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.core.shard.trash.drop import drop_trash
from dwd.meta.core.tx import At

_BlockCommand = (
    commands.AckGc | UpdateBlock | UpdateBlocks | commands.AdvanceBlocks | commands.FenceLayouts | commands.ReplaceBlock
)


def apply(shard: Shard, command: commands.ShardCommand, at: At) -> Receipt:  # noqa: C901, PLR0911, PLR0912 - a table
    """Applies a command to the shard. Any DwError is raised before the first write."""
    if shard.strong_buckets() or getattr(command, "era", None):
        command = strong.check_strong_write(shard, command)
    if isinstance(command, VersionCommand):
        return version_changes.apply(shard, command, at)
    if isinstance(command, SharedCommand):
        return shared.apply(shard, command, at)
    if isinstance(command, _BlockCommand):
        return _apply_to_blocks(shard, command, at)
    match command:
        case commands.PutObject():
            return put.put_object(shard, command, at)
        case commands.DeleteSeen():
            return put.delete_if_unchanged(shard, command, at)
        case commands.DeleteObject():
            return put.delete_object(shard, command, at)
        case commands.PutPart():
            return uploads.put_part(shard, command, at)
        case commands.StageBlocks():
            return lists.stage_blocks(shard, command, at)
        case commands.Drain():
            return drain.process_cleanup_queue(shard, command, at)
        case commands.CopyInsideShard():
            return put.copy_inside_shard(shard, command, at)
        case SharePart():
            return uploads.copy_part_by_reference(shard, command, at)
        case commands.CreateUpload():
            return uploads.create_upload(shard, command, at)
        case commands.CompleteUpload():
            return uploads.complete_upload(shard, command, at)
        case commands.AbortUpload():
            return uploads.abort_upload(shard, command, at)
        case commands.DropStaged():
            return lists.drop_staged(shard, command, at)
        case commands.ExpireAbandoned() | commands.TrimTombstones() | commands.SealBucket() | commands.UnsealBucket():
            return _apply_maintenance(shard, command, at)
        case ExpireVersions():
            return expire.expire_versions(shard, command, at)
        case DeleteVersions():
            return version_changes.delete_versions(shard, command, at)
        case commands.RevertKeys():
            return revert.revert_keys(shard, command, at)
        case MoveVersions() | SettleBlocks():
            return moves.apply(shard, command, at)
        case RestoreVersion():
            return archive.restore_version(shard, command, at)
        case MoveMembers():
            return move_members(shard, command, at)
        case SetCursor():
            return cursors.set_cursor(shard, command, at)
        case commands.HoldFence():
            return fences.hold_fence(at)
        case commands.SweepFences():
            return fences.sweep_fences(shard, command, at)
        case _:
            return _dispatch_to_subpackage(shard, command, at)


def _dispatch_to_subpackage(
    shard: Shard,
    command: StrongCommand | HistoryCommand | PlacingCommand | ReshardingCommand | OutboxCommand | DropTrash,
    at: At,
) -> Receipt:
    match command:
        case CastVote() | EnactDecree() | DropDraft() | ClearNews() | AdoptVotes() | MarkPact() | SweepPacts():
            return strong.apply(shard, command, at)
        case SetSubscription() | RemoveEvents():
            return shard.outbox.apply(command, at)
        case DropTrash():
            return drop_trash(shard, command, at)
        case SetHold() | TrimHistory() | ReleaseHold():
            return holds.apply(shard, command, at)
        case PlaceVersions() | StageSaved() | OpenVigil() | CloseVigil():
            return placing.apply(shard, command, at)
        case CloseShard() | CallOff() | ReopenShard() | TrimShard() | EndClaims() | ForgetNames() | RestoreBlocks():
            return resharding.apply(shard, command, at)
        case _:
            assert_never(command)


def _apply_to_blocks(shard: Shard, command: _BlockCommand, at: At) -> Receipt:
    match command:
        case commands.AckGc():
            return blocks.ack_gc(shard, command, at)
        case UpdateBlocks():
            return blocks.update_blocks(shard, command, at)
        case UpdateBlock():
            return blocks.update_block(shard, command, at)
        case commands.AdvanceBlocks():
            return blocks.advance_blocks(shard, command, at)
        case commands.FenceLayouts():
            return blocks.fence_layouts(shard, command, at)
        case commands.ReplaceBlock():
            return blocks.replace_block(shard, command, at)
        case _:
            assert_never(command)


def _apply_maintenance(
    shard: Shard,
    command: commands.ExpireAbandoned | commands.TrimTombstones | commands.SealBucket | commands.UnsealBucket,
    at: At,
) -> Receipt:
    match command:
        case commands.ExpireAbandoned():
            return expire.expire_abandoned(shard, command, at)
        case commands.TrimTombstones():
            return expire.trim_tombstones(shard, command, at)
        case commands.SealBucket():
            return bucket_deletion.seal_bucket(shard, command, at)
        case commands.UnsealBucket():
            return bucket_deletion.unseal_bucket(shard, command, at)
        case _:
            assert_never(command)
