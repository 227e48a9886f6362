"""Rules about the Raft groups."""

from __future__ import annotations

from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, LEADERLESS, MINUTE, flag, gain, level
from dwd.runtime.observability.query import NODE, Combine

RULES = (
    Rule(
        name="ControlQuorumLost",
        condition=Threshold(
            flag("dwd.raft.control.leaderless", combine=Combine.MIN), says="No node knows a leader of control"
        ),
        severity=Severity.CRITICAL,
        for_seconds=15,
        clear_seconds=0,
        summary="Control has lost its quorum or cannot be written",
        meaning="Most voters of control are down, cut off or unable to write. Nodes send this alert themselves.",
        impact="Requests are refused, nothing can be changed, and no other alert is raised or resolved.",
        diagnosis="See which nodes answer, and whether their disks are full.",
        command="dwctl status",
        mitigation="Start the nodes, fix the network or free space. Recover the quorum only if they are lost for good.",
        runbook="docs/how-to/recover-a-lost-quorum.md",
    ),
    Rule(
        name="GroupsWithoutLeader",
        condition=Threshold(LEADERLESS, says="Groups of which it knows no leader: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=30,
        summary="Groups on {node} have no leader",
        meaning="Some groups with a replica on this node have lost their quorum, or the node is cut off from them. "
        "The leader of control also reports the shards that have no living replica.",
        impact="Every request for a key of those shards is refused.",
        diagnosis="Find the groups, and which of their voters do not answer.",
        command="dwctl raft status",
        mitigation="Start the missing nodes, or mend the network. Recover the quorum only if they are lost for good.",
        runbook="docs/how-to/recover-a-lost-quorum.md",
        inhibits=(Inhibition(rule="WorkerFailing"),),
    ),
    Rule(
        name="QuorumAtRisk",
        condition=Threshold(
            level("dwd.raft.at_risk", combine=Combine.SUM), says="Groups that stop if one more voter is lost: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30,
        summary="Some groups have no vote to spare",
        meaning="Voters are down, and some groups are left with a bare majority.",
        impact="The loss or the restart of one more node stops those groups.",
        diagnosis="See which losses would stop a group.",
        command="dwctl topology tree",
        mitigation="Restart no other node. Bring the missing voters back, or replace their nodes.",
        runbook="docs/how-to/replace-a-dead-node.md",
    ),
    Rule(
        name="LeaderFlapping",
        condition=Rate(
            gain("dwd.raft.leader_changes", "group", seconds=10 * MINUTE, combine=Combine.MAX),
            20,
            "Its leader or term changed {value} times",
        ),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The leader of group {group} keeps changing",
        meaning="The group holds one election after another. A lossy link or an overloaded node is the usual cause.",
        impact="Requests to the group wait during each election, and some fail.",
        diagnosis="The group's events say who won each election, and why it was held.",
        command="dwctl events --shard {group} --since 30m",
        mitigation="Mend the link or relieve the node. `dwctl failover node` keeps a node from leading meanwhile.",
        runbook="docs/how-to/find-what-is-slow.md",
    ),
    Rule(
        name="FollowerLagging",
        condition=Threshold(
            level("dwd.raft.follower.lag", NODE), Is.ABOVE, 10_000, "The slowest follower lacks {value} entries"
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="A follower of a group that {node} leads is far behind",
        meaning="A replica does not keep up with its leader.",
        impact="It cannot take over, and commits would wait for it if another voter were lost.",
        diagnosis="Find the group and the member that is behind. Then measure that node's disk and links.",
        command="dwctl raft status",
        mitigation="Mend that disk or link, or move the shard to another node.",
        runbook="docs/how-to/move-a-shard.md",
    ),
    Rule(
        name="LogDiskSlow",
        condition=Threshold(flag("dwd.raft.disk_slow", NODE), says="Its log takes far longer to sync than it should"),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The log disk of {node} is slow",
        meaning="The disk of `data_dir` syncs slowly, and the disk of another node is at least twice as fast.",
        impact="The node gives away what it leads. Commits slow down when they need its vote.",
        diagnosis="Measure the disk, and see what else writes to it.",
        command="dwctl debug perf --node {node} --only disk",
        mitigation="Give `data_dir` a solid-state disk of its own, or replace the disk.",
        runbook="docs/how-to/find-what-is-slow.md",
    ),
    Rule(
        name="ReplicaBroken",
        condition=Threshold(level("dwd.raft.broken", NODE), says="Replicas that failed or are quarantined: {value}"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="A replica on {node} is broken",
        meaning="A replica stopped serving or is not trusted, and ten minutes have not been enough to fill it anew.",
        impact="Its group has one good copy less.",
        diagnosis="See why it stopped, and whether a snapshot is on its way.",
        command="dwctl raft status",
        mitigation="Let a running transfer end. If the disk is at fault, replace it.",
        runbook="docs/how-to/replace-a-disk.md",
    ),
    Rule(
        name="MetadataRot",
        condition=Rate(gain("dwd.meta.rot", NODE, "group", seconds=HOUR), 1, "Scans that found changed rows: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Metadata of group {group} has rotted on {node}",
        meaning="A scan read other rows than were written. The node's disk or memory changes data.",
        impact="The replica is filled anew from the others. A group with one voter has nowhere to get it from.",
        diagnosis="See how the group stands. Then check the machine's memory and disk.",
        command="dwctl raft status {group}",
        mitigation="Replace the faulty part. If the group has no other replica, restore a backup.",
        runbook="docs/how-to/replace-a-disk.md",
    ),
)
