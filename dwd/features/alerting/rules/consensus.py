"""Rules about the Raft groups."""

from dwd.features.alerting.core.conditions.composite import Incomplete
from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, LEADERLESS, MINUTE, build_gauge_signal, flag, increase
from dwd.runtime.observability.query import NODE, Combine

RULES = (
    Rule(
        name="ControlQuorumLost",
        condition=Threshold(
            flag("dwd.raft.control.leaderless", combine=Combine.MIN), says="No node can see a control group leader"
        ),
        severity=Severity.CRITICAL,
        for_seconds=15,
        clear_seconds=0,
        summary="The control group has lost quorum or cannot commit writes",
        meaning=(
            "Most voters of the control group are down, partitioned or unable to write. Each node sends this "
            "alert directly."
        ),
        impact="Requests are rejected, no changes can be made, and no other alert can fire or resolve.",
        diagnosis="Check which nodes respond and whether their disks are full.",
        command="dwctl status",
        mitigation=(
            "Start the nodes, fix the network or free disk space. Use quorum recovery only if the nodes are "
            "permanently lost."
        ),
        runbook="docs/troubleshooting.md#recover-a-lost-quorum",
    ),
    Rule(
        name="GroupsWithoutLeader",
        condition=Threshold(LEADERLESS, says="Groups without a known leader: {value}"),
        severity=Severity.CRITICAL,
        for_seconds=30,
        clear_seconds=30,
        summary="Raft groups on {node} have no leader",
        meaning=(
            "Some Raft groups with a replica on this node have lost quorum, or the node is partitioned from them. "
            "The control group leader also reports shards that have no live replica."
        ),
        impact="All requests for keys in the affected shards are rejected.",
        diagnosis="Find the affected groups and their unreachable voters.",
        command="dwctl raft status",
        mitigation=(
            "Start the missing nodes or fix the network. Use quorum recovery only if the nodes are permanently lost."
        ),
        runbook="docs/troubleshooting.md#recover-a-lost-quorum",
        inhibits=(Inhibition(rule="WorkerFailing"),),
    ),
    Rule(
        name="QuorumAtRisk",
        condition=Threshold(
            build_gauge_signal("dwd.raft.at_risk", combine=Combine.SUM),
            says="Groups that lose quorum if one more voter fails: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30,
        summary="Some Raft groups are one failure away from losing quorum",
        meaning="Voters are down, and some groups have only the minimum number needed for a quorum.",
        impact="If one more node fails or restarts, the affected groups become unavailable.",
        diagnosis="Check which failures would make a group lose quorum.",
        command="dwctl topology tree",
        mitigation="Do not restart other nodes. Bring the missing voters back online, or replace their nodes.",
        runbook="docs/nodes.md#replace-a-dead-node",
    ),
    Rule(
        name="OneFailureFromDataLoss",
        condition=Incomplete(
            Threshold(
                flag("dwd.cluster.loss_outcome", "level", of_leader=True, outcome="lost"),
                says="One failure would lose data",
            ),
            Threshold(flag("dwd.cluster.loss_outcome", of_leader=True, outcome="unknown")),
            "the outcome of a loss is unknown",
        ),
        severity=Severity.WARNING,
        for_seconds=30 * MINUTE,
        clear_seconds=2 * MINUTE,
        summary="The loss of one {level} would lose data",
        meaning=(
            "Some metadata, or more fragments than a block can lose, exist only on one node or physical disk. Buckets "
            "that are meant to have one copy do not count."
        ),
        impact="If that node or disk fails, objects are lost unless a backup or another region has them.",
        diagnosis="Find the node or disk, and run the `dwctl what-if` command that the status prints for it.",
        command="dwctl status",
        mitigation="Bring failed nodes back, give each device a disk of its own, or add a node.",
        runbook="docs/plan.md#find-out-what-a-failure-would-cost",
    ),
    Rule(
        name="LeaderFlapping",
        condition=Rate(
            increase("dwd.raft.leader_changes", "group", seconds=10 * MINUTE, combine=Combine.MAX),
            20,
            "The leader or term changed {value} times",
        ),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Frequent leader changes in group {group}",
        meaning="The group is holding repeated elections. The usual cause is packet loss or an overloaded node.",
        impact="Requests to the group stall during each election, and some fail.",
        diagnosis="Check the group's events for the winner and the cause of each election.",
        command="dwctl events --shard {group} --since 30m",
        mitigation=(
            "Fix the network link or reduce the load on the node. Meanwhile, use `dwctl failover node` to keep "
            "the node from becoming leader."
        ),
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="FollowerLagging",
        condition=Threshold(
            build_gauge_signal("dwd.raft.follower.lag", NODE),
            Is.ABOVE,
            10_000,
            "The slowest follower is {value} entries behind",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="A follower is lagging in a group led by {node}",
        meaning="A replica is not keeping up with its leader.",
        impact="The replica cannot take over as leader. If another voter fails, commits will wait for this replica.",
        diagnosis="Find the group and the lagging member, then benchmark that node's disk and network.",
        command="dwctl raft status",
        mitigation="Fix the disk or network link, or move the shard to another node.",
        runbook="docs/nodes.md#move-a-shard",
    ),
    Rule(
        name="LogDiskSlow",
        condition=Threshold(
            flag("dwd.raft.disk_slow", NODE), says="Syncing the Raft log takes much longer than expected"
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The Raft log disk of {node} is slow",
        meaning="Syncs to the `data_dir` disk are slow, and another node's disk is at least twice as fast.",
        impact="The node transfers leadership to other nodes. Commits that need its vote are slower.",
        diagnosis="Benchmark the disk, and check what else writes to it.",
        command="dwctl debug perf --node {node} --only disk",
        mitigation="Move `data_dir` to a dedicated SSD, or replace the disk.",
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="ReplicaBroken",
        condition=Threshold(
            build_gauge_signal("dwd.raft.broken", NODE), says="Failed or quarantined replicas: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="A metadata replica on {node} has failed",
        meaning="A replica has stopped serving or is quarantined, and has not been rebuilt within ten minutes.",
        impact="The group has one fewer healthy replica.",
        diagnosis="Check why the replica stopped and whether a snapshot transfer is in progress.",
        command="dwctl raft status",
        mitigation="Wait for any snapshot transfer to finish. If the disk is faulty, replace it.",
        runbook="docs/nodes.md#replace-a-disk",
    ),
    Rule(
        name="MetadataRot",
        condition=Rate(
            increase("dwd.meta.rot", NODE, "group", seconds=HOUR), 1, "Scans that found corrupt rows: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=10 * MINUTE,
        summary="Metadata of group {group} is corrupt on {node}",
        meaning="A scan found rows that differ from what was written. The node's disk or memory is corrupting data.",
        impact=(
            "The replica is rebuilt from the other replicas. A group with a single voter has no copy to rebuild from."
        ),
        diagnosis="Check the status of the group, then test the machine's memory and disk.",
        command="dwctl raft status {group}",
        mitigation="Replace the faulty hardware. If the group has no other replica, restore from a backup.",
        runbook="docs/nodes.md#replace-a-disk",
    ),
)
