"""Rules about nodes and their daemons."""

from dwd.features.alerting.core.conditions.composite import Absence, Both
from dwd.features.alerting.core.conditions.limits import Is, Rate, Ratio, Threshold
from dwd.features.alerting.core.conditions.signal import MEMBER, Signal, Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import (
    HOUR,
    LEADERLESS,
    MEMBER_DOWN,
    MINUTE,
    STARTS,
    build_gauge_signal,
    flag,
    increase,
)
from dwd.runtime.observability.query import NODE, Combine, Query, Read

_UP = Threshold(MEMBER_DOWN, Is.BELOW, 1)
_IN_SERVICE = Threshold(flag("dwd.cluster.member.maintenance", MEMBER, of_leader=True), Is.BELOW, 1)
_LOOP_LAG = Query(metric="dwd.runtime.loop.lag", read=Read.QUANTILE, window_seconds=5 * MINUTE, by=(NODE,))
_INHIBITED_ON_SAME_NODE = (
    "ChildProcessSlow",
    "ClockOff",
    "DeviceErrors",
    "DeviceFailed",
    "DeviceFilling",
    "DeviceFull",
    "DeviceFullSoon",
    "DeviceHung",
    "DeviceReadOnly",
    "EventLoopSlow",
    "GroupsWithoutLeader",
    "HistoryNotKept",
    "LogDiskSlow",
    "MetricsMissing",
    "NodeFilling",
    "NodeFull",
    "WorkerFailing",
)
_INHIBITED_CLUSTER_WIDE = ("DeviceSlow", "FollowerLagging", "QuorumAtRisk")

