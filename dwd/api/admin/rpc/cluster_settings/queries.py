"""Lists the values and versions of cluster settings, and explains where a value comes from."""

from collections.abc import Iterator
from typing import Any

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.cluster_settings.in_use import CURRENT, check_on_nodes
from dwd.api.admin.settings.names import (
    format_scope,
    format_stored_value,
    look_up_setting,
    require_scope,
    resolve_setting_scope,
)
from dwd.api.admin.settings.snapshot import read_snapshot
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.ids import stamp_ms
from dwd.base.policy import tier_name
from dwd.base.settings.declaration import TIER, AnySetting, Layer, Values
from dwd.base.settings.keys import CLUSTER, Scope, split_key
from dwd.base.settings.proposal import Texts
from dwd.pb.admin.v1 import settings_pb2 as pb


async def list_values(context: AdminContext, request: pb.ListClusterSettingsRequest) -> pb.ListClusterSettingsReply:
    """Lists the effective values of settings in the requested scope. Raises NotFound or InvalidArgument."""
    snapshot = await read_snapshot(context)
    stored = Texts(snapshot.texts())
    scope = resolve_setting_scope(context, node=request.node, bucket=request.bucket, region=request.region)
    if request.name:
        settings = [look_up_setting(context, request.name)]
        require_scope(settings[0], scope)
    else:
        settings = [setting for setting in CATALOGUE.values() if scope == CLUSTER or setting.per is scope.level]
    reply = pb.ListClusterSettingsReply(version=snapshot.version)
    for setting in settings:
        reply.settings.append(_describe_value(context, setting, scope, setting.resolve(stored, scope)))
        if scope == CLUSTER:
            reply.settings.extend(_list_overrides(context, setting, stored))
    return reply


async def explain(context: AdminContext, request: pb.ExplainSettingRequest) -> pb.SettingExplanation:
    """Explains where a value comes from and which nodes use it. Raises NotFound or InvalidArgument."""
    setting, snapshot = look_up_setting(context, request.name), await read_snapshot(context)
    stored = Texts(snapshot.texts())
    scope = resolve_setting_scope(context, node=request.node, bucket=request.bucket, region=request.region)
    require_scope(setting, scope)
    effective, *overridden = setting.layers(stored, scope)
    nodes = await check_on_nodes(context, [setting.key_for_scope(scope)], stored, snapshot.version)
    reply = pb.SettingExplanation(
        setting=_describe_value(context, setting, scope, effective),
        affects=setting.affects,
        allowed=setting.kind.allowed,
        per=setting.per or "",
        overridden=[_describe_value(context, setting, CLUSTER, layer) for layer in overridden],
        own_values=_list_overrides(context, setting, stored) if scope == CLUSTER else (),
        ineffective=setting.ineffective(Values(stored, scope)) if setting.ineffective else "",
        in_effect=all(node.state == CURRENT for node in nodes),
        nodes=nodes,
        tier=tier_name(TIER.effective_value(stored)),
    )
    if last_change := snapshot.find_last_change(setting, scope):
        reply.since_unix_ms, reply.since_version = stamp_ms(last_change.changed), last_change.version
        reply.since_by, reply.since_reason = last_change.by, last_change.reason
    elif effective.key:
        reply.since_unix_ms = stamp_ms(snapshot.rows[effective.key].changed)
    return reply


async def list_versions(context: AdminContext, request: pb.ListSettingVersionsRequest) -> pb.ListSettingVersionsReply:
    """Lists the history of setting changes. Raises NotFound for an unknown setting."""
    name_filter = request.name and look_up_setting(context, request.name).name
    snapshot = await read_snapshot(context)
    reply = pb.ListSettingVersionsReply(version=snapshot.version, oldest=snapshot.oldest_version)
    for rows in snapshot.versions():
        moves = [
            pb.SettingMove(
                name=name,
                scope=format_scope(context, scope),
                before=format_stored_value(row.key, row.before),
                after=format_stored_value(row.key, row.after),
            )
            for row in rows
            for name, scope in (split_key(row.key),)
            if name_filter in {"", name}
        ]
        if not moves:
            continue
        if 0 < request.limit <= len(reply.versions):
            reply.more = True
            break
        first = rows[0]
        reply.versions.add(
            version=first.version,
            changed_unix_ms=stamp_ms(first.changed),
            by=first.by,
            reason=first.reason,
            changes=moves,
        )
    return reply


def _list_overrides(context: AdminContext, setting: AnySetting, stored: Texts) -> Iterator[pb.SettingValue]:
    for key in stored.by_key if setting.per else ():
        name, scope = split_key(key)
        if name == setting.name and scope != CLUSTER:
            yield _describe_value(context, setting, scope, setting.resolve(stored, scope))


def _describe_value(context: AdminContext, setting: AnySetting, scope: Scope, layer: Layer[Any]) -> pb.SettingValue:
    return pb.SettingValue(
        name=setting.name, scope=format_scope(context, scope), value=setting.kind.show(layer.value), source=layer.level
    )
