"""Nothing of a term leaves before that term and the vote in it are durable; what is acknowledged is durable, and what
is committed is on a majority (the promise at `dwd.raft.core.effects`). Durable is what the log
store said was.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.raft.core.configurations import list_voter_sets
from dwd.raft.core.effects import Effects
from dwd.raft.core.messages import AppendReply, Message, VoteReply, VoteRequest
from dwd.raft.core.quorum import Half
from dwd.raft.core.state import State
from dwd.raft.core.types import Role
from dwd.raft.ports import LogWrite
from dwd.raft.transport import Parcel
from tests.sim.watching import Checker, Watch


@dataclass(slots=True)
class _Durable:
    term: int = 0
    vote: int = 0
    last: int = 0


class Durability(Checker):
    name = "durability"

    def __init__(self, watch: Watch) -> None:
        super().__init__(watch)
        self._durable: dict[tuple[int, int], _Durable] = {}
        self._committed: dict[tuple[int, int], int] = {}

    def recovered(self, group: GroupId, replica: ReplicaId, log: Any) -> None:
        last = log.entries[-1].index if log.entries else log.compacted.index
        self._durable[group, replica] = _Durable(log.hard_state.term, log.hard_state.vote, last)

    def written(self, write: LogWrite) -> None:
        known = self._durable.setdefault((write.group, write.replica), _Durable())
        if write.hard_state is not None:
            known.term, known.vote = write.hard_state.term, write.hard_state.vote
        if write.reset is not None:
            known.last = write.reset.index
        if write.entries:
            known.last = write.entries[-1].index

    def effects(self, state: State, effects: Effects) -> None:
        """A leader's commit index rose: a majority of each half holds the log up to there. A configuration is counted
        by its own halves, which the core leaves within the step that commits it: it is looked at where it stands.
        """
        del effects
        who = (state.group, state.replica)
        before = self._committed.get(who, 0)
        if state.commit == before:
            return
        self._committed[who] = state.commit
        if state.role is not Role.LEADER or state.commit < state.term_start:
            return  # learnt as a follower
        if state.configurations.index <= state.commit:  # else other voters counted than are in force now
            self._look(state, state.commit, state.configurations.halves)
        for index, configuration in state.configurations.list_between(before, state.commit):
            self._look(state, index, list_voter_sets(configuration))

    def _look(self, state: State, index: int, halves: Sequence[Half]) -> None:
        for half in halves:
            holding = [voter for voter in half if self.get_last_index(state.group, voter) >= index]
            if len(holding) <= len(half) // 2:
                self.report(f"group {state.group}: {index} was committed, and durable on {len(holding)} of {half}")

    def get_last_index(self, group: GroupId, replica: ReplicaId) -> int:
        """Returns the index of the last entry on the replica's disk."""
        known = self._durable.get((group, replica))
        return 0 if known is None else known.last

    def sending(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        for parcel in parcels:
            if not isinstance(parcel, Message) or (isinstance(parcel, VoteRequest | VoteReply) and parcel.pre):
                continue
            known = self._durable.get((group, parcel.source)) or _Durable()
            if parcel.term > known.term:
                self.report(f"group {group}: {parcel} left while term {known.term} was durable")
            elif isinstance(parcel, VoteReply) and parcel.granted and parcel.term == known.term:
                if known.vote != parcel.target:
                    self.report(f"group {group}: {parcel} left while the durable vote was for {known.vote:x}")
            elif isinstance(parcel, AppendReply) and parcel.accepted and parcel.match > known.last:
                self.report(f"group {group}: {parcel} left while {known.last} was durable")
