"""Declares the gauges that describe the cluster's state for alert rules.

A gauge reports a value even while all is well, usually 0. A missing series therefore indicates a reporting problem.
"""

from collections.abc import Iterator, Mapping

from dwd.runtime.observability.metrics import Audience, Gauge, Label, gauge

Values = Iterator[tuple[Gauge, float, Mapping[str, Label]]]

MEMBER_DOWN = gauge(
    "dwd.cluster.member.down",
    "1 for a node that is marked down; reported by the control group leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
MEMBER_IN_MAINTENANCE = gauge(
    "dwd.cluster.member.maintenance",
    "1 for a node that is in maintenance; reported by the control group leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
MEMBER_FAILED_OVER = gauge(
    "dwd.cluster.member.failed_over",
    "1 for a node that is failed over; reported by the control group leader",
    labels=("member",),
    needed_by=Audience.ON_CALL,
)
VERSIONS = gauge(
    "dwd.cluster.versions",
    "Number of distinct metadata versions that the nodes support; reported by the control group leader",
    "{version}",
    needed_by=Audience.ON_CALL,
)
JOB_STALLED = gauge(
    "dwd.jobs.stalled",
    "Time since a job last made progress; reported by the control group leader",
    "s",
    labels=("job_id", "kind"),
    needed_by=Audience.ON_CALL,
)
MIRROR_LAG = gauge(
    "dwd.transfer.mirror.lag",
    "Time since a bucket mirror was last known to be in sync; reported by the control group leader",
    "s",
    labels=("job_id",),
    needed_by=Audience.ON_CALL,
)
MIRROR_OVERDUE = gauge(
    "dwd.transfer.mirror.overdue",
    "Lag of a bucket mirror beyond what its interval explains; reported by the control group leader",
    "s",
    labels=("job_id",),
    needed_by=Audience.ON_CALL,
)
MIRROR_FAILED = gauge(
    "dwd.transfer.mirror.failed",
    "Objects that a bucket mirror cannot copy or delete; reported by the control group leader",
    "{object}",
    labels=("job_id",),
    needed_by=Audience.ON_CALL,
)
MIRROR_FOREIGN_WRITES = gauge(
    "dwd.transfer.mirror.foreign_writes",
    (
        "Objects that others changed in the target of a bucket mirror, and at least 1 if another job uses "
        "that target; reported by the control group leader"
    ),
    "{object}",
    labels=("job_id",),
    needed_by=Audience.ON_CALL,
)
OPERATOR_OVERDUE = gauge(
    "dwd.operators.certificate.overdue",
    "1 for an operator whose certificate renewal is overdue; reported by the control group leader",
    labels=("operator",),
    needed_by=Audience.ON_CALL,
)
UPGRADE_HALTED = gauge(
    "dwd.upgrade.halted",
    "1 while an upgrade is stopped, paused or has no job; reported by the control group leader",
    needed_by=Audience.ON_CALL,
)
UPGRADE_UNFINALIZED = gauge(
    "dwd.upgrade.unfinalized",
    "Time that a completed upgrade has been waiting to be finalized; reported by the control group leader",
    "s",
    needed_by=Audience.ON_CALL,
)
LOSS_OUTCOME = gauge(
    "dwd.cluster.loss_outcome",
    "1 for the worst outcome of losing one disk or node, single copies aside; reported by the control group leader",
    labels=("level", "outcome"),
    needed_by=Audience.ON_CALL,
)
OF_THE_LEADER = (
    MEMBER_DOWN,
    MEMBER_IN_MAINTENANCE,
    MEMBER_FAILED_OVER,
    VERSIONS,
    JOB_STALLED,
    MIRROR_LAG,
    MIRROR_OVERDUE,
    MIRROR_FAILED,
    MIRROR_FOREIGN_WRITES,
    OPERATOR_OVERDUE,
    UPGRADE_HALTED,
    UPGRADE_UNFINALIZED,
)

CONTROL_LEADERLESS = gauge(
    "dwd.raft.control.leaderless", "1 while this node sees no control group leader", needed_by=Audience.ON_CALL
)
LEADERLESS = gauge(
    "dwd.raft.leaderless",
    "Groups whose replica on this node sees no leader; the control group leader adds shards with no live replica",
    "{group}",
    needed_by=Audience.ON_CALL,
)
AT_RISK = gauge(
    "dwd.raft.at_risk",
    "Groups led by this node that have a voter down and cannot tolerate another failure",
    "{group}",
    needed_by=Audience.ON_CALL,
)
BROKEN = gauge(
    "dwd.raft.broken",
    "Replicas on this node that have failed or are quarantined",
    "{replica}",
    needed_by=Audience.ON_CALL,
)
NODE_FULL = gauge("dwd.node.full", "1 while this node's metadata disk is full", needed_by=Audience.ON_CALL)
CERTIFICATE_OVERDUE = gauge(
    "dwd.node.certificate.overdue",
    "1 while renewal of this node's certificate is overdue, by urgency",
    labels=("urgency",),
    needed_by=Audience.ON_CALL,
)
DEVICE_STATE = gauge(
    "dwd.devices.state",
    "1 while a device of this node is failed, read_only, hung or full",
    labels=("device", "state"),
    needed_by=Audience.ON_CALL,
)
BLOCKS_UNDERPROTECTED = gauge(
    "dwd.blocks.underprotected",
    "Blocks of auto buckets that await a stronger profile, in shards led by this node",
    "{block}",
    needed_by=Audience.ON_CALL,
)
BLOCKS_WITHOUT_SECOND_COPY = gauge(
    "dwd.blocks.without_second_copy",
    "Blocks that are stored on only one node or device until repair adds a copy, in shards led by this node",
    "{block}",
    needed_by=Audience.ON_CALL,
)
BLOCKS_SHORT = gauge(
    "dwd.blocks.short",
    "Blocks that are degraded, exposed or unreadable, in shards led by this node",
    "{block}",
    labels=("state",),
    needed_by=Audience.ON_CALL,
)
UNCOUNTED = gauge(
    "dwd.blocks.uncounted",
    "Shards on this node whose blocks have not been counted since a device was lost or their leader changed",
    "{shard}",
    needed_by=Audience.ON_CALL,
)
WORKER_FAILURES = gauge(
    "dwd.runtime.worker.failures",
    "Consecutive failures of each worker that has failed at least once",
    "{failure}",
    labels=("worker",),
    needed_by=Audience.ON_CALL,
)
WORKER_PAUSED = gauge(
    "dwd.runtime.worker.paused",
    "1 for a paused worker, 0 after it is resumed",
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
    BLOCKS_UNDERPROTECTED,
    BLOCKS_WITHOUT_SECOND_COPY,
    UNCOUNTED,
    WORKER_FAILURES,
    WORKER_PAUSED,
)
