"""Reports the state of Raft groups, either for one node's replicas or combined from all nodes.

A group's summary comes from its highest-term leader, or else from its most up-to-date replica. Each member's own report
is included, so it can be compared with the leader's view.
"""

from collections.abc import Collection, Iterable

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import call_nodes
from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId, LogIndex, NodeId, group_kind, hex_id
from dwd.base.units import counted
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeRow
from dwd.meta.core.membership import compute_target_members, find_pinned_members, list_pending_changes
from dwd.pb.admin.v1 import consensus_pb2 as pb
from dwd.pb.admin.v1 import consensus_pb2_grpc
from dwd.raft.core.types import Member, MemberRole, Role
from dwd.raft.status import GroupStatus, MemberStatus, SnapshotProgress

CONTACT_SECONDS_MAX = 1e9
"""The value that stands for "never" as the time since the last contact, because JSON cannot encode infinity."""
DOING_MAX = 4
"""The most pending membership changes that a status lists."""


async def fetch_raft_status(context: AdminContext, groups: Collection[GroupId], *, local: bool) -> pb.RaftStatusReply:
    """Returns the status of the named groups, or of all. Raises NotFound for an unknown group."""
    if local:
        return get_local_raft_status(context, groups)
    rows = context.meta.view.topology().nodes
    replies = await _fetch_node_statuses(context, groups, [row.node for row in rows])
    reply = pb.RaftStatusReply(answered_by=hex_id(context.node), recovery_epoch=context.recovery.epoch)
    reply.nodes.extend(_describe_node(row, replies.get(row.node)) for row in rows)
    selected = _select_groups(context, groups, replies.values())
    replicas: dict[int, list[pb.RaftReplica]] = {group: [] for group in selected}
    for answer in replies.values():
        for replica in answer.replicas:
            if replica.group in replicas:
                replicas[replica.group].append(replica)
    reply.groups.extend(_describe_group(group, replicas[group]) for group in selected)
    return reply


async def fetch_groups(
    context: AdminContext, groups: Collection[GroupId], nodes: Collection[NodeId]
) -> list[pb.RaftGroup]:
    """Returns the status of `groups`, as far as `nodes` report it."""
    replicas: dict[int, list[pb.RaftReplica]] = {group: [] for group in groups}
    for answer in (await _fetch_node_statuses(context, groups, nodes)).values():
        for replica in answer.replicas:
            replicas[replica.group].append(replica)
    return [_describe_group(group, replicas[group]) for group in groups]


async def count_missing_groups(
    context: AdminContext, groups: frozenset[GroupId], nodes: Iterable[NodeId]
) -> tuple[int, bool]:
    """Counts the `groups` for which none of `nodes` reports a replica.

    Also returns whether a node that did not respond might have a replica of a missing group. Idle groups that have
    paused their heartbeats (hibernating groups) stay paused.
    """
    targets = set(nodes)
    answers = await _fetch_node_statuses(context, groups, targets) if groups else {}
    missing = groups - {GroupId(replica.group) for answer in answers.values() for replica in answer.replicas}
    return len(missing), bool(missing) and len(answers) < len(targets)


def get_local_raft_status(context: AdminContext, groups: Collection[GroupId]) -> pb.RaftStatusReply:
    """Returns the status of this node's replicas."""
    local_groups = [group for group in context.host.groups() if not groups or group in groups]
    reply = pb.RaftStatusReply(answered_by=hex_id(context.node), nodes=[_describe_local_node(context)])
    topology = context.meta.view.topology_or_none()
    for group in local_groups:
        status = context.host.status(group)
        replica = replica_message(context.node, status, frozenset(context.host.missing(group)))
        if topology is not None and status.role is Role.LEADER:
            _add_pending_changes(replica, status, topology)
        reply.replicas.append(replica)
    return reply


