"""Arranges a large group's learners in a tree, in which each learner forwards the log to its children.

A learner that forwards the log is called a relay. `Tree` tracks the progress of the learners below one replica.

Learners are sorted by replica ID, and laid out like a heap in an array. The leader replicates to the first `fan_out`
learners. The children of position p start at position (p + 1) * fan_out. Voters are not in the tree, so elections do
not change it.

Invariant: a learner forwards only to higher IDs, so replicas with different configurations never form a cycle. Stale
messages about a dead leader or learner therefore cannot circulate forever.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.messages import Report
from dwd.raft.core.types import NO_REPLICA, Configuration


@dataclass(slots=True)
class Distant:
    """A learner two or more levels below this replica in the relay tree."""

    level: int
    named: int
    """The tick at which a relay last reported this learner, or at which the learner joined this subtree."""
    match: LogIndex | None = None
    """Its last reported match index, or None before the first report."""


class Tree:
    """The part of the relay tree below one replica, valid for one term.

    `leader` is the group's leader if this replica is a relay, and 0 if it is the leader itself.
    """

    __slots__ = ("asked", "children", "configuration", "distant", "fan_out", "leader", "ticks")

    def __init__(self, leader: ReplicaId) -> None:
        self.leader = leader
        self.configuration: Configuration | None = None
        self.fan_out = 0
        self.children: list[ReplicaId] = []
        self.distant: dict[ReplicaId, Distant] = {}
        self.ticks = 0
        self.asked = 0
        """The tick at which reports were last asked for."""

    def rebuild(self, configuration: Configuration, own: ReplicaId, fan_out: int) -> None:
        """Rebuilds the subtree for a configuration, keeping the reports on learners that remain in it."""
        if configuration is self.configuration and fan_out == self.fan_out:
            return
        self.configuration, self.fan_out = configuration, fan_out
        voting = {member.replica for member in configuration.voters()}.union(configuration.outgoing)
        learners = sorted(member.replica for member in configuration.members if member.replica not in voting)
        levels = list_descendants_by_level(learners, NO_REPLICA if self.leader == NO_REPLICA else own, fan_out)
        self.children, previous, self.distant = list(levels[0]) if levels else [], self.distant, {}
        for level, replicas in enumerate(levels[1:], 2):
            for replica in replicas:
                self.distant[replica] = previous.get(replica) or Distant(level, self.ticks)
                self.distant[replica].level = level

    def record_report(self, report: Report) -> None:
        """Records a child's report of its responsive descendants."""
        for replica, match in report:
            distant = self.distant.get(replica)
            if distant is not None:
                distant.named, distant.match = self.ticks, match

    def get_reported_match(self, replica: ReplicaId, patience: int) -> LogIndex | None:
        """Returns a distant learner's match index, or None if it was not reported within `patience` ticks."""
        distant = self.distant.get(replica)
        return distant.match if distant is not None and self.ticks - distant.named <= patience else None

    def list_unreported_learners(self, patience: int) -> Iterable[ReplicaId]:
        """Returns the learners that no relay has reported recently. This replica must replicate to them directly.

        The timeout grows by `patience` ticks with each level. A dead relay's children are therefore taken over first,
        and can report their own children before that next level times out.
        """
        now = self.ticks
        return [replica for replica, peer in self.distant.items() if now - peer.named > patience * (peer.level - 1)]


def list_descendants_by_level(
    learners: Sequence[ReplicaId], root: ReplicaId, fan_out: int
) -> list[Sequence[ReplicaId]]:
    """Returns the descendants of `root`, level by level. Root 0 is the leader, and an unknown root has none."""
    if root != NO_REPLICA and root not in learners:
        return []
    first = last = -1 if root == NO_REPLICA else learners.index(root)
    levels = []
    while (first := (first + 1) * fan_out) < len(learners):
        last = (last + 2) * fan_out - 1
        levels.append(learners[first : last + 1])
    return levels
