"""The messages between replicas of one group. Each names its sender, its receiver and the sender's term.

Source: Ongaro & Ousterhout 2014, figure 2 (votes, appends); thesis 9.6 (pre-vote), 6.4 (ReadIndex), 3.10 (transfer).
"""

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.types import NO_REPLICA, ZERO_INDEX, Entry, ReadId, SnapshotMeta

Report = tuple[tuple[ReplicaId, LogIndex], ...]
"""The responsive learners in a relay's subtree, each with its last log index.

A relay is a replica that forwards the leader's log to learners (`relay.py`).
"""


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
    """Whether the leader requested this election with TimeoutNow.

    If so, voters may grant their vote even though the leader is alive (thesis 4.2.3).
    """


@frozen
class VoteReply:
    source: ReplicaId
    target: ReplicaId
    term: Term
    pre: bool
    granted: bool
    doubtful: bool = False
    """Whether the voter may have lost its log tail, and so may lack entries that it acknowledged.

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

    `commit` never exceeds the target's known match index. `round` numbers the heartbeat rounds with which the leader
    confirms that it still leads.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    commit: LogIndex
    round: int
    held: LogIndex = ZERO_INDEX
    """The index up to which a witness may discard entries, because enough other voters store them.

    A witness is a voter that keeps the log but has no state machine (`witness.py`).
    """
    leader: ReplicaId = NO_REPLICA
    """The leader on whose behalf a relay sends this message, or 0 if the leader sends it."""
    fan_out: int = 0
    """The relay tree's fan-out, or 0 if the leader replicates to every member directly."""
    roll_call: bool = False
    """Whether the receiver should report which learners in its part of the relay tree are responsive."""


@fast_dataclass
class HeartbeatReply:
    source: ReplicaId
    target: ReplicaId
    term: Term
    round: int
    reluctant: bool = False
    """Whether the sender should not be made leader, because it cannot write to disk or is forbidden to lead."""
    lease: bool = False
    """Whether the sender promises not to vote for another replica within the minimum election timeout (`lease.py`)."""
    below: Report = ()


@fast_dataclass
class ReadRequest:
    """Asks the leader or upstream relay for a read index. Many local reads share one request."""

    source: ReplicaId
    target: ReplicaId
    term: Term
    read: ReadId
    doubtful: bool = False
    """Whether the sender may have lost its log tail.

    If so, the leader discards the sender's acknowledgments and replies with the last index of the leader's log.
    """


@fast_dataclass
class ReadReply:
    """Answers a ReadRequest.

    `refused` means that the leader could not confirm its leadership. `index` is then normally 0, and the reader
    retries.

    A refusal does carry an index if the reader voted for this leader while unsure whether it had lost the end of its
    log. The `unverified_tail` module explains how the reader uses the index.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    read: ReadId
    index: LogIndex
    refused: bool


@frozen
class SnapshotOffer:
    """Tells the target to fetch this snapshot from the sender's node, because the entries it needs are unavailable."""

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
