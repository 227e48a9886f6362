"""Defines the metrics of the Raft host, which runs all Raft groups of a node."""

from dwd.runtime.observability.metrics import Audience, counter, gauge, histogram

PROPOSALS = counter(
    "dwd.raft.proposals",
    "Commands proposed by this node",
    "{proposal}",
    labels=("group",),
    needed_by=Audience.PLANNERS,
)
COMMITS = counter("dwd.raft.commits", "Entries applied", "{entry}", labels=("group",), needed_by=Audience.PLANNERS)
APPLY_BATCH = histogram(
    "dwd.raft.apply_batch",
    "Entries applied in one transaction",
    "{entry}",
    labels=("group",),
    needed_by=Audience.DEVELOPERS,
)
APPLY_SECONDS = histogram(
    "dwd.raft.apply_seconds", "Time to apply one batch", "s", labels=("group",), needed_by=Audience.DEVELOPERS
)
PERSIST_SECONDS = histogram(
    "dwd.raft.persist_seconds", "Time to write and sync the Raft log, all groups", "s", needed_by=Audience.ON_CALL
)
LEADER_CHANGES = counter(
    "dwd.raft.leader_changes",
    "Leader changes seen by this node",
    "{change}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
LOOP_LAG_SECONDS = histogram(
    "dwd.raft.loop_lag_seconds", "Delay of Raft loop ticks", "s", needed_by=Audience.DEVELOPERS
)
SNAPSHOT_BYTES = counter(
    "dwd.raft.snapshot_bytes", "Snapshot bytes transferred", "By", labels=("direction",), needed_by=Audience.PLANNERS
)
REFUSED = counter(
    "dwd.raft.refused",
    "Raft messages rejected, by reason",
    "{message}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
HIBERNATIONS = counter(
    "dwd.raft.hibernations",
    "Groups that entered or left hibernation on this node",
    "{group}",
    labels=("to",),
    needed_by=Audience.DEVELOPERS,
)
DISK_SLOW = gauge(
    "dwd.raft.disk_slow",
    "Whether this node's log disk is too slow for the node to lead",
    "1",
    needed_by=Audience.ON_CALL,
)
SYNC_P99_SECONDS = gauge(
    "dwd.raft.sync_p99_seconds",
    "Recent 99th percentile of the time to write and sync the Raft log",
    "s",
    needed_by=Audience.ON_CALL,
)
HANDED_OVER = counter(
    "dwd.raft.handed_over",
    "Leadership transfers to another node, by reason",
    "{group}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
DROPPED = counter(
    "dwd.raft.dropped",
    "Raft messages dropped because a queue was full",
    "{message}",
    labels=("queue",),
    needed_by=Audience.ON_CALL,
)
QUARANTINES = counter(
    "dwd.raft.quarantines",
    "Replicas quarantined on this node because of incorrect state",
    "{replica}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
RESEEDED = counter(
    "dwd.raft.reseeded",
    "Quarantined replicas reseeded from the leader",
    "{replica}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
CLOCK_OFFSET_SECONDS = gauge(
    "dwd.raft.clock_offset_seconds",
    "Offset of this node's clock from the median of a quorum",
    "s",
    needed_by=Audience.ON_CALL,
)
CLOCK_OFF = gauge(
    "dwd.raft.clock_off",
    "Whether this node's clock skew is too large for the node to lead",
    "1",
    needed_by=Audience.ON_CALL,
)
COMMIT_SECONDS = histogram(
    "dwd.raft.commit.duration",
    "Time from proposal to apply, on the leader",
    "s",
    needed_by=Audience.ON_CALL,
)
PROPOSALS_FAILED = counter(
    "dwd.raft.proposals.failed",
    "Proposals that this node accepted as leader but did not see applied",
    "{proposal}",
    labels=("code",),
    needed_by=Audience.ON_CALL,
)
GROUPS = gauge(
    "dwd.raft.groups", "Replicas on this node, by role", "{group}", labels=("role",), needed_by=Audience.ON_CALL
)
TERM = gauge(
    "dwd.raft.term", "Current term of the local replica", "{term}", labels=("group",), needed_by=Audience.ON_CALL
)
APPLY_LAG = gauge(
    "dwd.raft.apply.lag",
    "Entries committed but not yet applied on this node",
    "{entry}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
FOLLOWER_LAG = gauge(
    "dwd.raft.follower.lag",
    "Committed entries missing from the slowest follower, measured on the leader",
    "{entry}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
