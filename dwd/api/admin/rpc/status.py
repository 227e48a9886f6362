"""Builds one node's status, and combines all nodes' replies into the cluster's status."""

import resource
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from dwd.api.admin.context import AdminContext, CertificateStatus, DeviceReport
from dwd.api.admin.operators import list_operator_warnings
from dwd.api.admin.points import CLUSTER_STATUS, NODE_STATUS
from dwd.api.admin.regions import classify_outdated_region, summarize_regions
from dwd.api.admin.rpc.base import Context, Servicer, call_nodes
from dwd.api.admin.rpc.catching_up import list_catching_up
from dwd.api.admin.rpc.cluster_health import assess_health
from dwd.api.admin.rpc.device_state import describe_device_state, full_since_unix_ms
from dwd.api.admin.rpc.new_shards import list_awaited_shards
from dwd.api.admin.rpc.protection import add_capacity, add_protection, report_local_protection
from dwd.api.admin.rpc.shard_stats import add_local_stats, add_stats, count_buckets_if_fresh
from dwd.api.plugins.access import role_name
from dwd.base.ids import GroupId, NodeId, group_kind, hex_id
from dwd.base.units import format_time_left
from dwd.cluster.decommission.rpc.node_reports import decode_node_reports
from dwd.cluster.survival.core.single_losses import NODE, WorstLoss, judge_single_losses
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.cluster.survival.core.verdict import Need, Outcome
from dwd.cluster.survival.core.what_if import WhatIf
from dwd.cluster.survival.rpc.verdicts import encode_worst_loss
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeRow, OperatorRow, Standing
from dwd.meta.set_aside_notices import count_later_changes
from dwd.meta.workers.old_store import explain_old_store
from dwd.net.pki.peers import load_certificate
from dwd.net.pki.renewal import Alarm, Life, get_expiry_alarm, get_validity_period
from dwd.net.pki.trust import authority_name
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.raft.core.types import Role
from dwd.raft.status import GroupStatus

PAGE_BYTES = resource.getpagesize()
JUDGED_INLINE_DEVICES_MAX = 50
"""The size of cluster up to which judging all single losses is too quick to be worth a thread."""


class StatusServicer(Servicer):
    """Serves the status methods of the Admin service.

    These methods are called even on an idle cluster. They have their own servicer, so that the rest of the Admin
    service need not be loaded for them.
    """

    async def ClusterStatus(self, request: pb.ClusterStatusRequest, context: Context) -> pb.ClusterStatusReply:
        return await cluster_status(self._context)

    async def NodeStatus(self, request: pb.NodeStatusRequest, context: Context) -> pb.NodeStatusReply:
        return await collect_node_status(self._context)


