"""Handles the voters that lead only temporarily: witnesses, and voters with priority 0.

A witness keeps the log but has no state machine. All other voters are called data voters here.

A witness votes and acknowledges like any voter, but serves no proposals or reads. Normally it never campaigns. It does
so only after refusing its vote to a data voter with an outdated log. The witness may then hold the only surviving copy
of some entries. As leader, it sends those entries to a data voter, and transfers leadership to it immediately. Any two
of three replicas can therefore elect a leader. A priority 0 voter stores and serves data, but campaigns and transfers
in the same way.

**Log retention.** An entry may be committed by one data voter plus witnesses. If that voter dies, only the witnesses
have it. A witness therefore keeps an entry until f + 1 data voters have it, where f is the number of failures that the
group tolerates. If there are fewer data voters, all of them must have it. In `Heartbeat.held`, the leader sends the
index up to which this is true (`held_index.py`).

A witness's snapshot is only a log position. A witness accepts a snapshot offer without downloading anything, and can
offer snapshots only to other witnesses.

Source: J.-F. Paris, "Voting with Witnesses", ICDCS 1986; B. Liskov and others, "Replication in the Harp File System",
SOSP 1991 (witnesses keep a log while a copy is down).
"""

from dwd.base.ids import ReplicaId
from dwd.raft.core import transfer
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.successors import iter_successors, pick_best_successor
from dwd.raft.core.types import MemberRole


def is_interim_leader(state: State) -> bool:
    """Returns whether this replica may lead only temporarily, because it is a witness or has priority 0."""
    if state.witness:
        return True
    member = state.configuration.find(state.replica)
    return member is not None and (member.role is MemberRole.WITNESS or member.priority == 0)


def record_rejected_candidate(state: State, candidate: ReplicaId) -> None:
    """Notes that this replica refused to vote for `candidate`, whose log is outdated.

    If the candidate is a regular voter, a witness or priority 0 voter may now campaign, to supply the missing entries.
    """
    member = state.configuration.find(candidate)
    if member is not None and member.role is MemberRole.VOTER and member.priority > 0 and is_interim_leader(state):
        state.needed = True


def hand_over(state: State) -> None:
    """Starts a transfer from a temporary leader to the eligible voter with the longest log."""
    if state.transfer is not None:
        return
    ready = (
        (m, progress)
        for m, progress in iter_successors(state, reluctant=True)
        if progress.state is ProgressState.REPLICATE
    )
    successor = pick_best_successor(ready)
    if successor is not None:
        transfer.begin(state, successor.replica)
