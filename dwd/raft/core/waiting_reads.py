"""Holds pending reads. A leader's reads wait for a heartbeat round, and a follower's for the leader's reply."""

from collections import deque
from dataclasses import dataclass, field

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.types import ZERO_INDEX, ReadId


@frozen(kw_only=False)
class WaitingRead:
    """A pending read. `source` is the requesting replica, which is this one for a local read."""

    source: ReplicaId
    read: ReadId
    index_min: LogIndex
    """The minimum read index to reply with.

    It is 0, unless the requester may have lost the end of its log. It is then the leader's last log index.
    """


@dataclass(slots=True)
class LeaderReads:
    """The leader's pending reads. One round runs at a time, and new reads join the next (thesis 6.4)."""

    round: int = 1
    """The latest round, which heartbeats carry. A reply with round 0 acknowledges no round."""
    joined_round: int = 0
    """The first round that started after the reads in `joined` arrived."""
    sent: deque[tuple[int, float]] = field(default_factory=deque)
    """Each round's send time on the leader's monotonic clock. Only leases use it."""
    round_index: LogIndex = ZERO_INDEX
    """The commit index when `joined_round` began."""
    joined: list[WaitingRead] = field(default_factory=list)
    """The reads to answer once a majority has acknowledged `joined_round`."""
    askers: list[ReplicaId] = field(default_factory=list)
    """The replicas that requested the reads in `joined`.

    Each requester needs its own majority to confirm the leader. Its request counts as its own heartbeat reply.
    """
    quickest: list[ReplicaId] = field(default_factory=list)
    """The peers that have replied since the last broadcast heartbeat, fastest first."""
    waiting: list[WaitingRead] = field(default_factory=list)
    round_ticks: int = 0
    """How many ticks the oldest read has waited."""


@dataclass(slots=True)
class PeerReads:
    """The pending reads of a follower or learner. One upstream request covers all reads queued before it."""

    request: ReadId | None = None
    joined: list[WaitingRead] = field(default_factory=list)
    waiting: list[WaitingRead] = field(default_factory=list)
    asked_lately: bool = False
    """A request went out since the last tick."""
    request_ticks: int = 0
    told: LogIndex = ZERO_INDEX
    """The last read index received. Entries up to it are known to be committed, even if they arrive later."""