async def collect_node_status(context: AdminContext) -> pb.NodeStatusReply:
    """Returns this node's status.

    Figures that a slow or full disk would delay are omitted, so the reply arrives within the caller's timeout.
    """
    row, now_ms = context.meta.view.topology().node(context.node), context.clock.unix_ms()
    reply = pb.NodeStatusReply()
    if row is not None:
        reply.node.CopyFrom(node_info(row))
    reply.node.id = hex_id(context.node)
    reply.node.state = "up"
    reply.node.twins_seen.extend(map(hex_id, context.finder.list_twins()))
    reply.node.version = context.version
    reply.node.memory_bytes = resident_bytes()
    children = context.child_processes()
    if children.largest_bytes:
        reply.node.largest_child_bytes = children.largest_bytes
        reply.node.child_memory_bytes = children.memory_bytes
        reply.node.child_cpu_seconds = children.cpu_seconds
    if children.last_failure:
        reply.node.child_failure = children.last_failure
        reply.node.child_failure_age_seconds = context.clock.monotonic() - children.failed_at
    reply.node.uptime_seconds = context.clock.monotonic() - context.started
    reply.node.loop_lag_seconds = context.loop_lag()
    reply.node.cpu_seconds = time.process_time()
    clock = context.host.clock()
    reply.node.clock_offset_seconds = clock.offset_seconds or 0.0
    reply.node.clock_off = clock.off
    reply.node.certificate.CopyFrom(certificate_info(context.certificate(), context.clock.unix_ms()))
    disk = context.host.disk()
    reply.node.sync_seconds = disk.sync_seconds or 0.0
    reply.node.disk_slow = disk.slow
    if (full := context.host.full()) is not None:
        reply.node.full, reply.node.full_since_unix_ms = full[0], now_ms - int(full[1] * 1000)
    reply.groups.extend(group_info(context.host.status(group)) for group in context.host.groups())
    devices = await context.blocks.devices()
    reply.devices.extend(_describe_device(context.node, device, now_ms) for device in devices)
    exposure = context.blocks.exposure()
    reply.redundancy.blocks_degraded = exposure.degraded
    reply.redundancy.blocks_at_risk = exposure.at_risk
    reply.redundancy.stored.CopyFrom(report_local_protection(context))
    reply.redundancy.stored.suspect_devices.extend(hex_id(device.device) for device in devices if device.suspect)
    reply.uncounted_shards.extend(exposure.uncounted)
    for add in await NODE_STATUS.load_active(context):
        add(context, reply)
    await add_local_stats(context, reply)
    return reply


def _describe_device(node: NodeId, device: DeviceReport, now_ms: int) -> pb.DeviceInfo:
    state, reason = describe_device_state(device)
    return pb.DeviceInfo(
        id=hex_id(device.device),
        node=hex_id(node),
        path=device.path,
        weight=device.weight,
        state=state,
        used_bytes=device.used,
        free_bytes=device.free,
        total_bytes=device.total,
        reserve_bytes=device.reserve,
        trash_bytes=device.trash,
        dead_bytes=device.dead,
        file_system_id=device.file_system_id,
        fragments=device.fragments,
        reason=reason,
        full_since_unix_ms=full_since_unix_ms(device, now_ms),
    )


async def cluster_status(context: AdminContext) -> pb.ClusterStatusReply:
    """Collects the status of all nodes concurrently. A node that does not respond in time is shown as unreachable."""
    topology = context.meta.view.topology()
    replies: dict[NodeId, pb.NodeStatusReply] = await call_nodes(
        context,
        lambda to: admin_pb2_grpc.AdminStub(to).NodeStatus,
        pb.NodeStatusRequest(),
        lambda: collect_node_status(context),
    )
    reply = pb.ClusterStatusReply(
        cluster_id=context.cluster, answered_by=hex_id(context.node), recovery_epoch=context.recovery.epoch
    )
    if topology.cluster is not None:
        reply.cluster_name, reply.region = topology.cluster.name, context.meta.view.region_name()
    if topology.layout is not None:
        reply.layout_epoch = topology.layout.epoch
    reply.regions = await summarize_regions(context)
    reply.region_behind = classify_outdated_region(context)
    reply.now_unix_ms = context.clock.unix_ms()
    reply.authorities.extend(authority_infos(topology, reply.now_unix_ms))
    snapshot = context.survival.assessor.build_snapshot(decode_node_reports(replies, context.meta.groups()))
    reply.redundancy.single_copy_buckets = snapshot.count_single_copy_buckets()
    awaited, buckets = await list_awaited_shards(context, replies), count_buckets_if_fresh(context)
    merge_node_statuses(reply, topology, context.meta.groups(), replies, buckets=buckets, awaited=awaited)
    add_uncounted_losses(reply, snapshot)
    add_capacity(context, reply)
    await _add_single_losses(context, reply, snapshot)
    reply.reasons.extend(certificate_alarms(reply.nodes, reply.authorities, reply.now_unix_ms))
    _add_operators(reply, context.meta.view.operators().operators)
    for add in await CLUSTER_STATUS.load_active(context):
        await add(context, reply)
    reply.reasons.extend(context.regions.warnings())
    if reply.health == "healthy" and has_urgent_expiry(reply.nodes, reply.authorities):
        reply.health = "degraded"
    if upgrading := explain_old_store(context.meta):
        reply.health = "unavailable"
        reply.reasons.insert(0, upgrading)
    return reply


