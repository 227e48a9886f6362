"""Defines the mutable state of one Raft replica.

The Raft rules are functions that operate on `State`, with one module per message or decision. The methods of `State`
only keep its fields consistent.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from dwd.base.clock import Clock, Rng
from dwd.base.errors import InvariantViolation, NotLeader
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Term
from dwd.raft.core.configurations import Configurations
from dwd.raft.core.log_view import LogView
from dwd.raft.core.messages import Message, SnapshotOffer, VoteReply
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.outbox import Outbox
from dwd.raft.core.progress import Progress
from dwd.raft.core.tree import Tree
from dwd.raft.core.types import (
    NO_REPLICA,
    ZERO_INDEX,
    ZERO_TERM,
    Configuration,
    Entry,
    HardState,
    ReadId,
    Role,
    SnapshotMeta,
)
from dwd.raft.core.waiting_reads import LeaderReads, PeerReads


@dataclass(slots=True)
class UnverifiedTail:
    """The state kept while the log may lack entries that this replica acknowledged. See `unverified_tail.py`."""

    voted_term: Term = ZERO_TERM
    """The last term in which this replica cast a new vote since startup. A repeated vote does not count."""
    request: ReadId | None = None
    """The ID of the pending request that asks the leader to confirm this replica's log."""
    request_ticks: int = 0
    confirm_at: LogIndex | None = None
    """The index that the current leader confirmed. The tail is verified once the log matches up to it."""


class VoteStage(Enum):
    """How far the handover of a sole voter's vote has come (`vote_handover.py`)."""

    ASKED = auto()
    """The leader waits for the mirror's reply to a heartbeat."""
    CONFIRMED = auto()
    """The leader waits until the mirror has the whole log."""
    SWAPPING = auto()
    """The joint configuration is in the log."""


@dataclass(slots=True)
class Transfer:
    """A leadership transfer to `target` (`transfer.py`)."""

    target: ReplicaId
    ticks: int = 0
    asked: bool = False
    """TimeoutNow was sent to the target."""
    vote: VoteStage | None = None
    """Set if the target is a learner, which gets this leader's vote too."""


@dataclass(slots=True)
class Timers:
    """Timers, in ticks. `patience` is the current randomized election timeout."""

    election: int = 0
    patience: int = 0
    heartbeat: int = 0
    hurry: int = 0
    """The ticks left in which the group is known to have no leader.

    During this time, the replica votes at once and uses a short election timeout.
    """
    gone: ReplicaId = NO_REPLICA
    """The most recently lost leader. Candidates do not wait for it to campaign first."""
    quiet: int = 0
    """The ticks left after startup until this replica may vote or campaign.

    Before the restart, it may have promised a leader not to vote for another candidate yet (`lease.py`).
    """
    lateness: int = 0
    """A score that grows while ticks arrive late, and falls while they are on time (`tick.py`)."""


