"""Dispatches each command of the control group, the Raft group for cluster-wide state, to its handler."""

from contextlib import suppress
from typing import assert_never

from dwd.base.errors import Busy, InvalidArgument
from dwd.meta.core.control import (
    api_tokens,
    authorities,
    buckets,
    cluster,
    commands,
    documents,
    jobs,
    keys,
    layouts,
    nodes,
    operators,
    quotas,
    remotes,
    reshardings,
    users,
)
from dwd.meta.core.control.commands import (
    ApiTokenCommand,
    AuthorityCommand,
    JobCommand,
    KeyCommand,
    MapCommand,
    OperatorCommand,
    RemoteCommand,
    SetBucketDocument,
    SetQuota,
)
from dwd.meta.core.control.events import implied_events, table
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.iam.apply import change_iam
from dwd.meta.core.control.protections import local as protections
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from dwd.meta.core.control.replication import apply as shared
from dwd.meta.core.control.replication import local_changes
from dwd.meta.core.control.replication.commands import FederationCommand
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.slo_counters import table as tallies
from dwd.meta.core.control.slo_counters.commands import AddTallies
from dwd.meta.core.control.state import Control
from dwd.meta.core.fencing import Fence
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.tx import At

_NodeCommand = (
    commands.AddNode
    | commands.UpdateNode
    | commands.RemoveNode
    | commands.SetNodeLiveness
    | commands.SetNodeStanding
    | commands.AddDevice
    | commands.SetDeviceState
    | commands.SetDeviceDraining
    | commands.ReturnDevice
)


def apply(control: Control, command: commands.ControlCommand, at: At, fence: Fence | None = None) -> Receipt:
    """Applies a command, or raises DwError before the first write. `fence` identifies the job that sent it."""
    if isinstance(command, RecordEvent):
        return table.record_event(control, command, at, fence)
    if isinstance(command, FederationCommand):
        return shared.apply(control, command, at)
    if isinstance(command, commands.ChangeIam):
        return change_iam(control, command, at)
    implied, protected = (
        local_changes.list_implied_commands(control, command),
        protections.find_affected(control.tx, command),
    )
    events, changes_before = implied_events.derive_events(control.tx, command, at), control.tx.changes()
    receipt = _dispatch(control, command, at)
    if has_changed := control.tx.changes() != changes_before:
        _ = table.write(control, events, at, fence)
    for applied in (*implied, command):
        local_changes.record_local_change(control, applied, at)
    for protection in protected:
        protections.finish_change(control, protection, at)
    if has_changed and isinstance(command, SetBucketDocument) and (history := command.history):
        with suppress(Busy, InvalidArgument):  # a change stands even if there is no room for its history
            _ = apply(
                control, SetBucketDocument(bucket=command.bucket, kind=history.kind, document=history.document), at
            )
    if isinstance(command, commands.AuditedCommand) and command.audit:
        records.store_audit_copy(control.tx, command.audit, at)
    return receipt


def _dispatch(  # noqa: C901, PLR0911, PLR0912 - a table
    control: Control, command: commands.ClusterCommand, at: At
) -> Receipt:
    if isinstance(command, JobCommand):
        return jobs.apply(control, command, at)
    if isinstance(command, MapCommand):
        return reshardings.apply(control, command, at)
    if isinstance(command, KeyCommand):
        return keys.apply(control, command, at)
    if isinstance(command, AuthorityCommand):
        return authorities.apply(control, command, at)
    if isinstance(command, OperatorCommand):
        return operators.apply(control, command, at)
    if isinstance(command, RemoteCommand):
        return remotes.apply(control, command, at)
    if isinstance(command, SetBucketDocument):
        return documents.set_document(control, command, at)
    if isinstance(command, ApiTokenCommand):
        return api_tokens.apply(control, command, at)
    if isinstance(command, commands.UserCommand | SetQuota):
        return _apply_to_users(control, command, at)
    if isinstance(command, _NodeCommand):
        return _apply_to_nodes(control, command, at)
    match command:
        case commands.InitialiseCluster():
            return cluster.initialise_cluster(control, command, at)
        case commands.StageLayout() | commands.DropStagedLayout() | commands.ApplyLayout() | commands.RetireLayouts():
            return layouts.apply(control, command, at)
        case commands.CreateBucket():
            return buckets.create_bucket(control, command, at)
        case commands.SetBucketAtRest():
            return buckets.set_bucket_at_rest(control, command, at)
        case commands.BeginDeleteBucket():
            return buckets.begin_delete_bucket(control, command, at)
        case commands.CancelDeleteBucket():
            return buckets.cancel_delete_bucket(control, command, at)
        case commands.FinishDeleteBucket():
            return buckets.finish_delete_bucket(control, command, at)
        case commands.SetBucketPolicy():
            return buckets.set_bucket_policy(control, command, at)
        case ChangeSettings():
            return settings.change_settings(control, command, at)
        case commands.SetSetting():
            return cluster.set_setting(control, command, at)
        case AddTallies():
            return tallies.add_slo_counts(control.tx, command, at)
        case SetRecord():
            return records.set_record(control, command, at)
        case SetRecords():
            return records.set_records(control, command, at)
        case commands.SetShardMap():
            return cluster.set_shard_map(control, command, at)
        case _:
            assert_never(command)


def _apply_to_nodes(control: Control, command: _NodeCommand, at: At) -> Receipt:  # noqa: PLR0911 - a table
    match command:
        case commands.AddNode():
            return nodes.add_node(control, command, at)
        case commands.UpdateNode():
            return nodes.update_node(control, command, at)
        case commands.RemoveNode():
            return nodes.remove_node(control, command, at)
        case commands.SetNodeLiveness():
            return nodes.set_node_liveness(control, command, at)
        case commands.SetNodeStanding():
            return nodes.set_node_standing(control, command, at)
        case commands.AddDevice():
            return nodes.add_device(control, command, at)
        case commands.SetDeviceState():
            return nodes.set_device_state(control, command, at)
        case commands.ReturnDevice():
            return nodes.reactivate_device(control, command, at)
        case commands.SetDeviceDraining():
            return nodes.set_device_draining(control, command, at)
        case _:
            assert_never(command)


def _apply_to_users(  # noqa: PLR0911 - a table
    control: Control, command: commands.UserCommand | SetQuota, at: At
) -> Receipt:
    match command:
        case commands.CreateUser():
            return users.create_user(control, command, at)
        case commands.SetUserState():
            return users.set_user_state(control, command, at)
        case commands.DeleteUser():
            return users.delete_user(control, command, at)
        case commands.CreateAccessKey():
            return users.create_access_key(control, command, at)
        case commands.SetAccessKeyState():
            return users.set_access_key_state(control, command, at)
        case commands.DeleteAccessKey():
            return users.delete_access_key(control, command, at)
        case commands.CreateJoinToken():
            return users.create_join_token(control, command, at)
        case commands.UseJoinToken():
            return users.use_join_token(control, command, at)
        case SetQuota():
            return quotas.set_quota(control, command, at)
        case _:
            assert_never(command)
