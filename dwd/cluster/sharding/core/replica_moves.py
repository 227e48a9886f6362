"""Chooses a replica to move to another node, so that new nodes get shards and busy nodes shed load.

Invariants:
* a move leaves the voters where the cluster itself would keep them, so it never worsens a shard's spread over zones
  or racks;
* the voter with the highest priority stays, and so do the members that an operator pinned;
* every move narrows the gap between two nodes, in replicas or in load, so balancing terminates.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import islice

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, stamp_ms
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.meta.core.absences import AbsenceKind, absences
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain, Liveness, NodeStanding
from dwd.meta.core.membership import pin_of, wanted

GAP = 2
"""A node gives a replica to one that has this many fewer. At 1 the replica would go to and fro."""
RELIEF = 0.8
"""A move for load leaves its target below this share of what the source carries now."""
NODES_A_ZONE = 8
TRIES_MAX = 32
"""These two bound the search in a large cluster."""


@frozen
class Holding:
    """What one node carries. A replica applies all writes of its shard and answers its share of the reads."""

    node: NodeId
    replicas: int
    operations: float


@frozen
class Move:
    """`fills`: it evens out the numbers of replicas. Any other move relieves a busy node."""

    shard: ShardFacts
    source: Holding
    target: Holding
    fills: bool


def next_move(
    topology: Topology, shards: Sequence[ShardFacts], *, busy: float, up_before_ms: int, resting: Collection[GroupId]
) -> Move | None:
    """Returns the most useful move. A node is `busy` from so many operations a second on.

    Only nodes that have been up since before `up_before_ms` are given a replica, and none that is in maintenance or
    failed over.
    """
    nodes = _Nodes(topology, shards)
    notices = (one for kind in AbsenceKind for one in absences(topology, kind).values())
    away = {one.node for one in notices if one.holds(up_before_ms)}
    targets = [one for one in nodes.takers if nodes.up_since_ms[one.node] <= up_before_ms and one.node not in away]
    movable = {shard.group for shard in shards if shard.group not in resting and nodes.at_rest(shard)}
    for moves in (nodes.fillings(targets), nodes.reliefs(targets, busy)):
        for move in islice((one for one in moves if one.shard.group in movable and nodes.suits(one)), TRIES_MAX):
            if would_stay(topology, move.shard, move.source.node, move.target.node):
                return move
    return None


def best_target(topology: Topology, shards: Sequence[ShardFacts], shard: ShardFacts, source: NodeId) -> NodeId | None:
    """Returns the emptiest node that could take over a replica, if possible one on which the cluster leaves it."""
    takers = sorted(_Nodes(topology, shards).takers, key=lambda one: (one.replicas, one.node))
    off = absences(topology, AbsenceKind.FAILOVER)
    free = [one.node for one in takers if one.node not in off and shard.members.on_node(one.node) is None]
    return next((node for node in free if would_stay(topology, shard, source, node)), free[0] if free else None)


def would_stay(topology: Topology, shard: ShardFacts, source: NodeId, target: NodeId) -> bool:
    """Returns whether the cluster would leave the voters as they are after this move. Raises Corrupt."""
    members = tuple(replace(one, node=target) if one.node == source else one for one in shard.members.voters())
    after = replace(shard.members, members=members)
    return set(wanted(topology, shard.group, after).voting) == {one.node for one in members}


def _share(shard: ShardFacts) -> float:
    return shard.load.writes + shard.load.reads / len(shard.voters)


def _company(domain: Domain, others: Sequence[Domain]) -> tuple[int, int]:
    """Returns how many of the others share its zone, and how many its rack."""
    return sum(other.zone == domain.zone for other in others), others.count(domain)


class _Nodes:
    """The nodes that are up and take part, with what they carry."""

    def __init__(self, topology: Topology, shards: Sequence[ShardFacts]) -> None:
        rows = [row for row in topology.nodes if row.standing is NodeStanding.ACTIVE and row.liveness is Liveness.UP]
        self._topology = topology
        self._domains = {row.node: row.domain for row in rows}
        self.up_since_ms = {row.node: stamp_ms(row.liveness_since) for row in rows}
        self._held: dict[NodeId, list[tuple[float, ShardFacts]]] = {row.node: [] for row in rows}
        self._fit: dict[tuple[NodeId, str], list[tuple[float, ShardFacts]]] = {}
        for shard in shards:
            share = _share(shard) if shard.voters else 0.0
            for node in self._held.keys() & shard.voters:
                self._held[node].append((share, shard))
        self.takers = [
            Holding(node=node, replicas=len(held), operations=sum(share for share, _ in held))
            for node, held in self._held.items()
        ]

    def at_rest(self, shard: ShardFacts) -> bool:
        voters = shard.voters
        settled = not shard.members.is_joint and len(voters) == len(shard.members.members)
        settled = settled and self._topology.shard_map.resharding_of(shard.group) is None
        return settled and all(node in self._domains for node in voters)

    def suits(self, move: Move) -> bool:
        """Makes the cheap checks, which spare most calls of `would_stay`."""
        shard, source, target = move.shard, move.source.node, move.target.node
        priorities = {member.node: member.priority for member in shard.members.members}
        if target in priorities or priorities[source] == max(priorities.values()) > min(priorities.values()):
            return False
        others = [self._domains[node] for node in priorities if node != source]
        as_spread = _company(self._domains[target], others) <= _company(self._domains[source], others)
        return as_spread and pin_of(self._topology, shard.group) is None

    def fillings(self, targets: Sequence[Holding]) -> Iterator[Move]:
        """Yields moves from full nodes to empty ones. The replica that best evens out their load comes first."""
        emptiest = self._few(sorted(targets, key=lambda one: (one.replicas, one.operations, one.node)))
        for source in self._few(sorted(self.takers, key=lambda one: (-one.replicas, -one.operations, one.node))):
            for target in emptiest:
                if source.replicas - target.replicas < GAP:
                    break
                for _, shard in self._best_first(source, target):
                    yield Move(shard=shard, source=source, target=target, fills=True)

    def reliefs(self, targets: Sequence[Holding], busy: float) -> Iterator[Move]:
        """Yields moves from busy nodes to calm ones that have no more replicas."""
        calmest = self._few(sorted(targets, key=lambda one: (one.operations, one.node)))
        sources = (one for one in self.takers if one.operations >= busy)
        for source in self._few(sorted(sources, key=lambda one: (-one.operations, one.node))):
            for target in (one for one in calmest if one.replicas <= source.replicas):
                for share, shard in self._best_first(source, target):
                    if max(target.operations + share, source.operations - share) <= RELIEF * source.operations:
                        yield Move(shard=shard, source=source, target=target, fills=False)

    def _best_first(self, source: Holding, target: Holding) -> list[tuple[float, ShardFacts]]:
        half = (source.operations - target.operations) / 2
        fit = self._fit_for(source.node, self._domains[target.node].zone)
        return sorted(fit, key=lambda held: (abs(held[0] - half), held[1].objects, held[1].group))

    def _fit_for(self, source: NodeId, zone: str) -> list[tuple[float, ShardFacts]]:
        """Returns the replicas of a node that could go to a zone. Most cannot, and many targets lie in each zone."""
        if (source, zone) not in self._fit:
            own, fit = self._domains[source].zone, []
            for held in self._held[source]:
                zones = [self._domains[one.node].zone for one in held[1].members.members if one.node in self._domains]
                if zone == own or zones.count(zone) < zones.count(own):
                    fit.append(held)
            self._fit[source, zone] = fit
        return self._fit[source, zone]

    def _few(self, ordered: Sequence[Holding]) -> list[Holding]:
        taken: Counter[str] = Counter()
        few = []
        for one in ordered:
            zone = self._domains[one.node].zone
            taken[zone] += 1
            if taken[zone] <= NODES_A_ZONE:
                few.append(one)
        return few