def merge_node_statuses(
    reply: pb.ClusterStatusReply,
    topology: Topology,
    groups: Sequence[GroupId],
    replies: dict[NodeId, pb.NodeStatusReply],
    *,
    buckets: int | None,
    awaited: Sequence[GroupId] = (),
) -> None:
    """Merges the nodes' status replies into the cluster status: nodes, devices, groups, statistics and health.

    `awaited` are new shards that are not in the shard map yet. Their parents count in the statistics.
    """
    _add_nodes(reply, topology, replies)
    _add_maintenance_and_failover(reply, topology)
    _add_later_changes(reply, topology)
    _add_devices(reply, topology, replies)
    _add_groups(reply, dict.fromkeys((*groups, *awaited)), replies.values())
    _add_quarantines(reply, replies)
    reply.catching_up.extend(list_catching_up(reply.groups, replies))
    add_stats(reply, [group for group in groups if group_kind(group) == "shard"], replies.values(), buckets=buckets)
    assess_health(reply)
    add_protection(reply, replies.values())


def add_uncounted_losses(reply: pb.ClusterStatusReply, snapshot: SurvivalSnapshot) -> None:
    """Withdraws "healthy" and "fully redundant" while a lost or returned device leaves the redundancy unknown."""
    if reasons := snapshot.list_uncounted_losses(is_counting=bool(reply.uncounted_shards)):
        reply.reasons.extend(reasons)
        reply.health = "degraded" if reply.health == "healthy" else reply.health
        if reply.redundancy.fully_redundant:
            reply.redundancy.fully_redundant = False


async def _add_single_losses(context: AdminContext, reply: pb.ClusterStatusReply, snapshot: SurvivalSnapshot) -> None:
    """Adds the worst outcome of losing one disk, node, rack or zone. Metadata with one copy is not fully redundant."""

    def judge() -> tuple[WorstLoss, ...]:
        return judge_single_losses(WhatIf(snapshot))

    is_small = len(snapshot.devices) <= JUDGED_INLINE_DEVICES_MAX
    losses = judge() if is_small else await context.survival.assessor.survey.aside(judge)
    reply.if_lost.extend(map(encode_worst_loss, losses))
    findings = (finding for worst in losses if worst.level == NODE for finding in worst.verdict.findings)
    has_one_copy = any(finding.need is Need.METADATA and finding.outcome is Outcome.LOST for finding in findings)
    if has_one_copy and reply.redundancy.fully_redundant:
        reply.redundancy.fully_redundant = False


def _add_operators(reply: pb.ClusterStatusReply, rows: Iterable[OperatorRow]) -> None:
    """Adds the enabled operators and their certificate warnings. These do not affect the cluster's health."""
    enabled = [row for row in rows if row.standing is Standing.ENABLED]
    reply.operators.extend(
        pb.OperatorLife(name=row.name, role=role_name(row.role), ends_unix_ms=row.expires_unix_ms) for row in enabled
    )
    reply.reasons.extend(list_operator_warnings(enabled, reply.now_unix_ms))


def _add_nodes(reply: pb.ClusterStatusReply, topology: Topology, replies: dict[NodeId, pb.NodeStatusReply]) -> None:
    for row in topology.nodes:
        info = node_info(row)
        if row.node in replies:
            info.MergeFrom(replies[row.node].node)
        else:
            info.state = "down" if row.liveness is Liveness.DOWN else "unreachable"
        reply.nodes.append(info)


