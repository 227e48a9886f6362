"""Declares the gauges of the cluster's state. Each is 0 while all is well, so a series that ends means something."""

from collections.abc import Iterator, Mapping

from dwd.runtime.observability.metrics import Audience, Gauge, Label, gauge

Values = Iterator[tuple[Gauge, float, Mapping[str, Label]]]

MEMBER_DOWN = gauge(
    "dwd.cluster.member.down",
    "1 for a node that control has marked down; from control's leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
MEMBER_IN_MAINTENANCE = gauge(
    "dwd.cluster.member.maintenance",
    "1 for a node that is in maintenance; from control's leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
MEMBER_FAILED_OVER = gauge(
    "dwd.cluster.member.failed_over",
    "1 for a node that is failed over; from control's leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
VERSIONS = gauge(
    "dwd.cluster.versions",
    "Different versions of the metadata that the nodes' daemons are made for; from control's leader",
    "{version}",
    needed_by=Audience.ON_CALL,
)
JOB_STALLED = gauge(
    "dwd.jobs.stalled",
    "Time since a job last advanced; from control's leader",
    "s",
    labels=("job_id", "kind"),
    needed_by=Audience.ON_CALL,
)
OPERATOR_OVERDUE = gauge(
    "dwd.operators.certificate.overdue",
    "1 for an operator whose certificate should have been renewed; from control's leader",
    labels=("operator",),
    needed_by=Audience.ON_CALL,
)
UPGRADE_HALTED = gauge(
    "dwd.upgrade.halted",
    "1 while an upgrade is stopped, paused or without its job; from control's leader",
    needed_by=Audience.ON_CALL,
)
UPGRADE_UNFINALIZED = gauge(
    "dwd.upgrade.unfinalized",
    "Time that a complete upgrade has waited for an operator to finalise it; from control's leader",
    "s",
    needed_by=Audience.ON_CALL,
)
OF_THE_LEADER = (
    MEMBER_DOWN,
    MEMBER_IN_MAINTENANCE,
    MEMBER_FAILED_OVER,
    VERSIONS,
    JOB_STALLED,
    OPERATOR_OVERDUE,
    UPGRADE_HALTED,
    UPGRADE_UNFINALIZED,
)

CONTROL_LEADERLESS = gauge(
    "dwd.raft.control.leaderless", "1 while this node knows no leader of control", needed_by=Audience.ON_CALL
)
LEADERLESS = gauge(
    "dwd.raft.leaderless",
    "Groups with a replica here that knows no leader; control's leader adds shards with no living replica",
    "{group}",
    needed_by=Audience.ON_CALL,
)
AT_RISK = gauge(
    "dwd.raft.at_risk",
    "Groups led here that have a voter down and no vote to spare",
    "{group}",
    needed_by=Audience.ON_CALL,
)
BROKEN = gauge(
    "dwd.raft.broken", "Replicas here that have failed or are quarantined", "{replica}", needed_by=Audience.ON_CALL
)
NODE_FULL = gauge("dwd.node.full", "1 while the disk of this node's metadata is full", needed_by=Audience.ON_CALL)
CERTIFICATE_OVERDUE = gauge(
    "dwd.node.certificate.overdue",
    "1 when this node's certificate should have been renewed, by how urgent that is",
    labels=("urgency",),
    needed_by=Audience.ON_CALL,
)
DEVICE_STATE = gauge(
    "dwd.devices.state",
    "1 while a device of this node is failed, read_only, hung or full",
    labels=("device", "state"),
    needed_by=Audience.ON_CALL,
)
BLOCKS_SHORT = gauge(
    "dwd.blocks.short",
    "Blocks of the shards led here that are degraded, exposed or unreadable",
    "{block}",
    labels=("state",),
    needed_by=Audience.ON_CALL,
)
UNCOUNTED = gauge(
    "dwd.blocks.uncounted",
    "Shards here whose blocks nobody has counted, because their leader is new or missing",
    "{shard}",
    needed_by=Audience.ON_CALL,
)
WORKER_FAILURES = gauge(
    "dwd.runtime.worker.failures",
    "Failures in a row of each worker that has ever failed",
    "{failure}",
    labels=("worker",),
    needed_by=Audience.ON_CALL,
)
WORKER_PAUSED = gauge(
    "dwd.runtime.worker.paused",
    "1 for a worker that is paused, and 0 for one that was",
    labels=("worker",),
    needed_by=Audience.ON_CALL,
)
OF_EACH_NODE = (
    CONTROL_LEADERLESS,
    LEADERLESS,
    AT_RISK,
    BROKEN,
    NODE_FULL,
    CERTIFICATE_OVERDUE,
    DEVICE_STATE,
    BLOCKS_SHORT,
    UNCOUNTED,
    WORKER_FAILURES,
    WORKER_PAUSED,
)
