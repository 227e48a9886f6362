"""A replica's timing options and limits."""

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.units import MIB


@frozen
class NodeOptions:
    """A replica's settings.

    Durations are in ticks. `tick_ms` is used only to convert STAGGER_MS to ticks, and the lease duration to seconds.
    """

    tick_ms: int = 100
    election_ticks_min: int = 10
    election_ticks_max: int = 20
    """Each election timeout is drawn from [election_ticks_min, election_ticks_max].

    A leader without a quorum steps down after `election_ticks_min`.
    """
    heartbeat_ticks: int = 2
    append_entries_max: int = 256
    append_bytes_max: int = 1 * MIB
    """The size limit of one Append. At least one entry is always sent."""
    inflight_messages_max: int = 64
    inflight_bytes_max: int = 8 * MIB
    """The limit on unacknowledged appends to one peer."""
    uncommitted_bytes_max: int = 32 * MIB
    """The size limit for uncommitted entries. Further proposals are refused with Busy `raft.uncommitted_full`."""
    apply_bytes_max: int = 16 * MIB
    """The size limit for committed entries that were passed to the host and not yet reported as applied."""
    cache_bytes_max: int = 8 * MIB
    """The size limit for keeping durable, applied entries in memory, to serve followers that lag slightly."""
    pending_reads_max: int = 10_000
    """The most local and remote reads that may wait for a heartbeat round."""
    lease_reads: bool = False
    """Serves reads under a leader lease, without a heartbeat round. This trusts clocks (`lease.py`)."""
    thrifty_appends: bool = False
    """Replicates immediately to the fastest majority only, and to other voters once per tick (`thrift.py`)."""
    thrifty_reads: bool = False
    """Confirms reads with the fewest voters needed (`thrift.py` and `read.py`)."""
    caught_up_entries: int = 64
    """How many entries a learner may lag behind the commit index and still be promoted (thesis 4.2.1)."""
    mirror_wait_ticks: int = 0
    """How long a sole voter waits for a learner to store an entry (`mirror.py`). With 0, it never waits."""
    relay_above: int = 50
    """The group size above which learners forward the log to each other through a tree (`relay.py`)."""
    relay_fan_out: int = 16

    def __post_init__(self) -> None:
        if not 0 < self.heartbeat_ticks < self.election_ticks_min <= self.election_ticks_max:
            raise InvalidArgument("raft.options", "heartbeats must be more frequent than elections")
        if self.tick_ms <= 0:
            raise InvalidArgument("raft.options", "a tick must be at least 1 ms")
        sizes = (
            self.append_entries_max,
            self.append_bytes_max,
            self.inflight_messages_max,
            self.inflight_bytes_max,
            self.uncommitted_bytes_max,
            self.apply_bytes_max,
            self.pending_reads_max,
            self.relay_fan_out,
        )
        if min(sizes) <= 0 or self.cache_bytes_max < 0 or self.caught_up_entries < 0:
            raise InvalidArgument("raft.options", "limits must be positive")
        if self.append_bytes_max > self.inflight_bytes_max:
            raise InvalidArgument("raft.options", "one append must fit within the in-flight byte limit")


STAGGER_MS = 200
"""The period over which voters spread their campaigns after losing the leader. The highest priority goes first."""
UNCOMMITTED_FULL = "raft.uncommitted_full"
TRANSFERRING = "raft.transferring"
APPEND_OVERHEAD_BYTES = 64
"""The bytes counted per entry on top of its payload, so that size limits also bound empty entries."""