def _add_pending_changes(replica: pb.RaftReplica, status: GroupStatus, topology: Topology) -> None:
    """Adds the group's membership mode and pending membership changes to `replica`.

    The mode is "pinned" if an operator has stored a fixed member list, and "auto" otherwise. If that list is corrupt,
    the error is reported in the reply instead of raised.
    """
    try:
        replica.membership = "pinned" if find_pinned_members(topology, status.group) is not None else "auto"
        pending = list_pending_changes(
            compute_target_members(topology, status.group, status.configuration), status.configuration
        )
    except DwError as error:
        replica.doing = str(error)
        return
    names = {row.node: row.name for row in topology.nodes}
    members = {m.member.node: m for m in status.members}
    info = []
    for node, change in pending[:DOING_MAX]:
        member = members.get(node)
        is_catching_up = member is not None and member.member.role is MemberRole.LEARNER and not member.caught_up
        behind = (
            f", {counted(max(0, status.last - member.match), 'entry', 'entries', commas=True)} behind"
            if member is not None and is_catching_up
            else ""
        )
        info.append(f"{names.get(node) or hex_id(node)} {change}{behind}")
    replica.doing = "; ".join(info) + (f"; and {len(pending) - DOING_MAX} more" if len(pending) > DOING_MAX else "")


def _select_groups(
    context: AdminContext, groups: Collection[GroupId], replies: Iterable[pb.RaftStatusReply]
) -> tuple[GroupId, ...]:
    known = {*context.meta.groups(), *(GroupId(r.group) for a in replies for r in a.replicas)}
    unknown = sorted(set(groups) - known)
    if unknown:
        raise NotFound("raft.no_group", f"group {unknown[0]} not found", hint="run `dwctl raft status` to list groups")
    return tuple(sorted(groups or known))


async def _fetch_node_statuses(
    context: AdminContext, groups: Collection[GroupId], nodes: Collection[NodeId]
) -> dict[NodeId, pb.RaftStatusReply]:
    """Fetches from each of `nodes` the status of its own replicas of `groups`."""
    request = pb.RaftStatusRequest(groups=groups, local=True)
    own = get_local_raft_status(context, groups) if context.node in nodes else pb.RaftStatusReply()
    return await call_nodes(context, lambda to: consensus_pb2_grpc.ConsensusStub(to).RaftStatus, request, own, nodes)


def _describe_local_node(context: AdminContext) -> pb.RaftNode:
    """Reports the health of this node's clock and log disk, which determines whether it may lead."""
    clock, disk = context.host.clock(), context.host.disk()
    return pb.RaftNode(
        id=hex_id(context.node),
        clock_off=clock.off,
        clock_offset_seconds=clock.offset_seconds or 0.0,
        disk_slow=disk.slow,
        sync_seconds=disk.sync_seconds or 0.0,
    )


def _describe_node(row: NodeRow, answer: pb.RaftStatusReply | None) -> pb.RaftNode:
    info = pb.RaftNode()
    if answer is not None and answer.nodes:  # a node of an earlier version does not report on itself
        info.CopyFrom(answer.nodes[0])
    silent = "down" if row.liveness is Liveness.DOWN else "unreachable"
    info.id, info.name, info.state = hex_id(row.node), row.name, silent if answer is None else "up"
    return info


# -- one group -----------------------------------------------------------------------------------------------------


def _describe_group(group: GroupId, replicas: list[pb.RaftReplica]) -> pb.RaftGroup:
    summary = pb.RaftGroup(group=group, kind=group_kind(group))
    if not replicas:
        return summary
    leading = [r for r in replicas if r.role == "leader"]
    source = max(leading or replicas, key=lambda r: (r.term, r.last_index, r.commit_index))
    summary.leader = source.node if leading else ""
    summary.term = max(r.term for r in replicas)
    summary.commit_index, summary.last_index = source.commit_index, source.last_index
    summary.hibernating = source.hibernating
    summary.membership, summary.doing = source.membership, source.doing
    summary.version = source.version or max(r.version for r in replicas)  # a witness that leads knows none
    own = {r.replica: r for r in replicas}
    for member in source.members:
        info = summary.members.add()
        info.CopyFrom(member)
        if member.replica in own:
            info.own.CopyFrom(own[member.replica])
            del info.own.members[:]
        _set_member_state(info, led=bool(leading))
        summary.joint = summary.joint or member.outgoing
    return summary