def _add_maintenance_and_failover(reply: pb.ClusterStatusReply, topology: Topology) -> None:
    infos = {row.node: info for row, info in zip(topology.nodes, reply.nodes, strict=True)}
    for node, absence in list_absences(topology, AbsenceKind.MAINTENANCE).items():
        if node in infos and absence.is_active(reply.now_unix_ms):
            infos[node].maintenance_until_unix_ms = absence.until_ms or 0
            infos[node].maintenance_reason = absence.notice.reason
    for node in list_absences(topology, AbsenceKind.FAILOVER).keys() & infos.keys():
        infos[node].failed_over = True


def _add_later_changes(reply: pb.ClusterStatusReply, topology: Topology) -> None:
    counts = count_later_changes(topology)
    for row, info in zip(topology.nodes, reply.nodes, strict=True):
        info.later_changes = counts.get(row.node, 0)


def _add_devices(reply: pb.ClusterStatusReply, topology: Topology, replies: dict[NodeId, pb.NodeStatusReply]) -> None:
    reported = {device.id: device for answer in replies.values() for device in answer.devices}
    for row in topology.devices:
        info = pb.DeviceInfo(id=hex_id(row.device), node=hex_id(row.node), weight=row.weight, reason=row.reason)
        if hex_id(row.device) in reported:
            info.MergeFrom(reported[hex_id(row.device)])
        elif row.state is DeviceState.ACTIVE:
            info.state = "unreachable"
        if row.state is not DeviceState.ACTIVE:
            info.state = row.state.name.lower()
        reply.devices.append(info)


def _add_groups(reply: pb.ClusterStatusReply, groups: Iterable[GroupId], answers: Iterable[pb.NodeStatusReply]) -> None:
    """Adds each Raft group, as reported by its highest-term leader, or else by its most up-to-date replica."""
    best: dict[int, tuple[tuple[bool, int, int], pb.GroupInfo]] = {}
    for answer in answers:
        for view in answer.groups:
            leads = any(member.state == "leader" for member in view.members)
            rank, group = (leads, view.term, view.applied_index), view.group
            if group not in best or best[group][0] < rank:
                best[group] = (rank, view)
    reply.groups.extend(
        best[group_id][1] if group_id in best else pb.GroupInfo(group=group_id, kind=group_kind(group_id))
        for group_id in groups
    )


def _add_quarantines(reply: pb.ClusterStatusReply, replies: dict[NodeId, pb.NodeStatusReply]) -> None:
    """Adds the quarantines and alarms that each replica's own node reports. The group's leader may not know of them.

    A replica is quarantined when its state is found to be damaged. It is then rebuilt from another replica.
    """
    reported: dict[int, dict[str, pb.GroupInfo]] = {}
    for node, answer in replies.items():
        for view in answer.groups:
            if view.quarantined or view.alarm:
                reported.setdefault(view.group, {})[hex_id(node)] = view
    for group in (info for info in reply.groups if info.group in reported):
        group.quarantined = ""
        for member in group.members:
            own = reported[group.group].get(member.node)
            if own is not None and own.quarantined:
                member.state = "quarantined"
                group.quarantined = own.quarantined
            if own is not None and own.alarm:
                group.alarm = own.alarm


def node_info(row: NodeRow) -> pb.NodeInfo:
    return pb.NodeInfo(
        id=hex_id(row.node),
        name=row.name,
        region=row.domain.region,
        zone=row.domain.zone,
        rack=row.domain.rack,
        grpc=row.addresses.grpc,
        s3=row.addresses.s3,
        admin=row.addresses.admin,
        standing=row.standing.name.lower(),
    )


