"""Defines the value types of the Raft algorithm: log entries, configurations and persistent state.

The host, mentioned below, is the component that runs a node's replicas and performs their I/O.

Source: Ongaro & Ousterhout 2014, figure 2; Ongaro's thesis, chapter 4 (configurations are log entries).
"""

from enum import IntEnum
from typing import NewType

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.ids import LogIndex, NodeId, ReplicaId, Stamp, Term

ProposalId = NewType("ProposalId", int)
"""Identifies a proposal until its outcome is known. The host keeps it unique per replica since boot."""
ReadId = NewType("ReadId", int)
"""Identifies a read. The ID includes a value that changes at each restart, so older replies never match."""
WriteId = NewType("WriteId", int)
"""The sequence number of a batch of writes and messages (`Effects`) that a Raft node hands to its host.

Numbering restarts at 1 on each boot.
"""

NO_REPLICA = ReplicaId(0)


class EntryKind(IntEnum):
    NOOP = 0
    COMMAND = 1
    CONFIGURATION = 2


@fast_dataclass
class Entry:
    """A log entry. The leader sets the timestamp `stamp` to max(its clock, the previous entry's timestamp + 1)."""

    index: LogIndex
    term: Term
    kind: EntryKind
    stamp: Stamp
    payload: bytes


class MemberRole(IntEnum):
    """What a member may do."""

    VOTER = 0
    LEARNER = 1
    WITNESS = 2
    """A voter with a log but no state machine. It serves nothing, and leads only temporarily (`witness.py`)."""


@frozen
class Member:
    """A replica on a node. A replica that is recreated without its data gets a new replica ID."""

    node: NodeId
    replica: ReplicaId
    role: MemberRole
    priority: int = 1


@frozen
class Configuration:
    """A group's members, sorted by replica ID. It takes effect when appended (thesis 4.1).

    In a joint configuration (thesis 4.3), `voters()` returns the new voters and `outgoing` lists the old ones. Every
    decision needs a majority of both. Replicas in `leaving` remain members until the joint phase ends.
    """

    members: tuple[Member, ...]
    outgoing: tuple[ReplicaId, ...] = ()
    """The voters of the old configuration while joint, in order; some of them may vote in the new one too."""
    leaving: tuple[ReplicaId, ...] = ()
    """The `outgoing` voters that the new configuration removes. They keep their old role."""

    @property
    def is_joint(self) -> bool:
        return bool(self.outgoing)

    def voters(self) -> tuple[Member, ...]:
        """Returns the voters, including witnesses. In a joint configuration, these are the new voters."""
        return tuple(m for m in self.members if m.role is not MemberRole.LEARNER and m.replica not in self.leaving)

    def find(self, replica: ReplicaId) -> Member | None:
        return next((m for m in self.members if m.replica == replica), None)

    def find_on_node(self, node: NodeId) -> Member | None:
        """Returns the node's member, preferring one that is not leaving."""
        members = [m for m in self.members if m.node == node]
        return next((m for m in members if m.replica not in self.leaving), members[0] if members else None)


class ChangeKind(IntEnum):
    ADD_LEARNER = 0
    PROMOTE = 1
    REMOVE = 2
    REPLACE_LOST = 3
    """Remove the replica on `member.node`, which lost its log or vote, and add `member` as a learner."""
    DEMOTE = 4
    """Make a voter a learner."""
    ADD_WITNESS = 5
    """Add a voter without a state machine. A replica can never become a witness later, or stop being one."""
    SET_PRIORITY = 6
    """Give the replica `member.replica` the priority `member.priority`."""


@frozen
class ConfigurationChange:
    """A single membership change, which affects at most one voter (thesis 4.1)."""

    kind: ChangeKind
    member: Member


@frozen
class JointChange:
    """Several membership changes, applied in order as one.

    If more than one voter changes, the group enters a joint configuration and leaves it automatically (thesis 4.3).
    """

    changes: tuple[ConfigurationChange, ...]


@frozen
class HardState:
    """The state that must be durable before a replica sends any message in `term`.

    `commit` may lag, because it only speeds up restarts.
    """

    term: Term
    vote: ReplicaId
    commit: LogIndex


@fast_dataclass
class SnapshotMeta:
    """Describes a snapshot that covers the log up to and including `index`."""

    index: LogIndex
    term: Term
    stamp: Stamp
    configuration: Configuration


class Role(IntEnum):
    FOLLOWER = 0
    PRE_CANDIDATE = 1
    CANDIDATE = 2
    LEADER = 3


ZERO_TERM = Term(0)
ZERO_INDEX = LogIndex(0)
ZERO_WRITE = WriteId(0)
EMPTY_CONFIGURATION = Configuration(members=())
EMPTY_SNAPSHOT = SnapshotMeta(index=ZERO_INDEX, term=ZERO_TERM, stamp=Stamp(0), configuration=EMPTY_CONFIGURATION)
EMPTY_HARD_STATE = HardState(term=ZERO_TERM, vote=NO_REPLICA, commit=ZERO_INDEX)