def _set_member_state(member: pb.RaftMember, *, led: bool) -> None:
    """Sets the member's state to the worse of the leader's view and the member's own report."""
    if member.HasField("own"):
        if member.own.quarantined:
            member.state = "quarantined"
        elif member.own.failed:
            member.state = "failed"
        elif not led:
            member.state = member.own.role
    elif member.state != "missing":
        member.state = "unreachable"


# -- one replica ---------------------------------------------------------------------------------------------------


def replica_message(node: NodeId, status: GroupStatus, missing: frozenset[NodeId]) -> pb.RaftReplica:
    """Describes a local replica.

    `missing` lists the member nodes that should have a replica of the group but do not. Only the leader knows them.
    """
    role = status.role.name.lower()
    replica = pb.RaftReplica(
        group=status.group,
        node=hex_id(node),
        replica=hex_id(status.replica),
        role=role,
        leader=hex_id(status.leader_node) if status.leader_node else "",
        term=status.term,
        commit_index=status.commit,
        applied_index=status.applied,
        first_index=status.first,
        last_index=status.last,
        log_bytes=status.log_bytes,
        tail_doubt=status.tail_doubt,
        failed=str(status.failed) if status.failed is not None else "",
        quarantined=status.quarantined or "",
        alarm=status.alarm or "",
        hibernating=status.hibernating,
        version=status.version,
    )
    if status.state_hash is not None:
        replica.state_hash, replica.state_hash_index = status.state_hash.digest.hex(), status.state_hash.index
    if status.snapshot is not None:
        replica.snapshot.CopyFrom(_describe_transfer(status.snapshot))
    _add_members(replica, status, missing)
    return replica


def _add_members(replica: pb.RaftReplica, status: GroupStatus, missing: frozenset[NodeId]) -> None:
    leads = status.role is Role.LEADER
    by_replica = {m.member.replica: m for m in status.members}
    for member in [entry.member for entry in status.members] or status.configuration.members:
        info = replica.members.add()
        info.CopyFrom(member_message(member))
        info.outgoing = member.replica in status.configuration.outgoing
        progress = by_replica.get(member.replica)
        if leads and progress is not None:
            _add_progress(info, progress, status.last, own=member.replica == status.replica)
            info.in_sync = progress.in_sync
        if leads and member.node in missing:
            info.state = "missing"


def member_message(member: Member) -> pb.RaftMember:
    """Describes a member's identity and role, without its progress."""
    return pb.RaftMember(
        node=hex_id(member.node),
        replica=hex_id(member.replica),
        role=role_name(member.role),
        priority=member.priority,
        state="unknown",
    )


def _add_progress(info: pb.RaftMember, progress: MemberStatus, last: LogIndex, *, own: bool) -> None:
    info.state = "leader" if own else progress.state or "unknown"
    info.match_index = progress.match
    info.lag_entries = max(0, last - progress.match)
    info.relayed = progress.relayed
    info.caught_up = own or progress.caught_up
    info.last_contact_seconds = min(progress.last_contact_seconds, CONTACT_SECONDS_MAX)
    if progress.sending is not None:
        info.snapshot.CopyFrom(_describe_transfer(progress.sending))


def _describe_transfer(progress: SnapshotProgress) -> pb.SnapshotTransfer:
    return pb.SnapshotTransfer(
        source=hex_id(progress.source),
        bytes_done=progress.bytes_done,
        bytes_total=progress.bytes_total,
        bytes_reused=progress.bytes_reused,
    )


def role_name(role: MemberRole) -> str:
    return role.name.lower()
