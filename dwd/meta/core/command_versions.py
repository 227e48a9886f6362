"""Declares the minimum version that a Raft group must have before it accepts each command.

A group's version determines its schema and its commands. A binary stops applying the log when it meets a command that
it does not know, so such a command must never be proposed. A group reaches a version only when every node's binary
knows that version and its commands. Proposers therefore send only commands that every member knows. The group itself
also refuses a command from a later version, because the tables for it do not exist yet.
"""

import typing
from collections.abc import Mapping

from dwd.base import gates
from dwd.base.errors import Conflict
from dwd.base.notifications import OUTBOX_VERSION
from dwd.base.releases import SERIES
from dwd.meta.core import idempotency as answers
from dwd.meta.core.audit import commands as trail
from dwd.meta.core.control import api_tokens, documents, operators, quotas, remotes
from dwd.meta.core.control.commands import (
    AUTHORITIES_VERSION,
    KEY_OPTIONS_VERSION,
    RETURN_DEVICE_VERSION,
    ApiTokenCommand,
    AuditedCommand,
    AuthorityCommand,
    ChangeIam,
    CreateAccessKey,
    CreateBucket,
    FinishDeleteBucket,
    MapCommand,
    OperatorCommand,
    RemoteCommand,
    RepairShardMap,
    RetireLayouts,
    ReturnDevice,
    SetBucketDocument,
    SetQuota,
)
from dwd.meta.core.control.events import table as events
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.iam import entities as iam
from dwd.meta.core.control.iam.details import DETAILS_VERSION
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from dwd.meta.core.control.replication.commands import MERGE_BUCKETS_VERSION, FederationCommand, MergeBuckets
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.slo_counters import table as tallies
from dwd.meta.core.control.slo_counters.commands import AddTallies
from dwd.meta.core.migrations import commands as migrations
from dwd.meta.core.shard import classes, cursors, extents, versions
from dwd.meta.core.shard.bundles import schema as bundles
from dwd.meta.core.shard.bundles.commands import MoveMembers
from dwd.meta.core.shard.changelog import schema as history
from dwd.meta.core.shard.changelog.commands import HistoryCommand
from dwd.meta.core.shard.commands import (
    DELETE_SEEN_VERSION,
    DELETE_VERSIONS_VERSION,
    REVERT_VERSION,
    UPDATE_BLOCKS_VERSION,
    AgingCommand,
    ClassCommand,
    CopyInsideShard,
    DeleteSeen,
    DeleteVersions,
    RestoreVersion,
    RevertKeys,
    SharePart,
    UpdateBlocks,
    VersionCommand,
)
from dwd.meta.core.shard.outbox.commands import OutboxCommand
from dwd.meta.core.shard.replication import schema as shared
from dwd.meta.core.shard.replication.commands import DROP_COPIES_VERSION, DropCopies, ReserveKey, SharedCommand
from dwd.meta.core.shard.resharding import schema as resharding
from dwd.meta.core.shard.resharding.commands import (
    REPAIR_VERSION,
    RESTORE_BLOCKS_VERSION,
    ReopenShard,
    ReshardingCommand,
    RestoreBlocks,
)
from dwd.meta.core.shard.restore import trackers
from dwd.meta.core.shard.restore.commands import PlaceVersions, PlacingCommand
from dwd.meta.core.shard.strong.commands import StrongCommand
from dwd.meta.core.shard.trash.commands import DropTrash
from dwd.meta.core.versions import OLDEST

