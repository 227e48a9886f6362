"""Takes the snapshot of the cluster that `dwctl why` explains, from the current node status and repair status."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc import healing, status
from dwd.api.admin.rpc.cluster_settings.in_use import check_all_on_nodes
from dwd.api.admin.why.snapshot import ClusterSnapshot, DeferredRepair, DeviceSnapshot, GroupSnapshot, NodeSnapshot
from dwd.base.ids import NodeId, parse_hex_id
from dwd.base.store_names import format_store_name
from dwd.cluster.survival.core.dead import AUTOPILOT, dead_nodes
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.queries import Topology
from dwd.pb.admin.v1 import admin_pb2, heal_pb2, settings_pb2


async def take_snapshot(context: AdminContext) -> ClusterSnapshot:
    """Collects the status, repair progress and settings of every node."""
    cluster, heal, settings = await asyncio.gather(
        status.cluster_status(context), healing.fetch_heal_status(context), check_all_on_nodes(context)
    )
    snapshot = snapshot_of(cluster, heal, lambda node: context.host.last_contact(NodeId(parse_hex_id(node))))
    return add_pending_changes(
        snapshot, settings, context.meta.view.topology(), context.jobs.live(), cluster.now_unix_ms
    )


def add_pending_changes(
    snapshot: ClusterSnapshot,
    settings: Iterable[settings_pb2.SettingOnNode],
    topology: Topology,
    live: Sequence[JobRow],
    now_ms: int,
) -> ClusterSnapshot:
    """Returns a copy of the snapshot with pending changes added to each node.

    One kind of pending change is a setting that the node has not applied. The other is the automatic removal of a dead
    node by autopilot. For that, the snapshot says what the removal is waiting for.
    """
    behind = {entry.node: entry for entry in settings if entry.behind}
    dead = dead_nodes(topology, live, now_ms) if AUTOPILOT.effective_value(topology) else []
    waits = {
        entry.row.name: entry.waits_for or "removal is due and starts once the safety check passes" for entry in dead
    }
    nodes = []
    for node in snapshot.nodes:
        reported = behind.get(node.name, settings_pb2.SettingOnNode())
        unapplied = tuple(dict.fromkeys(reported.behind))
        nodes.append(replace(node, unapplied=unapplied, unapplied_why=reported.why, autopilot=waits.get(node.name, "")))
    return replace(snapshot, nodes=tuple(nodes))


def snapshot_of(
    found: admin_pb2.ClusterStatusReply, heal: heal_pb2.HealStatusReply, silence: Callable[[str], float]
) -> ClusterSnapshot:
    """Converts status replies to a snapshot.

    `silence` returns the seconds since the last contact with a node, or infinity if there was none.
    """
    names = {node.id: node.name or node.id for node in found.nodes}
    now_ms, degraded = found.now_unix_ms, found.redundancy
    return ClusterSnapshot(
        name=format_store_name(found.cluster_name or found.cluster_id, found.region),
        health=found.health,
        nodes=tuple(_convert_node(node, silence(node.id), now_ms) for node in found.nodes),
        devices=tuple(
            DeviceSnapshot(
                id=device.id,
                node=device.node,
                node_name=names.get(device.node, device.node),
                state=device.state,
                reason=device.reason,
                full_seconds=_compute_age_seconds(device.full_since_unix_ms, now_ms)
                if device.full_since_unix_ms
                else None,
            )
            for device in found.devices
        ),
        groups=tuple(
            GroupSnapshot(
                group=group.group,
                leader=names.get(group.leader, group.leader),
                members=tuple((names.get(member.node, member.node), member.state) for member in group.members),
                quarantined=group.quarantined,
                alarm=group.alarm,
                waits_for=group.waits_for,
                next=group.next,
            )
            for group in found.groups
        ),
        parked=tuple(
            DeferredRepair(
                block=parked.block,
                place=f"{parked.bucket}/{parked.key}",
                reason=parked.reason,
                tries=parked.tries,
                again_seconds=parked.again_seconds,
            )
            for parked in heal.parked
        ),
        degraded=degraded.blocks_degraded if degraded.HasField("blocks_degraded") else None,
        uncounted=bool(found.uncounted_shards) and not found.unknown_shards,
    )


def _convert_node(node: admin_pb2.NodeInfo, silent: float, now_ms: int) -> NodeSnapshot:
    return NodeSnapshot(
        id=node.id,
        name=node.name or node.id,
        state=node.state,
        address=node.grpc,
        standing=node.standing or "active",
        silent_seconds=None if math.isinf(silent) else silent,
        clock_offset_seconds=node.clock_offset_seconds,
        clock_off=node.clock_off,
        full=node.full,
        full_seconds=_compute_age_seconds(node.full_since_unix_ms, now_ms),
        disk_slow=node.disk_slow,
        maintenance_until_unix_ms=node.maintenance_until_unix_ms,
        maintenance_reason=node.maintenance_reason,
        failed_over=node.failed_over,
        is_arbiter=node.arbiter,
    )


def _compute_age_seconds(unix_ms: int, now_ms: int) -> float:
    return max(0.0, (now_ms - unix_ms) / 1000)
