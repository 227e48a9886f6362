"""Two replicas never both count as the only voter, and a voter gives up its vote on disk before it says so."""

from collections.abc import Sequence

from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.effects import Effects
from dwd.raft.core.messages import Append
from dwd.raft.core.state import State
from dwd.raft.core.types import EntryKind
from dwd.raft.transport import Parcel
from tests.sim.checkers.durability import Durability
from tests.sim.watching import Checker, Watch


class OneVoter(Checker):
    name = "one voter"

    def __init__(self, watch: Watch, durability: Durability) -> None:
        super().__init__(watch)
        self._durability = durability
        self._sole_voters: dict[GroupId, set[ReplicaId]] = {}

    def effects(self, state: State, effects: Effects) -> None:
        del effects
        sole_voters = self._sole_voters.setdefault(state.group, set())
        if state.configurations.voters == (state.replica,):
            sole_voters.add(state.replica)
        else:
            sole_voters.discard(state.replica)
        if len(sole_voters) > 1:
            self.report(f"group {state.group}: each of {sorted(sole_voters)} counts as the only voter")

    def sending(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        del node
        for append in (parcel for parcel in parcels if isinstance(parcel, Append)):
            durable = self._durability.get_last_index(group, append.source)
            for entry in append.entries:
                if entry.kind is EntryKind.CONFIGURATION and entry.index > durable:
                    configuration = decode_configuration(entry.payload)
                    if not configuration.is_joint and [m.replica for m in configuration.voters()] == [append.target]:
                        self.report(f"group {group}: the vote was sent at {entry.index}, while {durable} was durable")
