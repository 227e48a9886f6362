"""Speaking at once to the quickest majority only, because messages and syncs are what a commit and a read cost.

**Appends.** A voter that the last commit did not need is spared: it gets its entries in one Append at the next tick.
After each interval of heartbeats one Append goes to everybody, so that the quickest are found again. The news of a
commit rides with the next entries, or waits for the tick too. A peer that serves reads is not spared.

**Reads.** A round asks the voters that were first to answer the last heartbeat to all. A round that is still open at
the next tick asks everybody.

Invariant: this only delays messages, by a tick at most, as any network may.
Source: the "thrifty" mode of Moraru, Andersen and Kaminsky, "There Is More Consensus in Egalitarian Parliaments",
SOSP 2013.
"""

from __future__ import annotations

from collections.abc import Collection

from dwd.base.ids import ReplicaId
from dwd.raft.core.progress import Progress
from dwd.raft.core.quorum import holds_majority
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import MemberRole


def committed(state: State) -> None:
    """Spare the voters that were not needed for the commit just made.

    Learners are to catch up, and a voter of higher priority is to take over: neither is spared. Where there are
    witnesses only they are, so that a data voter can follow a dead leader without their help. Nobody is spared
    while the commit rests on a voter that would not stand: it would refuse its vote to all who know less.
    """
    if not state.options.thrifty_appends or state.commit <= state.raced_after:
        return
    own = state.configuration.find(state.replica)
    if own is None:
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
        progress.spared = willing and behind and member.role is role and member.priority <= own.priority


def may_wait(state: State, progress: Progress) -> bool:
    """Whether what a peer lacks may wait: it is little, came since the last tick, and nobody needs it there."""
    if not state.options.thrifty_appends or progress.state is not ProgressState.REPLICATE or state.speaks_for:
        return False
    log, due = state.log, max(state.owed, state.configurations.index)
    if progress.next > log.last_index:  # it lacks only the news of a commit
        return due < log.last_index
    return (
        progress.spared
        and not progress.reading
        and state.transfer is None
        and max(due, log.cache_first - 1) < progress.next
        and log.last_index - progress.match < state.options.caught_up_entries
    )


def tick(state: State) -> None:
    """Have the spared voters fed with all that the log holds now."""
    if state.options.thrifty_appends and state.owed != state.log.last_index:
        state.owed = state.log.last_index
        state.feed = True


def race(state: State) -> None:
    """Spare nobody until an entry that is yet to come is committed."""
    state.raced_after = state.log.last_index
    for progress in state.progress.values():
        state.feed = state.feed or progress.spared
        progress.spared = progress.reading = False


def confirm(state: State, asker: ReplicaId, others: Collection[ReplicaId]) -> bool:
    """Whether this leader, the replica that asked for a read, and `others` are a majority."""
    own = state.replica
    return holds_majority(state.configurations.halves, lambda voter: voter in (own, asker) or voter in others)


def whom_to_ask(state: State) -> list[ReplicaId]:
    """Choose the quickest voters that can confirm the round of reads, or all peers if too few have answered lately."""
    chosen: list[ReplicaId] = []
    voters = state.configurations.voters
    for asker in state.leader_reads.askers:
        left = [peer for peer in state.leader_reads.quickest if peer != asker and peer in voters and peer not in chosen]
        while not confirm(state, asker, chosen):
            if not left:
                return list(state.progress)
            chosen.append(left.pop(0))
    return chosen
