"""Saves messages and disk syncs by contacting only the fastest majority of voters at first.

**Appends.** A voter that was too slow to count toward the last commit is marked as `spared`. It gets its entries late,
in one Append at the next tick. After each heartbeat interval, one Append goes to all voters, to find the fastest again.
A new commit index is not sent by itself, but with the next entries or at the next tick. Entries for a peer that serves
reads are never delayed.

**Reads.** A ReadIndex round sends heartbeats only to the voters that were first to answer the last regular heartbeat.
If the round is still unconfirmed at the next tick, heartbeats go to all voters.

Invariant: this module only delays messages, by at most one tick. Any network may do the same, so Raft stays safe.
Source: the "thrifty" mode of Moraru, Andersen and Kaminsky, "There Is More Consensus in Egalitarian Parliaments", SOSP
2013.
"""

from collections.abc import Collection

from dwd.base.ids import ReplicaId
from dwd.raft.core.progress import Progress
from dwd.raft.core.quorum import holds_majority
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import MemberRole


def mark_delayed_voters(state: State) -> None:
    """Marks the voters that the latest commit did not need, so their appends can be delayed.

    Learners are never delayed, since they must catch up. Voters with a higher priority than the leader are not delayed
    either, since they should take over. A witness is a voter without a state machine. If the group has witnesses, no
    other voter is delayed, so the other voters can replace a dead leader without needing entries from a witness.

    No peer is delayed if one of the up-to-date voters would not campaign. If the leader died, that voter would refuse
    its vote to the delayed voters, whose logs are shorter.
    """
    if not (state.progress and state.options.thrifty_appends) or state.commit <= state.raced_after:
        return
    leader = state.configuration.find(state.replica)
    if leader is None:
        return
    role = MemberRole.WITNESS if state.configurations.witnesses else MemberRole.VOTER
    peers = [(m, state.progress[m.replica]) for m in state.configuration.members if m.replica in state.progress]
    willing = all(
        member.priority > 0 and not progress.reluctant
        for member, progress in peers
        if member.role is MemberRole.VOTER and progress.match >= state.commit
    )
    for member, progress in peers:
        behind = progress.match < state.commit
        progress.spared = willing and behind and member.role is role and member.priority <= leader.priority


def may_delay_append(state: State, progress: Progress) -> bool:
    """Returns whether a peer's missing entries can wait: they are few, recent, and not needed for reads."""
    if not state.options.thrifty_appends or progress.state is not ProgressState.REPLICATE or state.relayed_leader:
        return False
    log, due = state.log, max(state.owed, state.configurations.index)
    if progress.next > log.last_index:  # it lacks only the new commit index
        return due < log.last_index
    return (
        progress.spared
        and not progress.reading
        and state.transfer is None
        and max(due, log.cache_first - 1) < progress.next
        and log.last_index - progress.match < state.options.caught_up_entries
    )


def tick(state: State) -> None:
    """Schedules the sending of all entries that have been delayed so far."""
    if state.options.thrifty_appends and state.owed != state.log.last_index:
        state.owed = state.log.last_index
        state.feed = True


def stop_delaying(state: State) -> None:
    """Stops delaying appends until a future entry is committed, to find the fastest voters again."""
    state.raced_after = state.log.last_index
    for progress in state.progress.values():
        state.feed = state.feed or progress.spared
        progress.spared = progress.reading = False


def forms_quorum(state: State, asker: ReplicaId, others: Collection[ReplicaId]) -> bool:
    """Returns whether this leader, `asker` and `others` form a quorum. `asker` is the replica that wants to read."""
    own = state.replica
    return holds_majority(state.configurations.halves, lambda voter: voter in (own, asker) or voter in others)


def choose_read_voters(state: State) -> list[ReplicaId]:
    """Returns the fastest voters that can confirm the read round, or all peers if too few replied recently."""
    chosen: list[ReplicaId] = []
    voters = state.configurations.voters
    for asker in state.leader_reads.askers:
        spare = [
            peer for peer in state.leader_reads.quickest if peer != asker and peer in voters and peer not in chosen
        ]
        while not forms_quorum(state, asker, chosen):
            if not spare:
                return list(state.progress)
            chosen.append(spare.pop(0))
    return chosen
