"""Converts the cluster's status to a `ClusterSnapshot`."""

import math
from collections.abc import Callable, Iterator

from dwd.api.admin.snapshot import Certificate, ClusterSnapshot, DeviceSnapshot, GroupSnapshot, NodeSnapshot
from dwd.base.store_names import format_store_name
from dwd.pb.admin.v1 import admin_pb2


def decode_snapshot(
    found: admin_pb2.ClusterStatusReply, silence: Callable[[str], float] = lambda _: math.inf
) -> ClusterSnapshot:
    """Converts a status reply to a snapshot.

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
                voters=tuple(names.get(m.node, m.node) for m in group.members if m.role != "learner"),
                quarantined=group.quarantined,
                alarm=group.alarm,
                waits_for=group.waits_for,
                next=group.next,
            )
            for group in found.groups
        ),
        certificates=tuple(_list_certificates(found)),
        now_ms=now_ms,
        degraded=degraded.blocks_degraded if degraded.HasField("blocks_degraded") else None,
        uncounted=bool(found.uncounted_shards) and not found.unknown_shards,
    )


def _convert_node(node: admin_pb2.NodeInfo, silent: float, now_ms: int) -> NodeSnapshot:
    return NodeSnapshot(
        id=node.id,
        name=node.name or node.id,
        state=node.state,
        address=node.grpc,
        zone=node.zone,
        version=node.version,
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
        audit_waiting=node.audit_waiting if node.HasField("audit_waiting") else None,
        audit_lost=node.audit_lost,
        later_changes=node.later_changes,
    )


def _list_certificates(found: admin_pb2.ClusterStatusReply) -> Iterator[Certificate]:
    for node in found.nodes:
        if (life := node.certificate).ends_unix_ms:
            yield Certificate(
                kind="node",
                name=node.name,
                begins_ms=life.begins_unix_ms,
                ends_ms=life.ends_unix_ms,
                failing=life.failing,
                is_overdue=bool(life.alarm),
            )
    for authority in found.authorities:
        if authority.state == "signing":
            yield Certificate(
                kind="authority",
                name=authority.name,
                begins_ms=authority.begins_unix_ms,
                ends_ms=authority.ends_unix_ms,
                is_overdue=bool(authority.alarm),
            )


def _compute_age_seconds(unix_ms: int, now_ms: int) -> float:
    return max(0.0, (now_ms - unix_ms) / 1000)
