"""Metrics of the host."""

from dwd.runtime.observability.metrics import Audience, counter, gauge, histogram

PROPOSALS = counter(
    "dwd.raft.proposals",
    "Commands handed to the core by this node",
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
    "dwd.raft.apply_seconds", "One batch applied", "s", labels=("group",), needed_by=Audience.DEVELOPERS
)
PERSIST_SECONDS = histogram(
    "dwd.raft.persist_seconds", "One write of the log until it is durable, all groups", "s", needed_by=Audience.ON_CALL
)
LEADER_CHANGES = counter(
    "dwd.raft.leader_changes",
    "Changes of a group's leader seen here",
    "{change}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
LOOP_LAG_SECONDS = histogram(
    "dwd.raft.loop_lag_seconds", "How late a tick of the loop came", "s", needed_by=Audience.DEVELOPERS
)
SNAPSHOT_BYTES = counter(
    "dwd.raft.snapshot_bytes", "Bytes of snapshots moved", "By", labels=("direction",), needed_by=Audience.PLANNERS
)
REFUSED = counter(
    "dwd.raft.refused",
    "Raft messages that were not looked at, by reason",
    "{message}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
HIBERNATIONS = counter(
    "dwd.raft.hibernations",
    "Groups that began to rest here, or to work again",
    "{group}",
    labels=("to",),
    needed_by=Audience.DEVELOPERS,
)
DISK_SLOW = gauge(
    "dwd.raft.disk_slow",
    "Whether this node's log disk is so slow that it leads nothing",
    "1",
    needed_by=Audience.ON_CALL,
)
SYNC_P99_SECONDS = gauge(
    "dwd.raft.sync_p99_seconds",
    "Writes of the log until durable, 99th percentile of late",
    "s",
    needed_by=Audience.ON_CALL,
)
HANDED_OVER = counter(
    "dwd.raft.handed_over",
    "Leaderships given to another node, by reason",
    "{group}",
    labels=("reason",),
    needed_by=Audience.ON_CALL,
)
DROPPED = counter(
    "dwd.raft.dropped",
    "Raft messages dropped at a full queue",
    "{message}",
    labels=("queue",),
    needed_by=Audience.ON_CALL,
)
QUARANTINES = counter(
    "dwd.raft.quarantines",
    "Replicas whose state was found wrong here",
    "{replica}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
RESEEDED = counter(
    "dwd.raft.reseeded",
    "Quarantined replicas given the leader's state",
    "{replica}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
CLOCK_OFFSET_SECONDS = gauge(
    "dwd.raft.clock_offset_seconds", "This node's clock less the median of a quorum's", "s", needed_by=Audience.ON_CALL
)
CLOCK_OFF = gauge(
    "dwd.raft.clock_off", "Whether this node's clock is so wrong that it does not lead", "1", needed_by=Audience.ON_CALL
)
COMMIT_SECONDS = histogram(
    "dwd.raft.commit.duration",
    "Time from a proposal until it is applied, at the leader",
    "s",
    needed_by=Audience.ON_CALL,
)
PROPOSALS_FAILED = counter(
    "dwd.raft.proposals.failed",
    "Proposals that this node took as the leader, and did not see applied",
    "{proposal}",
    labels=("code",),
    needed_by=Audience.ON_CALL,
)
GROUPS = gauge(
    "dwd.raft.groups", "Replicas on this node, by role", "{group}", labels=("role",), needed_by=Audience.ON_CALL
)
TERM = gauge("dwd.raft.term", "The term of the replica here", "{term}", labels=("group",), needed_by=Audience.ON_CALL)
APPLY_LAG = gauge(
    "dwd.raft.apply.lag",
    "Entries that are committed, and not yet applied here",
    "{entry}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
FOLLOWER_LAG = gauge(
    "dwd.raft.follower.lag",
    "Committed entries that the slowest follower lacks, at the leader",
    "{entry}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