def group_info(status: GroupStatus) -> pb.GroupInfo:
    info = pb.GroupInfo(
        group=status.group,
        kind=group_kind(status.group),
        leader=hex_id(status.leader_node) if status.leader_node else "",
        term=status.term,
        commit_index=status.commit,
        applied_index=status.applied,
        last_index=status.last,
        log_bytes=status.log_bytes,
        quarantined=status.quarantined or "",
        alarm=status.alarm or "",
        hibernating=status.hibernating,
        tail_doubt=status.tail_doubt,
        is_short_of_log_space=status.is_short_of_log_space,
    )
    if snapshot := status.snapshot:
        info.snapshot.group, info.snapshot.stage = status.group, snapshot.stage.value
        info.snapshot.bytes_done, info.snapshot.bytes_total = snapshot.bytes_done, snapshot.bytes_total
    for member in status.members:
        leads = member.member.replica == status.leader
        here = member.member.replica == status.replica
        state = "leader" if leads and status.role is Role.LEADER else member.state or "unknown"
        info.members.append(
            pb.MemberInfo(
                node=hex_id(member.member.node),
                replica=hex_id(member.member.replica),
                role=member.member.role.name.lower(),
                leader=leads,
                match_index=member.match,
                caught_up=member.caught_up,
                in_sync=member.in_sync,
                outgoing=member.member.replica in status.configuration.outgoing,
                applied_index=status.applied if here else 0,
                last_contact_seconds=min(member.last_contact_seconds, 1e9),
                state="failed" if here and status.failed is not None else state,
            )
        )
    return info


def resident_bytes() -> int:
    """Returns the resident memory of this process."""
    return int(Path("/proc/self/statm").read_text().split()[1]) * PAGE_BYTES


def certificate_info(status: CertificateStatus, now_ms: int) -> pb.Certificate:
    return pb.Certificate(
        begins_unix_ms=status.life.begins_unix_ms,
        ends_unix_ms=status.life.ends_unix_ms,
        issuer=status.issuer,
        trusted=sorted(status.authorities),
        failing=status.failing,
        alarm=_format_alarm(status.life, now_ms),
    )


def authority_infos(topology: Topology, now_ms: int) -> list[pb.Authority]:
    """Describes all trusted certificate authorities, starting with the one that signs new certificates."""
    infos = []
    states = {row.certificate: row.state.name.lower() for row in topology.authority_rows}
    for certificate in topology.authorities():
        life = get_validity_period(load_certificate(certificate))
        infos.append(
            pb.Authority(
                name=authority_name(certificate),
                state=states.get(certificate, "signing"),
                begins_unix_ms=life.begins_unix_ms,
                ends_unix_ms=life.ends_unix_ms,
                alarm=_format_alarm(life, now_ms),
            )
        )
    return infos


def certificate_alarms(nodes: Iterable[pb.NodeInfo], authorities: Iterable[pb.Authority], now_ms: int) -> list[str]:
    """Returns a warning for each node certificate or signing authority that is overdue for renewal."""
    lines = []
    for node in nodes:
        certificate = node.certificate
        if certificate.alarm:
            reason = f": {certificate.failing}" if certificate.failing else ""
            lines.append(
                f"node {node.name or node.id}: certificate {_describe_expiry(certificate.ends_unix_ms, now_ms)}{reason}"
            )
    lines += [
        f"CA {authority.name}, which signs all certificates, {_describe_expiry(authority.ends_unix_ms, now_ms)}"
        for authority in authorities
        if authority.alarm and authority.state == "signing"
    ]
    return lines


def has_urgent_expiry(nodes: Iterable[pb.NodeInfo], authorities: Iterable[pb.Authority]) -> bool:
    """Returns whether a node certificate or the signing authority has expired or expires within days."""
    alarms = {node.certificate.alarm for node in nodes} | {
        authority.alarm for authority in authorities if authority.state == "signing"
    }
    return bool(alarms & {"urgent", "expired"})


def _describe_expiry(ends_ms: int, now_ms: int) -> str:
    left = (ends_ms - now_ms) / 1000
    return "has expired" if left <= 0 else f"expires in {format_time_left(left)}"


def _format_alarm(life: Life, now_ms: int) -> str:
    alarm = get_expiry_alarm(life, now_ms)
    return "" if alarm is Alarm.NONE else alarm.name.lower()
