"""The relay tree of a large group: its shape, and what one replica has heard of the learners below it.

Learners stand in order of replica id, as in a heap. The leader feeds the first `fan_out` of them, and the learner at
place p feeds those from (p + 1) * fan_out on. Voters are no part of the tree, so an election does not change it.

Invariant: a learner feeds only learners of higher ids. So replicas that go by different configurations never feed each
other in a circle, and no word of a dead leader or of a dead learner goes round for ever.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.messages import Report
from dwd.raft.core.types import NO_REPLICA, Configuration


@dataclass(slots=True)
class Distant:
    """A learner two or more levels below."""

    level: int
    named: int
    """The tick at which a report last named it, or at which it came here."""
    match: LogIndex | None = None
    """What that report said; None before the first."""


class Tree:
    """The part of the tree below one replica, in one term. `leader` is whom a relay speaks for; 0 on the leader."""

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

    def shape(self, configuration: Configuration, own: ReplicaId, fan_out: int) -> None:
        """Go by this configuration. What was heard of learners that stay below is kept."""
        if configuration is self.configuration and fan_out == self.fan_out:
            return
        self.configuration, self.fan_out = configuration, fan_out
        voting = {member.replica for member in configuration.voters()}.union(configuration.outgoing)
        learners = sorted(member.replica for member in configuration.members if member.replica not in voting)
        levels = levels_below(learners, NO_REPLICA if self.leader == NO_REPLICA else own, fan_out)
        self.children, known, self.distant = list(levels[0]) if levels else [], self.distant, {}
        for level, replicas in enumerate(levels[1:], 2):
            for replica in replicas:
                self.distant[replica] = known.get(replica) or Distant(level, self.ticks)
                self.distant[replica].level = level

    def take(self, report: Report) -> None:
        """Note who answers further down."""
        for replica, match in report:
            distant = self.distant.get(replica)
            if distant is not None:
                distant.named, distant.match = self.ticks, match

    def heard(self, replica: ReplicaId, patience: int) -> LogIndex | None:
        """Return how far a distant learner is; None unless a report named it within `patience` ticks."""
        distant = self.distant.get(replica)
        return distant.match if distant is not None and self.ticks - distant.named <= patience else None

    def orphans(self, patience: int) -> Iterable[ReplicaId]:
        """Return the learners that nobody reports. Each level waits `patience` ticks longer than the one above it: when
        a relay dies, its children are taken over and report theirs before those are missed.
        """
        now = self.ticks
        return [replica for replica, one in self.distant.items() if now - one.named > patience * (one.level - 1)]


def levels_below(learners: Sequence[ReplicaId], root: ReplicaId, fan_out: int) -> list[Sequence[ReplicaId]]:
    """Return the children of `root`, then theirs, and so on. Root 0 is the leader; a stranger has nobody below it."""
    if root != NO_REPLICA and root not in learners:
        return []
    first = last = -1 if root == NO_REPLICA else learners.index(root)
    levels = []
    while (first := (first + 1) * fan_out) < len(learners):
        last = (last + 2) * fan_out - 1
        levels.append(learners[first : last + 1])
    return levels
