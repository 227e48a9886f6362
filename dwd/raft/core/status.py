"""Defines the status that a Raft replica reports to operators, and to the code that changes group membership."""

from enum import Enum

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Stamp, Term
from dwd.raft.core.types import Configuration, Role


class ProgressState(Enum):
    """How the leader replicates to one peer."""

    PROBE = "probe"
    """The peer's match index is unknown, so only one Append is in flight at a time."""
    REPLICATE = "replicate"
    """The peer's match index is known, so Appends are pipelined."""
    SNAPSHOT = "snapshot"
    """The peer needs compacted entries, so none are sent until it has a snapshot."""


@frozen
class PeerStatus:
    replica: ReplicaId
    state: ProgressState
    match: LogIndex
    next: LogIndex
    answers: bool
    """Whether the peer replied within the minimum election timeout."""
    caught_up: bool
    """Whether the peer is current enough to be promoted from learner to voter."""
    reluctant: bool
    """The peer reported that it prefers not to lead."""
    relayed: bool = False
    """Whether the peer gets the log from a learner (a relay). If so, this status is what the relay reported."""
    in_sync: bool = False
    """Whether the peer is a mirror of the sole voter that has every committed entry (`mirror.py`)."""


@frozen
class NodeStatus:
    group: GroupId
    replica: ReplicaId
    role: Role
    leader: ReplicaId
    term: Term
    vote: ReplicaId
    commit: LogIndex
    applied: LogIndex
    persisted: LogIndex
    first: LogIndex
    """The first index the log still has."""
    last: LogIndex
    last_term: Term
    last_stamp: Stamp = Stamp(0)
    configuration: Configuration
    tail_doubt: bool
    """Whether a crash may have removed entries that this replica acknowledged from the end of its log.

    Until a leader confirms the log, the replica acknowledges nothing, and its vote counts only in a unanimous election.
    If this persists, the group has lost quorum (`unverified_tail`).
    """
    uncommitted_bytes: int
    witness: bool
    held: LogIndex
    """The index up to which a witness (a voter without a state machine) may compact its log."""
    transferring: ReplicaId
    """The target of the running leadership transfer, or 0."""
    peers: tuple[PeerStatus, ...]
    """The replication status of each peer. It is empty unless this replica is the leader."""
