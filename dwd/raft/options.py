"""Defines the tunable options of the Raft host, which runs all Raft groups of a node."""

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import MIB
from dwd.raft.core.options import NodeOptions


@frozen
class HostOptions:
    """The settings of a Raft host. Election and heartbeat times are counted in ticks of `tick_ms` each."""

    tick_ms: int = 100
    election_ticks: int = 10
    """The minimum election timeout. A follower campaigns after a random time between this and twice as long."""
    heartbeat_ticks: int = 2
    lease_reads: bool = False
    """Enables leader leases, which depend on clocks (`dwd.raft.core.lease`)."""
    thrifty: bool = True
    """Whether leaders send to the fastest majority first, and to other voters later (`dwd.raft.core.thrift`)."""
    relay_above: int = 50
    relay_fan_out: int = 16
    """How many learners each relay serves. A relay is a member that forwards the log on behalf of the leader.

    Relays are used only in groups that are larger than `relay_above` (`dwd.raft.core.relay`).
    """
    hibernate_seconds: float = 15.0
    """How long a group must be idle before it hibernates (stops its heartbeats). 0 disables hibernation."""
    always_awake: frozenset[GroupId] = frozenset({CONTROL_GROUP})
    """Groups that never hibernate."""
    proposals_max: int = 4_096
    """The limit on pending proposals per group. Further callers get Busy."""
    reads_max: int = 16_384
    inbox_max: int = 16_384
    """The limit on received Raft messages that await processing. Further ones are dropped, which Raft tolerates."""
    propose_batch_max: int = 1_024
    rounds_await_apply: bool = True
    """Whether a group's only voter starts a round of proposals only when the last one is applied.

    That makes batches larger, and keeps the threads of one process from competing for the GIL.
    """
    writes_in_flight: int = 2
    """The limit on concurrent log writes. Further work is batched into the next write."""
    hand_over_seconds: float = 2.0
    """How long a stopping node may take to transfer its leaderships. 0 disables this."""
    slow_sync_seconds: float = 0.5
    """The p99 log write latency above which a leader transfers leadership to a faster node.

    A limit of 0 disables these transfers.
    """
    machines_open_max: int = 64
    """The limit on open state machines. The least recently used one is closed first."""
    apply_entries_max: int = 1_024
    apply_bytes_max: int = 4 * MIB
    backlog_bytes_max: int = 256 * MIB
    """The size of the unapplied entries, which stay in memory, at which a replica that catches up accepts no more."""
    compaction_entries: int = 10_000
    compaction_bytes: int = 64 * MIB
    trailing_entries: int = 5_000
    trailing_bytes: int = 16 * MIB
    snapshot_copies_max: int = 2
    """How many snapshots this node sends at a time, and how many it receives. The control group's is extra."""
    snapshot_bytes_per_second: int = 64 * MIB
    """The total rate limit for a node's outgoing snapshots, which protects write latency."""
    snapshot_chunk_seconds: float = 10.0
    """The timeout for one snapshot chunk. After a timeout, the transfer resumes with twice as long."""
    snapshot_copy_seconds: float = 300.0
    """How long a receiver waits for the sender to copy its database, before it asks again for the same copy."""
    snapshot_reserve_bytes: int = 64 * MIB
    """The disk space that must remain free when a snapshot is created or downloaded."""

    def __post_init__(self) -> None:
        if self.trailing_entries >= self.compaction_entries or self.trailing_bytes >= self.compaction_bytes:
            raise InvariantViolation("the amount kept after compaction must be below the compaction threshold")
        if min(self.tick_ms, self.election_ticks, self.proposals_max, self.reads_max, self.writes_in_flight) < 1:
            raise InvariantViolation("host options must be positive")

    def node_options(self, group: GroupId) -> NodeOptions:
        """Returns the options of a group's Raft core.

        The `thrifty` option never delays appends in the control group, which is the Raft group for cluster-wide state.
        Every node reads that state from its own replica, so no replica should lag.
        """
        return NodeOptions(
            tick_ms=self.tick_ms,
            election_ticks_min=self.election_ticks,
            election_ticks_max=2 * self.election_ticks,
            heartbeat_ticks=self.heartbeat_ticks,
            lease_reads=self.lease_reads,
            thrifty_appends=self.thrifty and group != CONTROL_GROUP,
            thrifty_reads=self.thrifty,
            mirror_wait_ticks=self.election_ticks,
            relay_above=self.relay_above,
            relay_fan_out=self.relay_fan_out,
        )