RULES = (
    Rule(
        name="NodeDown",
        condition=Both(Threshold(MEMBER_DOWN, says="The control group leader cannot reach the node"), _IN_SERVICE),
        severity=Severity.CRITICAL,
        for_seconds=4,
        clear_seconds=10,
        summary="Node {node} is down",
        meaning="The node has been unreachable for more than five seconds and is not in maintenance.",
        impact="Its data and Raft votes are unavailable, so the cluster tolerates one fewer failure.",
        diagnosis=(
            "Run the command below, then check the machine and its network. `dwctl topology tree` shows the "
            "effect of another failure."
        ),
        command="dwctl why node/{node}",
        mitigation="Restart the daemon. If the machine is permanently lost, replace the node.",
        runbook="docs/nodes.md#replace-a-dead-node",
        inhibits=(
            *(Inhibition(rule=name, equal=(NODE,)) for name in _INHIBITED_ON_SAME_NODE),
            *(Inhibition(rule=name) for name in _INHIBITED_CLUSTER_WIDE),
        ),
    ),
    Rule(
        name="NodeRunsTwice",
        condition=Threshold(flag("dwd.cluster.member.twin", MEMBER), says="A second daemon has the node's identity"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="A copy of node {node} is trying to run",
        meaning="In the last six minutes, a second daemon with this node's identity was kept out of the cluster.",
        impact="The node keeps serving. A copy with outdated data may take its place when the node next stops.",
        diagnosis=(
            "The command shows the address of the daemon that serves. The log line `a node runs twice` on the other "
            "nodes has the address of the copy."
        ),
        command="dwctl node list",
        mitigation="Switch the copy off, or empty its directories and join it as a new node.",
        runbook="docs/nodes.md#stop-a-copy-of-a-node",
    ),
    Rule(
        name="NodeLinkBroken",
        condition=Threshold(flag("dwd.rpc.detour", NODE, "peer", "route"), says="Traffic is using a fallback route"),
        severity=Severity.WARNING,
        for_seconds=30,
        clear_seconds=30,
        summary="The link from {node} to {peer} is broken: {route}",
        meaning=(
            "The node can reach its peer only through a third node (`indirect`), or large packets are dropped on "
            "the path (`small-packets`)."
        ),
        impact="Requests still succeed, but are slower. Another fault may partition the two nodes.",
        diagnosis="Check the connectivity between the nodes.",
        command="dwctl node links",
        mitigation=(
            "Fix the cable, route or firewall. For `small-packets`, set the MTU of both nodes to the path MTU. "
            "The nodes return to the direct link automatically."
        ),
        runbook="docs/architecture.md#the-network",
    ),
    Rule(
        name="NodeFull",
        condition=Threshold(flag("dwd.node.full", NODE), says="The node has no space for new metadata"),
        severity=Severity.CRITICAL,
        for_seconds=10,
        clear_seconds=MINUTE,
        summary="The metadata disk of {node} is full",
        meaning="The file system that contains the node's `data_dir` is down to its reserve.",
        impact="Shards that need its vote reject new objects. Reads and deletes continue while the reserve lasts.",
        diagnosis="Run the command below, and check what else uses space on that file system.",
        command="dwctl why node/{node}",
        mitigation="Delete objects or other files, or grow the file system. The node resumes automatically.",
        runbook="docs/troubleshooting.md#free-a-full-metadata-disk",
        inhibits=(
            Inhibition(rule="NodeFilling", equal=(NODE,)),
            Inhibition(rule="HistoryNotKept", equal=(NODE,)),
            Inhibition(rule="WorkerFailing", equal=(NODE,)),
            Inhibition(rule="FollowerLagging"),
        ),
    ),
    Rule(
        name="NodeFilling",
        condition=Ratio(
            part=build_gauge_signal("dwd.node.disk.available", NODE, unit=Unit.BYTES),
            whole=build_gauge_signal("dwd.node.disk.capacity", NODE, unit=Unit.BYTES),
            comparison=Is.BELOW,
            bound=0.15,
            says="{value} of the capacity is available",
        ),
        severity=Severity.WARNING,
        for_seconds=30,
        clear_seconds=10 * MINUTE,
        summary="The metadata disk of {node} is nearly full",
        meaning="The file system that contains the node's `data_dir` is running out of free space.",
        impact="Snapshots and shard splits may lack space. Once the disk is full, new objects are rejected.",
        diagnosis="Run the command below, and check what else uses space on that file system.",
        command="dwctl doctor",
        mitigation="Delete objects or other files, or grow the file system.",
        runbook="docs/troubleshooting.md#free-a-full-metadata-disk",
    ),
    Rule(
        name="NodeRestarting",
        condition=Rate(STARTS, 4, "The daemon started {value} times"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Node {node} is restarting repeatedly",
        meaning="The node's daemon has started at least four times within 15 minutes.",
        impact="Each restart aborts requests and triggers elections.",
        diagnosis="Check the node's events, and the last log lines before each restart.",
        command="dwctl events --node {node} --since 1h",
        mitigation="Fix the error shown in the log. If the kernel's OOM killer stops the daemon, add memory.",
        runbook="docs/troubleshooting.md#collect-a-support-bundle",
    ),
    Rule(
        name="NodeNotReturned",
        condition=Both(
            Threshold(
                flag("dwd.cluster.member.failed_over", MEMBER, of_leader=True), says="The node is still failed over"
            ),
            Both(_UP, _IN_SERVICE),
        ),
        severity=Severity.INFO,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Node {node} is up but still failed over",
        meaning="An operator failed the node over. It has been up for an hour and has not been failed back.",
        impact="The node serves no clients and leads no groups, so the other nodes carry its load.",
        diagnosis=(
            "`dwctl failover history` shows who failed the node over and why. If that work is finished, fail it back."
        ),
        command="dwctl failover node {node} --return",
        mitigation="Fail the node back, or put it into maintenance while the work continues.",
        runbook="docs/nodes.md#take-a-node-down-for-maintenance",
    ),
    Rule(
        name="MetricsMissing",
        condition=Absence(signal=LEADERLESS, expected=_UP, says="The node is up, but its metrics cannot be read"),
        severity=Severity.WARNING,
        for_seconds=2 * MINUTE,
        clear_seconds=MINUTE,
        summary="Metrics from {node} are missing",
        meaning="The control group sees the node as up, but the rule evaluator receives no metrics from it.",
        impact="Alerts about this node cannot fire or resolve.",
        diagnosis=(
            "Check the connectivity between nodes and the worker `alerts.signals`. In Prometheus, check the "
            "scrape targets."
        ),
        command="dwctl doctor",
        mitigation="Open the port, upgrade the node, resume the worker, or add the node to the scrape targets.",
        runbook="docs/install.md#check-an-installation",
    ),
    Rule(
        name="HistoryNotKept",
        condition=Threshold(flag("dwd.history.disk.failing", NODE), says="The metrics history is kept in memory only"),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="Node {node} cannot write its metrics history",
        meaning="The disk that stores the metrics history is full, failing or hung.",
        impact="The node's graphs will have gaps, and forecasts and anomaly detection will lack data.",
        diagnosis="Find the disk error in the node's log, and run the disk checks.",
        command="dwctl doctor",
        mitigation="Free space in `data_dir`, or fix the disk. Recording resumes automatically.",
        runbook="docs/install.md#check-an-installation",
    ),
    Rule(
        name="ClockOff",
        condition=Threshold(flag("dwd.raft.clock_off", NODE), says="The clock differs too much from the other nodes"),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Clock skew detected on {node}",
        meaning="The node's clock differs so much from a quorum of nodes that the node no longer trusts it.",
        impact="The node cannot lead any group. If the skew exceeds 15 minutes, it also rejects S3 signatures.",
        diagnosis="Check the clock offset and the machine's time service.",
        command="dwctl why node/{node}",
        mitigation="Enable time synchronization, for example with `timedatectl set-ntp true`. No restart is needed.",
        runbook="docs/install.md#check-an-installation",
    ),
    Rule(
        name="VersionMix",
        condition=Threshold(
            build_gauge_signal("dwd.cluster.versions", of_leader=True),
            Is.ABOVE,
            1,
            "Nodes are running {value} versions",
        ),
        severity=Severity.WARNING,
        for_seconds=6 * HOUR,
        clear_seconds=MINUTE,
        summary="Nodes are running different versions",
        meaning="For six hours, some nodes have supported a newer metadata version than others.",
        impact="Features of the newer release stay disabled until every node runs it and the upgrade is finalized.",
        diagnosis="Find the nodes that have not been upgraded.",
        command="dwctl upgrade status",
        mitigation="Start or resume the upgrade, or roll it back.",
        runbook="docs/upgrades.md#upgrade-a-cluster",
    ),
    Rule(
        name="DescriptorsRunningOut",
        condition=Ratio(
            part=build_gauge_signal("dwd.process.descriptors.open", NODE),
            whole=build_gauge_signal("dwd.process.descriptors.limit", NODE, combine=Combine.MIN),
            comparison=Is.ABOVE,
            bound=0.9,
            says="{value} of the file descriptor limit is in use",
        ),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Node {node} is running out of file descriptors",
        meaning="A process of the node is close to its limit of open files and connections.",
        impact="At the limit, it rejects connections and cannot open volumes.",
        diagnosis="Compare the limit with what the node's settings require.",
        command="dwctl doctor",
        mitigation="Raise `LimitNOFILE` in the systemd unit, and restart the node.",
        runbook="docs/install.md#check-an-installation",
    ),
    Rule(
        name="EventLoopSlow",
        condition=Threshold(
            Signal(query=_LOOP_LAG, unit=Unit.SECONDS), Is.ABOVE, 0.5, "The p99 event loop lag is {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The event loop of {node} is slow",
        meaning="The daemon is not getting enough CPU time for its load.",
        impact="All requests on this node are delayed. Late heartbeats can trigger elections.",
        diagnosis=(
            "Check whether the daemon is saturating its single core, or another process is using the machine's CPU."
        ),
        command="dwctl top --filter {node}",
        mitigation="Spread clients across all nodes, or add gateway workers to the node.",
        runbook="docs/troubleshooting.md#find-what-is-slow",
    ),
    Rule(
        name="ChildProcessSlow",
        condition=Threshold(
            build_gauge_signal("dwd.process.children.lag", NODE, unit=Unit.SECONDS),
            Is.ABOVE,
            0.5,
            "Its heartbeats take {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="A gateway worker or device process on {node} is slow",
        meaning="The process is not getting enough CPU time for its load.",
        impact="Requests that use it are delayed.",
        diagnosis="Check whether it is saturating its core, or another process is using the machine's CPU.",
        command="dwctl top --filter {node}",
        mitigation="Spread clients across all nodes, or add gateway workers or devices to the node.",
        runbook="docs/s3.md#use-more-cores",
    ),
    Rule(
        name="GatewayWorkersDying",
        condition=Rate(
            increase("dwd.gateway.workers.replaced", NODE, seconds=15 * MINUTE), 3, "{value} workers were replaced"
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Gateway workers on {node} keep exiting",
        meaning="The daemon's S3 worker processes are crashing, hanging or being killed.",
        impact="Requests in progress on those workers are aborted.",
        diagnosis="List the workers, and check the node's log for the reason each one exited.",
        command="dwctl worker gateways",
        mitigation=(
            "If the kernel's OOM killer stops them, run fewer workers or add memory. Otherwise, report a bug with "
            "the node's log."
        ),
        runbook="docs/s3.md#use-more-cores",
    ),
    Rule(
        name="DeviceProcessesDying",
        condition=Rate(
            increase("dwd.devices.processes.replaced", NODE, seconds=15 * MINUTE), 3, "{value} processes were replaced"
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Device processes on {node} keep exiting",
        meaning="The processes that own the node's devices are crashing, hanging or being killed.",
        impact="Each time, a device is unavailable for some seconds.",
        diagnosis="List the devices, and check the node's log for the reason each process exited.",
        command="dwctl device list",
        mitigation="If the kernel's OOM killer stops them, add memory. Otherwise, report a bug with the node's log.",
        runbook="docs/s3.md#use-more-cores",
    ),
    Rule(
        name="ShardProcessesDying",
        condition=Rate(
            increase("dwd.shards.processes.replaced", NODE, seconds=15 * MINUTE), 3, "{value} processes were replaced"
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Shard processes on {node} keep exiting",
        meaning="The processes that apply metadata writes are crashing, hanging or being killed.",
        impact="Each time, requests can stall for some seconds.",
        diagnosis="Check the node's load, and its log for the reason each process exited.",
        command="dwctl top --filter {node}",
        mitigation="If the node swaps or the OOM killer stops them, add memory. Otherwise, report a bug with its log.",
        runbook="docs/s3.md#use-more-cores",
    ),
    Rule(
        name="WorkerFailing",
        condition=Threshold(
            build_gauge_signal("dwd.runtime.worker.failures", NODE, "worker"),
            Is.AT_LEAST,
            5,
            "The worker failed {value} times in a row",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="Worker {worker} is failing on {node}",
        meaning="A background worker fails on every attempt.",
        impact="The worker's repair, cleanup or monitoring tasks are not being done.",
        diagnosis="Check the worker's last error.",
        command="dwctl worker list --node {node}",
        mitigation="Fix the cause. The worker retries within a minute.",
        runbook="docs/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="WorkerPaused",
        condition=Threshold(flag("dwd.runtime.worker.paused", NODE, "worker"), says="An operator paused the worker"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=10,
        summary="Worker {worker} is still paused on {node}",
        meaning="The worker has been paused for at least an hour and may have been forgotten.",
        impact="The worker's repair, cleanup or monitoring tasks are building up.",
        diagnosis="Check with the operator who paused the worker. If the pause is no longer needed, resume it.",
        command="dwctl worker set {worker} --resume --node {node}",
        mitigation="Resume the worker. To limit its load, consider a slower pace instead of a pause.",
        runbook="docs/install.md#check-an-installation",
    ),
)