@dataclass(slots=True, kw_only=True)
class State:
    group: GroupId
    replica: ReplicaId
    options: NodeOptions
    rng: Rng
    log: LogView
    configurations: Configurations
    term: Term
    vote: ReplicaId
    commit: LogIndex
    applied: LogIndex
    handed: LogIndex
    """The index of the last entry that was passed to the host to be applied."""
    doubt: UnverifiedTail | None
    witness: bool = False
    """Whether this replica is a witness, which has no state machine (`witness.py`)."""
    needed: bool = False
    """Whether this witness or priority-0 voter may campaign, because its log has entries that a candidate lacks."""
    held: LogIndex = ZERO_INDEX
    """The index up to which this witness may discard entries, because enough voters with a state machine have them."""
    clock: Clock | None = None
    """The clock that times leader leases (`lease.py`). Nothing else uses it."""
    role: Role = Role.FOLLOWER
    may_lead: bool = True
    """Whether this replica may lead. It may not while the host distrusts its state or clock, but it still votes."""
    leader: ReplicaId = NO_REPLICA
    feeder: ReplicaId = NO_REPLICA
    """The replica that sends this replica the log. Replies and read requests go there.

    It is either the leader or a relay, which is a learner that forwards the log to other learners (`relay.py`).
    """
    fan_out: int = 0
    """The relay tree's fan-out, from the last heartbeat."""
    tree: Tree | None = None
    """The relay subtree that this replica replicates to, if any (`relay.py`)."""
    verified: LogIndex = ZERO_INDEX
    """The last index at which this follower's log is known to match the current leader's."""
    handed_bytes: int = 0
    handed_sizes: list[tuple[LogIndex, int]] = field(default_factory=list)
    timers: Timers = field(default_factory=Timers)
    outbox: Outbox = field(default_factory=Outbox)
    votes: dict[ReplicaId, VoteReply] = field(default_factory=dict)
    sworn: frozenset[ReplicaId] = frozenset()
    """The replicas that voted for this leader while their logs were possibly incomplete (`unverified_tail.py`)."""
    progress: dict[ReplicaId, Progress] = field(default_factory=dict)
    """The peers that this replica replicates to. On a leader, these are all members not served by a relay."""
    term_start: LogIndex = ZERO_INDEX
    """The index of the leader's no-op. Reads and configuration changes wait until it is committed."""
    uncommitted_bytes: int = 0
    feed: bool = False
    """On a leader or relay, whether there may be something to send to peers."""
    owed: LogIndex = ZERO_INDEX
    """The index up to which entries must be sent now, even to voters whose appends are delayed (`thrift.py`)."""
    raced_after: LogIndex = ZERO_INDEX
    """The last log index at the time when the leader began to measure which voters are fastest (`thrift.py`).

    The leader delays no appends until a later entry is committed.
    """
    leader_reads: LeaderReads = field(default_factory=LeaderReads)
    transfer: Transfer | None = None
    transfer_rest: int = 0
    """The ticks left until this leader may start an automatic leadership transfer."""
    lease_barred: bool = False
    """Whether leases are invalid for the rest of this term, because this leader has sent TimeoutNow."""
    hindered: bool = False
    """Whether this node could not write its log or state at the last tick, for example because the disk is full."""
    offer: SnapshotOffer | None = None
    """The snapshot that the host is fetching."""
    peer_reads: PeerReads = field(default_factory=PeerReads)
    checked_configuration: LogIndex | None = None
    checked_commit: LogIndex = ZERO_INDEX
    checked_term: Term = ZERO_TERM

    @property
    def configuration(self) -> Configuration:
        return self.configurations.current

    @property
    def is_relay_tree_learner(self) -> bool:
        """Whether this is a learner of a group that has a relay tree."""
        return self.fan_out > 0 and self.role is Role.FOLLOWER and self.replica not in self.configurations.voters

    @property
    def last_sendable_index(self) -> LogIndex:
        """The last index that may be sent to peers.

        A relay forwards only committed entries. A leader that gives up its vote sends only what is on its own disk.
        """
        if self.role is not Role.LEADER:
            return self.commit
        return self.log.stable if self.has_given_up_vote else self.log.last_index

    @property
    def has_given_up_vote(self) -> bool:
        """Whether this replica leads, although another one is the only voter (`vote_handover.py`)."""
        voters = self.configurations.voters
        return len(voters) == 1 and voters[0] != self.replica and self.role is Role.LEADER

    @property
    def relayed_leader(self) -> ReplicaId:
        """The leader on whose behalf this relay replicates, or 0 on the leader."""
        return NO_REPLICA if self.tree is None else self.tree.leader

    def send(self, message: Message) -> None:
        """Queues a message to be sent once the current term is durable, which it usually is already."""
        if self.outbox.durable_term >= self.term:
            self.outbox.now.append(message)
        else:
            self.outbox.durable.append(message)

    def send_durable(self, message: Message) -> None:
        """Queues a message to be sent once all earlier state changes are durable."""
        self.outbox.durable.append(message)

    def set_term(self, term: Term, vote: ReplicaId) -> None:
        if term < self.term:
            raise InvariantViolation("the term would decrease", term=self.term, to=term)
        if (term, vote) != (self.term, self.vote):
            self.outbox.hard_state_changed = True
        if term != self.term:
            self.progress, self.tree = {}, None
        self.term, self.vote = term, vote

    def commit_to(self, index: int) -> None:
        """Advances the commit index to `index`. It never decreases."""
        if index <= self.commit:
            return
        if index > self.log.last_index:
            raise InvariantViolation(
                "committed entries are missing: this log lost entries that it had acknowledged",
                commit=index,
                last=self.log.last_index,
            )
        self.commit = LogIndex(index)
        if self.progress:
            self.feed = True

    def append(self, entries: Sequence[Entry]) -> None:
        """Appends entries. Configurations among them take effect immediately (thesis 4.1)."""
        self.log.append(entries)
        self.configurations.record_appended(entries)

    def truncate_after(self, index: int) -> None:
        """Drops a conflicting tail, and the configurations in it (thesis 4.1)."""
        if index < self.commit:
            raise InvariantViolation("a committed entry would be replaced", commit=self.commit, after=index)
        if self.role is Role.LEADER:
            raise InvariantViolation("a leader would truncate its own log", after=index)
        self.log.truncate_after(index)
        self.outbox.clip_writes(index)
        self.configurations.truncate_after(index)
        self.verified = LogIndex(min(self.verified, index))

    def make_not_leader_error(self) -> NotLeader:
        member = self.configuration.find(self.leader)
        leader_text = f"the leader is replica {self.leader:x}" if member else "the leader is unknown"
        return NotLeader(
            "raft.not_leader",
            f"this replica is not the leader of group {self.group}; {leader_text}",
            leader_node=member.node if member else 0,
            group=self.group,
        )

    def hard_state(self) -> HardState:
        return HardState(term=self.term, vote=self.vote, commit=self.commit)