TOO_EARLY = "meta.version_needed"
SINCE: Mapping[type[object], int] = {
    **dict.fromkeys(typing.get_args(AuthorityCommand), AUTHORITIES_VERSION),
    **dict.fromkeys(typing.get_args(OperatorCommand), operators.VERSION),
    SetBucketDocument: documents.VERSION,
    **dict.fromkeys(typing.get_args(RemoteCommand), remotes.VERSION),
    **dict.fromkeys(typing.get_args(VersionCommand), versions.VERSION),
    **dict.fromkeys(typing.get_args(ApiTokenCommand), api_tokens.VERSION),
    UpdateBlocks: UPDATE_BLOCKS_VERSION,
    SetQuota: quotas.VERSION,
    **dict.fromkeys(typing.get_args(AgingCommand), cursors.VERSION),
    **dict.fromkeys(typing.get_args(ClassCommand), classes.VERSION),
    **dict.fromkeys(typing.get_args(SharedCommand | StrongCommand | FederationCommand), shared.VERSION),
    **dict.fromkeys(typing.get_args(HistoryCommand), history.VERSION),
    **dict.fromkeys(typing.get_args(PlacingCommand), trackers.VERSION),
    SetRecord: records.VERSION,
    SetRecords: records.TOGETHER_VERSION,
    AddTallies: tallies.VERSION,
    RecordEvent: events.VERSION,
    ChangeSettings: settings.VERSION,
    **dict.fromkeys(typing.get_args(ReshardingCommand | MapCommand), resharding.VERSION),
    MoveMembers: bundles.VERSION,
    DeleteVersions: DELETE_VERSIONS_VERSION,
    SharePart: extents.VERSION,
    DeleteSeen: DELETE_SEEN_VERSION,
    RestoreVersion: classes.DEPOTS_VERSION,
    **dict.fromkeys(typing.get_args(trail.TrailCommand), trail.VERSION),
    **dict.fromkeys(typing.get_args(migrations.MigrationCommand), migrations.VERSION),
    **dict.fromkeys(typing.get_args(OutboxCommand), OUTBOX_VERSION),
    DropCopies: DROP_COPIES_VERSION,
    MergeBuckets: MERGE_BUCKETS_VERSION,
    ChangeIam: iam.VERSION,
    ReturnDevice: RETURN_DEVICE_VERSION,
    RestoreBlocks: RESTORE_BLOCKS_VERSION,
    ReopenShard: REPAIR_VERSION,
    RepairShardMap: REPAIR_VERSION,
    RevertKeys: REVERT_VERSION,
    DropTrash: gates.TRASH,
    ReserveKey: gates.RESERVATIONS,
}
"""Maps each command type that was added after the oldest group version to the version that introduced it.

An entry must never change once it has been released.
"""
_WITH_LATER_FIELDS = (
    ChangeIam,
    CopyInsideShard,
    CreateAccessKey,
    CreateBucket,
    FinishDeleteBucket,
    RetireLayouts,
    RevertKeys,
    SetBucketDocument,
)
"""The command types that `_find_version_of_fields` examines."""


def needed_version(command: object, *, once: bool = False) -> int:
    """Returns the lowest group version that supports the command and, if `once` is set, idempotency keys."""
    if _has_reservation(command):
        return gates.RESERVATIONS
    if isinstance(command, _WITH_LATER_FIELDS) and (version := _find_version_of_fields(command)):
        return version
    since = SINCE.get(type(command), OLDEST)
    return max(since, answers.VERSION) if once else since


def _has_reservation(command: object) -> bool:
    if type(command) is PlaceVersions:
        return any(each.reservation for each in command.placements)
    if type(command) is RevertKeys:
        return any(each.reservation for each in command.reversions)
    return getattr(command, "reservation", None) is not None


def _find_version_of_fields(command: object) -> int | None:
    """Returns the version that the command needs if it uses a field that is newer than its type."""
    if _is_combined(command):
        return gates.COMBINED_BUCKET_COMMANDS
    if isinstance(command, ChangeIam) and (command.user or any(edit.expected for edit in command.edits)):
        return DETAILS_VERSION
    if type(command) is CreateBucket and (command.without_grant or command.created):
        return gates.OWNER_GRANTS if command.without_grant else gates.TRASH
    if (type(command) is CopyInsideShard and command.trashed) or (
        type(command) is RevertKeys and (command.unversioned or any(each.trashed for each in command.reversions))
    ):
        return gates.TRASH
    if type(command) is RetireLayouts and command.keep:
        return gates.LAYOUT_GAPS
    key = command.key if isinstance(command, ChangeIam) else command
    return KEY_OPTIONS_VERSION if isinstance(key, CreateAccessKey) and (key.disabled or key.replace) else None


def _is_combined(command: object) -> bool:
    if isinstance(command, AuditedCommand) and command.audit:
        return True
    if isinstance(command, SetBucketDocument) and command.history:
        return True
    return isinstance(command, FinishDeleteBucket) and bool(command.records)


def require_version(command: object, active: int, *, once: bool = False) -> None:
    """Raises Conflict if the group version `active` does not support the command or, with `once`, idempotency keys."""
    needed = needed_version(command, once=once)
    if active < needed:
        raise version_needed_error("an idempotency key" if once else type(command).__name__, needed)


def version_needed_error(what: str, needed: int) -> Conflict:
    """Returns the error for a feature that needs a later group version, with a hint on how to upgrade.

    Versions of the first release series activate automatically. Later versions need `dwctl upgrade finalize`.
    """
    series = next((release.name for release in SERIES if release.version >= needed), "")
    hint = f"upgrade every node to {f'dwd {series}' if series else 'a newer dwd'}, then run `dwctl upgrade finalize`"
    if series == SERIES[0].name:
        hint = "upgrade every node, then retry; the version is activated automatically"
    return Conflict(TOO_EARLY, f"{what} requires group version {needed}, which is not active yet", hint=hint)
