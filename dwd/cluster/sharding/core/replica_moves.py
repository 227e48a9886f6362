"""Chooses a replica to move to another node, so that new nodes get shards and busy nodes shed load.

Invariants:
* a move yields voters that automatic placement would also accept, so it never worsens a shard's spread over zones
  or racks;
* the voter with the highest priority stays, and so do the members that an operator pinned;
* every move narrows the gap between two nodes, in replicas or in load, so balancing terminates.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from itertools import islice

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId, stamp_ms
from dwd.cluster.sharding.core.facts import ShardFacts
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Domain, Liveness, NodeStanding
from dwd.meta.core.membership import compute_target_members, find_pinned_members

GAP = 2
"""The minimum difference in replica counts that causes a move. At 1, a replica would move back and forth."""
RELIEF = 0.8
"""After a move off a busy node, source and target may each have at most this fraction of the source's former load."""
NODES_A_ZONE = 8
TRIES_MAX = 32
"""The most candidate moves of each kind to check fully. NODES_A_ZONE limits the nodes considered in each zone."""


@frozen
class Holding:
    """One node's replica count and load. A replica applies all writes of its shard and a share of the reads."""

    node: NodeId
    replicas: int
    operations: float


@frozen
class Move:
    """A replica move. If `fills` is set it evens out replica counts, and otherwise it relieves a busy node."""

    shard: ShardFacts
    source: Holding
    target: Holding
    fills: bool


def next_move(
    topology: Topology, shards: Sequence[ShardFacts], *, busy: float, up_before_ms: int, resting: Collection[GroupId]
) -> Move | None:
    """Returns the most useful move, if any. `busy` is the operations per second at which a node counts as busy.

    The target must have been up since before `up_before_ms`, and must not be in maintenance or failed over.
    """
    nodes = _Nodes(topology, shards)
    notices = (absence for kind in AbsenceKind for absence in list_absences(topology, kind).values())
    away = {absence.node for absence in notices if absence.is_active(up_before_ms)}
    targets = [
        taker for taker in nodes.takers if nodes.up_since_ms[taker.node] <= up_before_ms and taker.node not in away
    ]
    movable = {shard.group for shard in shards if shard.group not in resting and nodes.is_stable(shard)}
    for moves in (nodes.propose_count_moves(targets), nodes.propose_load_moves(targets, busy)):
        for move in islice(
            (option for option in moves if option.shard.group in movable and nodes.passes_quick_checks(option)),
            TRIES_MAX,
        ):
            if is_move_stable(topology, move.shard, move.source.node, move.target.node):
                return move
    return None


def choose_move_target(
    topology: Topology, shards: Sequence[ShardFacts], shard: ShardFacts, source: NodeId
) -> NodeId | None:
    """Returns the node with the fewest replicas that could take the shard's replica from `source`, or None.

    It prefers a node from which automatic placement would not move the replica again.
    """
    takers = sorted(_Nodes(topology, shards).takers, key=lambda taker: (taker.replicas, taker.node))
    off = list_absences(topology, AbsenceKind.FAILOVER)
    free = [taker.node for taker in takers if taker.node not in off and shard.members.find_on_node(taker.node) is None]
    return next((node for node in free if is_move_stable(topology, shard, source, node)), free[0] if free else None)


def is_move_stable(topology: Topology, shard: ShardFacts, source: NodeId, target: NodeId) -> bool:
    """Returns whether automatic placement would keep the voters that result from this move. Raises Corrupt."""
    members = tuple(replace(voter, node=target) if voter.node == source else voter for voter in shard.members.voters())
    after = replace(shard.members, members=members)
    return set(compute_target_members(topology, shard.group, after).voting_nodes) == {voter.node for voter in members}


def _compute_replica_load(shard: ShardFacts) -> float:
    return shard.load.writes + shard.load.reads / len(shard.voters)


def _count_neighbors(domain: Domain, others: Sequence[Domain]) -> tuple[int, int]:
    """Returns how many of `others` are in the same zone as `domain`, and how many are in the same rack."""
    return sum(other.zone == domain.zone for other in others), others.count(domain)