def restore_state(
    *,
    group: GroupId,
    replica: ReplicaId,
    options: NodeOptions,
    rng: Rng,
    hard_state: HardState,
    snapshot: SnapshotMeta,
    entries: Sequence[Entry],
    applied: LogIndex,
    applied_configuration: Configuration,
    tail_doubt: bool,
    witness: bool,
    clock: Clock | None,
) -> State:
    """Restores a replica from its durable state. Raises InvariantViolation if that state is inconsistent."""
    log = LogView(snapshot, entries)
    if not snapshot.index <= applied <= log.last_index:
        raise InvariantViolation(
            "the state machine's position is outside its log",
            applied=applied,
            compacted=snapshot.index,
            last=log.last_index,
        )
    configurations = Configurations(applied, applied_configuration)
    configurations.record_appended([entry for entry in entries if entry.index > applied])
    commit = LogIndex(max(applied, min(hard_state.commit, log.last_index)))
    if log.last_term > hard_state.term and not tail_doubt:
        raise InvariantViolation("the log has a later term than the hard state", term=hard_state.term)
    lost_term = log.last_term > hard_state.term
    state = State(
        group=group,
        replica=replica,
        options=options,
        rng=rng,
        log=log,
        configurations=configurations,
        term=log.last_term if lost_term else hard_state.term,
        vote=NO_REPLICA if lost_term else hard_state.vote,
        commit=commit,
        applied=applied,
        handed=applied,
        doubt=UnverifiedTail() if tail_doubt else None,
        checked_commit=commit,
        witness=witness,
        clock=clock,
    )
    state.timers.quiet = options.election_ticks_min if options.lease_reads else 0
    state.outbox.durable_term = hard_state.term
    state.outbox.hard_state_changed = lost_term
    state.outbox.written_commit = hard_state.commit
    return state
