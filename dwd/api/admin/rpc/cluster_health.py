"""Summarizes the cluster's health in one word, with one sentence for each problem."""

from collections import Counter
from collections.abc import Iterable, Iterator

from dwd.api.admin.why.explanation import RECOVER
from dwd.base.ids import AUDIT_GROUP, group_kind
from dwd.base.units import counted, format_time
from dwd.cluster.decommission.rpc.node_reports import is_far_behind
from dwd.meta.set_aside_notices import LIST_COMMAND
from dwd.pb.admin.v1 import admin_pb2 as pb


def assess_health(reply: pb.ClusterStatusReply) -> None:
    """Fills in the reply's overall health and the reasons for it.

    It also sets `fully_redundant`, if the number of degraded blocks is known.
    """
    leaderless_groups = [group.group for group in reply.groups if not group.leader]
    leaderless = [
        f"group {group} ({group_kind(group)}) has no leader" for group in leaderless_groups if group != AUDIT_GROUP
    ]
    if not reply.layout_epoch:
        leaderless.append("no layout: no device has been added")
    reasons = [
        *_list_node_problems(reply),
        *leaderless,
        *_list_group_problems(reply),
        *_list_lagging_nodes(reply),
        *_list_device_problems(reply),
        *_list_block_problems(reply),
    ]
    reasons += _list_audit_log_problems(reply, led=AUDIT_GROUP not in leaderless_groups)
    if leaderless_groups:
        reasons.append(RECOVER)
    reply.reasons.extend(reasons)
    if reply.redundancy.HasField("blocks_degraded"):
        has_single_copies = reply.redundancy.single_copy_buckets or len(reply.nodes) == 1
        reply.redundancy.fully_redundant = not (reply.redundancy.blocks_degraded or leaderless or has_single_copies)
    reply.health = "unavailable" if leaderless else "degraded" if reasons else "healthy"
    reply.reasons.extend(
        f"node {n.name or n.id} is {n.standing}" for n in reply.nodes if n.standing not in {"", "active"}
    )
    reply.reasons.extend(f"node {n.name} is failed over" for n in reply.nodes if n.failed_over)
    reply.reasons.extend(
        f"node {n.name} is in maintenance until {format_time(n.maintenance_until_unix_ms)}"
        for n in reply.nodes
        if n.maintenance_until_unix_ms
    )
    reply.reasons.extend(
        f"node {n.name}: pending restart for {', '.join(n.pending_restart)}; next: dwctl node restart --pending"
        for n in reply.nodes
        if n.pending_restart
    )
    twins = {twin for n in reply.nodes for twin in n.twins_seen}
    reply.reasons.extend(
        f"a copy of node {n.name or n.id} tried to run, and was kept out; the one at {n.grpc} serves: stop the other"
        for n in reply.nodes
        if n.id in twins
    )
    # A slow disk costs neither service nor redundancy, so it is reported without changing the health.
    reply.reasons.extend(
        f"node {n.name or n.id}: log disk is slow (p99 {n.sync_seconds * 1000:.0f} ms); it transfers leadership away"
        for n in reply.nodes
        if n.disk_slow
    )
    reply.reasons.extend(
        f"node {n.name or n.id} has lost {counted(n.audit_lost, 'audit event')} since it started"
        for n in reply.nodes
        if n.audit_lost
    )
    if reply.uncounted_shards and not reply.unknown_shards:
        reply.reasons.append(f"counting the blocks of {format_shard_list(reply.uncounted_shards)}")


def format_shard_list(groups: Iterable[int]) -> str:
    """Returns text such as "shard 1" or "shards 1, 2"."""
    numbers = [str(group) for group in groups]
    return f"shard{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}"


def _list_node_problems(reply: pb.ClusterStatusReply) -> Iterator[str]:
    for node in reply.nodes:
        name = node.name or node.id
        if node.state != "up":
            yield f"node {name} is {node.state}"
        if node.clock_off:
            yield (
                f"node {name}: clock is {format_clock_offset(node.clock_offset_seconds)} the other nodes; "
                "it cannot lead any group"
            )
        if node.full:
            yield f"node {name}: data disk is full ({node.full}); shards that need its vote reject new objects"
        if node.later_changes:
            changes = counted(node.later_changes, "later change")
            yield f"node {name} has set aside {changes} that the cluster lacks; next, on {name}: {LIST_COMMAND}"


def _list_group_problems(reply: pb.ClusterStatusReply) -> Iterator[str]:
    names = {node.id: node.name or node.id for node in reply.nodes}
    up = {node.id for node in reply.nodes if node.state == "up"}
    for group in reply.groups:
        if group.leader and names and group.leader not in up:
            leader = names.get(group.leader, group.leader)
            yield f"group {group.group} ({group_kind(group.group)}): leader {leader} is not responding"
        for member in group.members:
            if member.state in {"missing", "failed"}:
                yield f"group {group.group}: the replica on node {member.node} is {member.state}"
            if member.state == "quarantined":
                why = f"is quarantined and being re-seeded: {group.quarantined}"
                yield f"group {group.group}: the replica on node {member.node} {why}"
        if group.alarm:
            yield f"group {group.group}: {group.alarm}"


def _list_lagging_nodes(reply: pb.ClusterStatusReply) -> Iterator[str]:
    """Yields the running nodes on which a voter, or the mirror of an only voter, is too far behind to stand in.

    Other learners do not count, because their groups have all their voters while a replica moves.
    """
    behind = Counter[str]()
    for group in (group for group in reply.groups if any(member.state == "leader" for member in group.members)):
        voters = [member for member in group.members if member.role != "learner"]
        needed = group.members if len(voters) == 1 else voters
        followers = (member for member in needed if member.state not in {"missing", "failed", "quarantined"})
        behind.update(member.node for member in followers if is_far_behind(member, group.commit_index))
    for node in reply.nodes:
        if node.state == "up" and behind[node.id]:
            yield f"node {node.name or node.id} is still catching up with {counted(behind[node.id], 'group')}"


def _list_audit_log_problems(reply: pb.ClusterStatusReply, *, led: bool) -> Iterator[str]:
    """Yields problems with the audit log. `led` is whether the log's Raft group has a leader.

    These problems make the cluster degraded but not unavailable, because it can run without the audit log.
    """
    if not led:
        yield f"group {AUDIT_GROUP} (audit) has no leader: requests that must be audited first are rejected"
    for node in reply.nodes:
        if node.HasField("audit_waiting"):
            spooled = counted(node.audit_waiting, "audit event")
            yield f"node {node.name or node.id} cannot reach the audit log; its spool contains {spooled}"


def _list_device_problems(reply: pb.ClusterStatusReply) -> Iterator[str]:
    for device in reply.devices:
        if device.state not in {"active", "retired", "lost"}:
            yield f"device {device.id} is {device.state}{': ' + device.reason if device.reason else ''}"


def _list_block_problems(reply: pb.ClusterStatusReply) -> Iterator[str]:
    if reply.unknown_shards:
        yield f"usage of {format_shard_list(reply.unknown_shards)} is unknown: no leader responded in time"
    if reply.redundancy.blocks_degraded:
        yield f"{counted(reply.redundancy.blocks_degraded, 'block is', 'blocks are')} not fully redundant"
    elif least := reply.redundancy.blocks_degraded_min:
        yield f"at least {counted(least, 'block is', 'blocks are')} not fully redundant"


def format_clock_offset(seconds: float) -> str:
    """Formats a clock offset, such as "1.5 s ahead of" or "0.7 s behind"."""
    return f"{abs(seconds):.1f} s {'ahead of' if seconds > 0 else 'behind'}"
