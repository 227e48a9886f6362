"""All cores of one group in one process, in lockstep: messages and writes take no time, only ticks do."""

from collections.abc import Callable
from dataclasses import replace

from dwd.base.ids import GroupId, ReplicaId
from dwd.raft.core.effects import Effects
from dwd.raft.core.messages import Message
from dwd.raft.core.node import Node
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.types import EMPTY_HARD_STATE, EMPTY_SNAPSHOT, ZERO_INDEX, Configuration, ProposalId, ReadId, Role
from tests.support.raft.seeded import SeededRng

ELECTION_TICKS_MAX = 200


class Many:
    """`down` replicas neither tick nor hear. `passes` sees every message, and says whether it arrives."""

    def __init__(self, configuration: Configuration, options: NodeOptions, *, seed: int = 1) -> None:
        rng, start = SeededRng(seed), replace(EMPTY_SNAPSHOT, configuration=configuration)
        self.nodes = {
            int(member.replica): Node(
                group=GroupId(1),
                replica=member.replica,
                options=options,
                rng=rng,
                hard_state=EMPTY_HARD_STATE,
                snapshot=start,
                entries=(),
                applied=ZERO_INDEX,
                applied_configuration=configuration,
                tail_doubt=False,
            )
            for member in configuration.members
        }
        self.down: set[int] = set()
        self.passes: Callable[[Message], bool] = lambda _: True
        self.applied = dict.fromkeys(self.nodes, 0)
        self.answered: dict[int, int] = {}
        """The index of each read that was confirmed."""
        self.leader = 0
        """Who last became the leader."""
        self._queue: list[Message] = []
        self._numbers = 0

    def elect(self) -> int:
        """Tick until a replica that is up leads; return how many ticks that took."""
        for ticks in range(ELECTION_TICKS_MAX):
            if self.leader and self.leader not in self.down:
                return ticks
            self.tick()
        raise AssertionError("nobody is elected")

    def tick(self, count: int = 1) -> None:
        for _ in range(count):
            for replica, node in self.nodes.items():
                if replica not in self.down:
                    node.tick()
                    self._pump(replica)
            self._deliver()

    def propose(self, payload: bytes = b"x") -> None:
        self._numbers += 1
        self.nodes[self.leader].propose([(ProposalId(self._numbers), payload)], unix_ms=1)
        self.settle(self.leader)

    def read(self, replica: int) -> int:
        """Begin a read there; return its key in `answered`."""
        self._numbers += 1
        self.nodes[replica].read_index(ReadId(self._numbers))
        self.settle(replica)
        return self._numbers

    def break_streams(self, replica: int) -> None:
        """End its process, so that the others notice at once."""
        self.down.add(replica)
        for other, node in self.nodes.items():
            if other not in self.down:
                node.report_unreachable(ReplicaId(replica))
                self._pump(other)
        self._deliver()

    def settle(self, replica: int) -> None:
        """Do all that follows from a call to that replica's core."""
        self._pump(replica)
        self._deliver()

    def _deliver(self) -> None:
        """As a host does, each core takes all that has come before its effects are looked at."""
        while self._queue:
            arrived, self._queue = [m for m in self._queue if self.passes(m) and m.target not in self.down], []
            for message in arrived:
                self.nodes[message.target].step(message)
            for replica in dict.fromkeys(message.target for message in arrived):
                self._pump(replica)

    def _pump(self, replica: int) -> None:
        node = self.nodes[replica]
        while node.has_effects():
            effects = node.take_effects()
            node.report_persisted(effects.write)
            self._queue += effects.messages_now + effects.messages_durable
            self._note(replica, effects)
            if effects.committed:
                node.applied(effects.committed[-1].index)

    def _note(self, replica: int, effects: Effects) -> None:
        if effects.committed:
            self.applied[replica] = effects.committed[-1].index
        for ready in effects.reads:
            self.answered[ready.read] = ready.index
        if effects.soft_state is not None and effects.soft_state.role is Role.LEADER:
            self.leader = replica