class _Nodes:
    """The active nodes that are up, with their replicas and load."""

    def __init__(self, topology: Topology, shards: Sequence[ShardFacts]) -> None:
        rows = [row for row in topology.nodes if row.standing is NodeStanding.ACTIVE and row.liveness is Liveness.UP]
        self._topology = topology
        self._domains = {row.node: row.domain for row in rows}
        self.up_since_ms = {row.node: stamp_ms(row.liveness_since) for row in rows}
        self._held: dict[NodeId, list[tuple[float, ShardFacts]]] = {row.node: [] for row in rows}
        self._fit: dict[tuple[NodeId, str], list[tuple[float, ShardFacts]]] = {}
        for shard in shards:
            share = _compute_replica_load(shard) if shard.voters else 0.0
            for node in self._held.keys() & shard.voters:
                self._held[node].append((share, shard))
        self.takers = [
            Holding(node=node, replicas=len(held), operations=sum(share for share, _ in held))
            for node, held in self._held.items()
        ]

    def is_stable(self, shard: ShardFacts) -> bool:
        """Returns whether all members are active voters that are up, and no split or membership change is running."""
        voters = shard.voters
        settled = not shard.members.is_joint and len(voters) == len(shard.members.members)
        settled = settled and self._topology.shard_map.resharding_of(shard.group) is None
        return settled and all(node in self._domains for node in voters)

    def passes_quick_checks(self, move: Move) -> bool:
        """Returns whether the move passes the cheap checks, which avoid most calls to `is_move_stable`."""
        shard, source, target = move.shard, move.source.node, move.target.node
        priorities = {member.node: member.priority for member in shard.members.members}
        if target in priorities or priorities[source] == max(priorities.values()) > min(priorities.values()):
            return False
        others = [self._domains[node] for node in priorities if node != source]
        as_spread = _count_neighbors(self._domains[target], others) <= _count_neighbors(self._domains[source], others)
        return as_spread and find_pinned_members(self._topology, shard.group) is None

    def propose_count_moves(self, targets: Sequence[Holding]) -> Iterator[Move]:
        """Yields moves from nodes with many replicas to nodes with few.

        For each pair of nodes, the replica that best evens out their load comes first.
        """
        emptiest = self._limit_per_zone(sorted(targets, key=lambda item: (item.replicas, item.operations, item.node)))
        for source in self._limit_per_zone(
            sorted(self.takers, key=lambda item: (-item.replicas, -item.operations, item.node))
        ):
            for target in emptiest:
                if source.replicas - target.replicas < GAP:
                    break
                for _, shard in self._rank_replicas(source, target):
                    yield Move(shard=shard, source=source, target=target, fills=True)

    def propose_load_moves(self, targets: Sequence[Holding], busy: float) -> Iterator[Move]:
        """Yields moves from busy nodes to lightly loaded nodes whose replica count is no higher."""
        calmest = self._limit_per_zone(sorted(targets, key=lambda item: (item.operations, item.node)))
        sources = (item for item in self.takers if item.operations >= busy)
        for source in self._limit_per_zone(sorted(sources, key=lambda item: (-item.operations, item.node))):
            for target in (item for item in calmest if item.replicas <= source.replicas):
                for share, shard in self._rank_replicas(source, target):
                    if max(target.operations + share, source.operations - share) <= RELIEF * source.operations:
                        yield Move(shard=shard, source=source, target=target, fills=False)

    def _rank_replicas(self, source: Holding, target: Holding) -> list[tuple[float, ShardFacts]]:
        half = (source.operations - target.operations) / 2
        fit = self._list_movable(source.node, self._domains[target.node].zone)
        return sorted(fit, key=lambda held: (abs(held[0] - half), held[1].objects, held[1].group))

    def _list_movable(self, source: NodeId, zone: str) -> list[tuple[float, ShardFacts]]:
        """Returns the replicas on `source` that could move to `zone`.

        The result is cached, because it rules out most replicas and applies to every target in the zone.
        """
        if (source, zone) not in self._fit:
            own, fit = self._domains[source].zone, []
            for held in self._held[source]:
                zones = [
                    self._domains[member.node].zone
                    for member in held[1].members.members
                    if member.node in self._domains
                ]
                if zone == own or zones.count(zone) < zones.count(own):
                    fit.append(held)
            self._fit[source, zone] = fit
        return self._fit[source, zone]

    def _limit_per_zone(self, ordered: Sequence[Holding]) -> list[Holding]:
        per_zone: Counter[str] = Counter()
        selected = []
        for holding in ordered:
            zone = self._domains[holding.node].zone
            per_zone[zone] += 1
            if per_zone[zone] <= NODES_A_ZONE:
                selected.append(holding)
        return selected
