"""Defines the status that a node reports for each of its Raft groups.

Operators read it, and so does the code that adds and removes the members of groups.
"""

from enum import StrEnum

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Stamp, Term
from dwd.raft.core.types import ZERO_TERM, Configuration, Member, Role
from dwd.raft.ports import StateHash


class SnapshotStage(StrEnum):
    """What the receiver of a snapshot is doing."""

    QUEUED = "queued"
    """It waits for other transfers, its own or the sender's."""
    NO_SPACE = "no space"
    """It waits until its disk has room for the snapshot."""
    COPYING = "copying"
    """It waits while the sender copies its database, or copies its own to reuse the unchanged pages."""
    RECEIVING = "receiving"
    VERIFYING = "verifying"
    INSTALLING = "installing"


@frozen
class SnapshotProgress:
    """A snapshot transfer's progress, as the reporting side sees it.

    `bytes_total` is 0 until the sender's copy is ready. `bytes_done` counts what the receiver has, and `bytes_reused`
    is the part that the receiver had before the transfer.
    """

    source: NodeId
    bytes_done: int
    bytes_total: int
    bytes_reused: int = 0
    stage: SnapshotStage = SnapshotStage.RECEIVING


@frozen
class CompactionReport:
    """The result of an on-demand compaction. `first` is the first remaining log index.

    Nothing is removed if followers still need the whole log.
    """

    group: GroupId
    first: LogIndex
    applied: LogIndex
    entries_removed: int
    bytes_removed: int


@frozen
class MemberStatus:
    """This node's view of a member. Only the leader knows `match` and `state`, which are 0 and empty elsewhere."""

    member: Member
    match: LogIndex
    state: str
    """The replication state, which is "probe", "replicate" or "snapshot"."""
    caught_up: bool
    """Whether the member is current enough to be promoted from learner to voter. Only the leader knows."""
    last_contact_seconds: float
    """The time since the member's node was heard from. It is 0 for this node, and infinite without contact."""
    sending: SnapshotProgress | None = None
    """A snapshot that this replica is sending to the member."""
    relayed: bool = False
    """Whether this member gets the log from another member (a relay), not from the leader. Only the leader knows."""
    in_sync: bool = False
    """Whether this learner has every committed entry, and the sole voter waits for it. Only the leader knows."""


@frozen
class GroupStatus:
    """The status of one group on this node. If its replica has stopped serving, `failed` gives the reason."""

    group: GroupId
    replica: ReplicaId
    role: Role
    leader: ReplicaId
    leader_node: NodeId
    """The leader's node, or 0 if it is unknown."""
    term: Term
    commit: LogIndex
    applied: LogIndex
    last: LogIndex
    first: LogIndex
    log_bytes: int
    configuration: Configuration
    members: tuple[MemberStatus, ...]
    """All members. In a group that uses relays to forward the log, a learner lists only the voters and itself."""
    snapshot: SnapshotProgress | None
    tail_doubt: bool
    """Whether the log may have lost its newest entries, for example because recovery truncated a damaged write.

    If so, the replica acknowledges nothing until a leader confirms its log.
    """
    failed: DwError | None
    hindered: str | None = None
    """Why the log or state machine currently cannot be written, such as a full disk."""
    quarantined: str | None = None
    """Why the local state is not trusted. The replica votes, but neither leads nor serves until it gets a snapshot."""
    state_hash: StateHash | None = None
    """The newest hash that the state machine has recorded of its own contents."""
    alarm: str | None = None
    """A fault detected on this node that the cluster cannot repair without an operator."""
    last_term: Term = ZERO_TERM
    witness: bool = False
    """Whether this replica is a witness, which votes and keeps the log but has no state machine."""
    hibernating: bool = False
    """The group is idle and sends no heartbeats (`dwd.raft.host.hibernation`)."""
    version: int = 0
    """The version of the command set that the group currently uses. It is 0 on a witness, or if unknown."""
    last_stamp: Stamp = Stamp(0)
    """When the last log entry was proposed. It is 0 if that is unknown."""
    is_sending_snapshot: bool = False
    """Whether a member is catching up from this replica's snapshot, and would start again with another leader."""
    is_short_of_log_space: bool = False
    """Whether a member needs another snapshot, because this replica's disk had no room to keep the log for it."""
