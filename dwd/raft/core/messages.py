"""The messages between replicas of one group. Each names its sender, its receiver and the sender's term.

Source: Ongaro & Ousterhout 2014, figure 2 (votes, appends); thesis 9.6 (pre-vote), 6.4 (ReadIndex), 3.10 (transfer).
"""

from __future__ import annotations

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.types import NO_REPLICA, ZERO_INDEX, Entry, ReadId, SnapshotMeta

Report = tuple[tuple[ReplicaId, LogIndex], ...]
"""The responsive learners below a relay, each with its last index (`relay.py`)."""


@frozen
class VoteRequest:
    """Requests a vote. With `pre`, it is a pre-vote that changes nothing, and `term` is the proposed term."""

    source: ReplicaId
    target: ReplicaId
    term: Term
    pre: bool
    last_index: LogIndex
    last_term: Term
    transfer: bool = False
    """The leader requested this election (TimeoutNow), so voters may vote although it is alive (thesis 4.2.3)."""


@frozen
class VoteReply:
    source: ReplicaId
    target: ReplicaId
    term: Term
    pre: bool
    granted: bool
    doubtful: bool = False
    """Whether the voter lost its log tail, and so may lack entries that it acknowledged.

    The `unverified_tail` module explains how such a vote counts.
    """


@fast_dataclass
class Append:
    source: ReplicaId
    target: ReplicaId
    term: Term
    previous_index: LogIndex
    previous_term: Term
    entries: tuple[Entry, ...]
    commit: LogIndex
    leader: ReplicaId = NO_REPLICA
    """The leader on whose behalf a relay sends this, or 0 if the leader sends it."""


@fast_dataclass
class AppendReply:
    """Answers an Append. `match` is the last index known to be durable and equal to the leader's.

    On rejection, `hint_index` and `hint_term` name the follower's last entry at or before the conflict. This lets the
    leader skip a whole term at a time.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    accepted: bool
    match: LogIndex
    hint_index: LogIndex
    hint_term: Term


@fast_dataclass
class Heartbeat:
    """Keeps a follower from campaigning, and tells it the commit index.

    `commit` never exceeds what the target is known to match. `round` numbers leadership confirmations.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    commit: LogIndex
    round: int
    held: LogIndex = ZERO_INDEX
    """A witness may discard entries up to this index, because enough data voters have them (`witness.py`)."""
    leader: ReplicaId = NO_REPLICA
    """The leader on whose behalf a relay sends this message, or 0 if the leader sends it."""
    fan_out: int = 0
    """The relay tree's fan-out, or 0 if the leader replicates to every member directly."""
    roll_call: bool = False
    """Asks the receiver to report the responsive learners below it."""


@fast_dataclass
class HeartbeatReply:
    source: ReplicaId
    target: ReplicaId
    term: Term
    round: int
    reluctant: bool = False
    """The sender currently has trouble writing and should not be made leader."""
    lease: bool = False
    """The sender will vote for nobody else within the shortest election timeout (`lease.py`)."""
    below: Report = ()


@fast_dataclass
class ReadRequest:
    """Asks the leader or upstream relay for a read index. Many local reads share one request."""

    source: ReplicaId
    target: ReplicaId
    term: Term
    read: ReadId
    doubtful: bool = False
    """Whether the sender lost its log tail.

    If so, the leader discards the sender's acknowledgments and replies with the last index of the leader's log.
    """


@fast_dataclass
class ReadReply:
    """Answers a ReadRequest. `refused` with index 0 means that leadership was not confirmed, so the reader retries.

    `refused` with an index goes only to a reader with an unverified log tail. Leadership was not confirmed, but that
    reader's unverified vote helped elect this leader.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    read: ReadId
    index: LogIndex
    refused: bool


@frozen
class SnapshotOffer:
    """Tells a target that is too far behind the log to fetch this snapshot from the sender's node."""

    source: ReplicaId
    target: ReplicaId
    term: Term
    snapshot: SnapshotMeta
    leader: ReplicaId = NO_REPLICA
    """The leader on whose behalf a relay sends this message, or 0 if the leader sends it."""


@frozen
class TimeoutNow:
    """Asks a caught-up voter to start an election immediately (thesis 3.10)."""

    source: ReplicaId
    target: ReplicaId
    term: Term


Message = (
    VoteRequest
    | VoteReply
    | Append
    | AppendReply
    | Heartbeat
    | HeartbeatReply
    | ReadRequest
    | ReadReply
    | SnapshotOffer
    | TimeoutNow
)
