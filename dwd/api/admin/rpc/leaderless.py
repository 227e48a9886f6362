"""Explains why Raft groups have no leader, and names the command that ends the wait."""

from collections.abc import Iterator, Mapping

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.cluster_health import format_shard_list
from dwd.api.admin.rpc.raft_status import fetch_groups
from dwd.base.ids import GroupId, NodeId, parse_hex_id
from dwd.base.units import join_first_few
from dwd.meta.core.control.shard_map import Resharding
from dwd.pb.admin.v1 import admin_pb2, consensus_pb2

PLAN = "dwctl cluster recover plan"


async def explain_leaderless_groups(context: AdminContext, reply: admin_pb2.ClusterStatusReply) -> None:
    """Fills in what each group without a leader waits for, and adds one reason for each distinct cause.

    It calls the nodes that are up once more, and only if a group has no leader.
    """
    leaderless = {GroupId(group.group): group for group in reply.groups if not group.leader}
    if not leaderless:
        return
    nodes = {node.id: node for node in reply.nodes}
    up = [NodeId(parse_hex_id(node.id)) for node in reply.nodes if node.state == "up"]
    shard_map = context.meta.view.topology().shard_map
    groups_by_cause: dict[tuple[str, str], list[str]] = {}
    for group in await fetch_groups(context, leaderless.keys(), up):
        info = leaderless[GroupId(group.group)]
        change = shard_map.resharding_of(GroupId(group.group))
        if change is not None and change.has_child(GroupId(group.group)) and not group.members:
            cause = _explain_uncreated_shard(change)
        else:
            cause = explain_missing_leader(group, nodes)
        info.waits_for, info.next = cause
        groups_by_cause.setdefault(cause, []).append(str(group.group))
    for (waits_for, advice), numbers in groups_by_cause.items():
        subject = f"group {numbers[0]} waits" if len(numbers) == 1 else f"groups {join_first_few(numbers)} wait"
        reply.reasons.append(f"{subject} for {waits_for}; next: {advice}")


def explain_missing_leader(group: consensus_pb2.RaftGroup, nodes: Mapping[str, admin_pb2.NodeInfo]) -> tuple[str, str]:
    """Returns what the group waits for, and what the operator can do. `nodes` holds the cluster's nodes by ID."""
    voters = [member for member in group.members if member.role != "learner" or member.outgoing]
    if not voters:
        silent = sorted(node.name for node in nodes.values() if node.state != "up")
        waits_for = "a replica, because no responding node has a usable one"
        if silent:
            return waits_for, f"start {join_first_few(silent)}, after `dwd rejoin` if fenced; then, if it waits: {PLAN}"
        return waits_for, f"{PLAN}, which also finds replicas that were set aside"
    names = {member.node: nodes[member.node].name if member.node in nodes else member.node for member in voters}
    silent = sorted(names[m.node] for m in voters if m.node not in nodes or nodes[m.node].state != "up")
    faults = [f"{join_first_few(silent)} {'does' if len(silent) == 1 else 'do'} not respond"] if silent else []
    for member in sorted(voters, key=lambda member: names[member.node]):
        if names[member.node] not in silent:
            faults += (f"{names[member.node]} {fault}" for fault in _list_faults(member, nodes[member.node]))
    if group.leader or not faults:
        return "an election among the voters, which all respond", "if this lasts, check the network: dwctl node links"
    quorum = "the only voter" if len(voters) == 1 else f"{len(voters) // 2 + 1} of {len(voters)} voters"
    if silent:
        advice = f"start {join_first_few(silent)}; if permanently lost: {PLAN}"
    else:
        advice = f"see `dwctl raft status {group.group}`; if the replicas cannot be repaired: {PLAN}"
    return f"{quorum} ({'; '.join(faults)})", advice


def _explain_uncreated_shard(change: Resharding) -> tuple[str, str]:
    waits_for = f"a node to create it from {format_shard_list(change.parents)}"
    return (
        waits_for,
        f"start the nodes that are down; if they are permanently lost: {PLAN}; else see `dwctl worker list`",
    )


def _list_faults(member: consensus_pb2.RaftMember, node: admin_pb2.NodeInfo) -> Iterator[str]:
    """Yields what keeps a voter on a running node from voting or leading."""
    if not member.HasField("own"):
        yield "has lost its replica"
    elif member.own.failed:
        yield f"has a failed replica: {member.own.failed}"
    elif member.own.tail_doubt:
        yield "has a torn or outdated log that may lack acknowledged writes, so its vote counts only if all voters vote"
    elif member.own.quarantined:
        yield "has a quarantined replica, which cannot lead"
    if node.clock_off:
        yield "has a wrong clock, so it cannot lead"
    if node.full:
        yield "has a full disk"
