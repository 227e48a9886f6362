"""Verifies that settings took effect by asking every node which values it uses.

Settings are stored in the control group, which is the Raft group for cluster-wide state. Most components read a setting
from the node's replica of that group each time they use it. For such settings, the node reports the value in that
replica. If a component caches a setting, the node reports the cached value instead.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.api.plugins.registry import CATALOGUE
from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, NodeId
from dwd.base.settings.declaration import AnySetting, Stored
from dwd.base.settings.keys import split_key
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS
from dwd.blocks.healing.core.heal_settings import PACE
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.core.control.settings.commands import GetSettingsHistory
from dwd.net.rpc.calls import call
from dwd.pb.admin.v1 import settings_pb2 as pb
from dwd.pb.admin.v1 import settings_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

CURRENT = "current"
CATCH_UP_SECONDS = PEER_SECONDS / 2
_CACHED_VALUES: Mapping[AnySetting, Callable[[AdminContext], object]] = {
    PACE: lambda context: context.healing.pacing.fixed,
    PERIOD_DAYS: lambda context: context.scrub.period_days,
}


async def report_local_values(context: AdminContext, request: pb.SettingsInUseRequest) -> pb.SettingsInUse:
    """Reports the values that this node uses. Raises Unavailable without a replica of the control group."""
    meta, query = context.meta, GetSettingsHistory(version_only=True)
    if request.catch_up:
        with suppress(DwError):  # the answer then shows that this node lags
            await meta.read(query, deadline=context.deadline(CATCH_UP_SECONDS))
    history = await meta.read_nearby(CONTROL_GROUP, query, deadline=context.deadline(CATCH_UP_SECONDS))
    values = _resolve_values(request.keys, meta.view.topology(), context.node)
    for key in values:
        setting = CATALOGUE[split_key(key)[0]]
        if setting in _CACHED_VALUES:
            values[key] = setting.kind.show(_CACHED_VALUES[setting](context))
    rows = [row for row in context.settings() if row.name in values]
    return pb.SettingsInUse(
        version=history.version,
        values=values | {row.name: row.cluster_text for row in rows},
        pending_restart=[row.name for row in rows if row.is_pending],
        drift=[row.name for row in rows if row.is_drift],
    )


async def check_on_nodes(
    context: AdminContext, keys: Sequence[str], stored: Stored, version: int, *, catch_up: bool = False
) -> list[pb.SettingOnNode]:
    """Compares the values that each node uses with `stored`. A setting for one node is checked only on that node."""

    async def check_node(row: NodeRow, node_keys: Sequence[str]) -> pb.SettingOnNode:
        expected = _resolve_values(node_keys, stored, row.node)
        status = pb.SettingOnNode(node=row.name, should_use=", ".join(expected.values()))
        try:
            reported = await _fetch_values_in_use(
                context, row.node, pb.SettingsInUseRequest(keys=node_keys, catch_up=catch_up)
            )
        except DwError as error:
            status.state, status.why = "unreachable", f"the node did not respond ({error.code})"
        else:
            status.uses = ", ".join(reported.values[key] for key in expected if key in reported.values)
            status.behind.extend(
                split_key(key)[0] for key, value in expected.items() if reported.values.get(key) != value
            )
            status.state, status.why = _classify_node(expected, reported, version)
        return status

    owners = {key: split_key(key)[1].node for key in keys}
    rows = sorted(context.meta.view.topology().nodes, key=lambda row: row.name)
    keys_by_node = ((row, [key for key, owner in owners.items() if owner in {None, row.node}]) for row in rows)
    return await map_concurrent(
        ((row, node_keys) for row, node_keys in keys_by_node if node_keys), lambda pair: check_node(*pair)
    )


async def check_all_on_nodes(context: AdminContext) -> list[pb.SettingOnNode]:
    """Checks that every node uses the values that operators have set, except for settings of single buckets.

    The expected values come from the local replica, so no quorum is needed.
    """
    stored, query = context.meta.view.topology(), GetSettingsHistory(version_only=True)
    history = await context.meta.read_nearby(CONTROL_GROUP, query, deadline=context.deadline(CATCH_UP_SECONDS))
    named = {row.name: split_key(row.name) for row in stored.settings}
    keys = [key for key, (name, scope) in named.items() if name in CATALOGUE and not scope.bucket]
    return await check_on_nodes(context, keys, stored, history.version)


async def _fetch_values_in_use(
    context: AdminContext, node: NodeId, request: pb.SettingsInUseRequest
) -> pb.SettingsInUse:
    if node == context.node:
        return await report_local_values(context, request)
    stub = settings_pb2_grpc.ClusterSettingsStub(context.channels.to(node))
    return await call(stub.TellSettingsInUse, request, seconds=PEER_SECONDS, mutation=False)


def _resolve_values(keys: Iterable[str], stored: Stored, node: NodeId) -> dict[str, str]:
    """Returns the effective values on a node, formatted for display."""
    values = {}
    for key in keys:
        name, scope = split_key(key)
        if setting := CATALOGUE.get(name):
            values[key] = setting.kind.show(setting.resolve(stored, replace(scope, node=node)).value)
    return values


def _classify_node(wanted: Mapping[str, str], reported: pb.SettingsInUse, version: int) -> tuple[str, str]:
    if unknown := [key for key in wanted if key not in reported.values]:
        return "unaware", f"the node's release does not support {split_key(unknown[0])[0]}"
    if all(reported.values[key] == value for key, value in wanted.items()):
        return CURRENT, ""
    causes = (
        (reported.version < version, "lagging", f"the node has settings version {reported.version}, not {version}"),
        (reported.version > version, "different", f"the settings have since changed to version {reported.version}"),
        (reported.pending_restart, "pending restart", "run `dwctl node restart --pending`"),
        (reported.drift, "drifting", f"its dwd.toml or environment overrides {', '.join(reported.drift)}"),
    )
    unexplained = "different", "the node has the latest settings but uses a different value"
    return next(((state, why) for applies, state, why in causes if applies), unexplained)
