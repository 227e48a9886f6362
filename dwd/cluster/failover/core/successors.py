"""Chooses new leaders for Raft groups during a failover or a failback.

It uses the same planner as the leader balancer, so that the balancer does not undo the leadership transfers.
"""

from collections.abc import Collection, Sequence

from dwd.base.ids import NodeId
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness, NodeStanding
from dwd.meta.core.leaderships import Leading, LedGroup, Move, plan_moves
from dwd.raft.core.types import MemberRole

MOVES_MAX = 64
"""The most leadership transfers that are planned from one snapshot of the groups."""


def eligible_nodes(topology: Topology) -> frozenset[NodeId]:
    """Returns the nodes that may lead groups.

    This includes nodes that recently handed over their leaderships, which are used as a last resort.
    """
    active = (row for row in topology.nodes if row.standing is NodeStanding.ACTIVE and row.liveness is Liveness.UP)
    return frozenset(row.node for row in active).difference(list_absences(topology, AbsenceKind.FAILOVER))


def list_leader_candidates(group: GroupFacts, takers: Collection[NodeId]) -> dict[NodeId, int]:
    """Returns the voters in `takers`, except the leader, that could lead the group now, each with its priority."""
    return {
        member.node: member.priority
        for member in group.configuration.members
        if member.role is MemberRole.VOTER
        and member.priority > 0
        and member.node != group.leader
        and member.node in group.working
        and member.node in takers
    }


def best_successors(group: GroupFacts, takers: Collection[NodeId]) -> tuple[NodeId, ...]:
    """Returns the candidates for leader that have the highest priority.

    A leader with a lower priority would just transfer the leadership on to one of them.
    """
    priorities = list_leader_candidates(group, takers)
    return tuple(node for node, priority in priorities.items() if priority == max(priorities.values()))


def priority_of(group: GroupFacts, node: NodeId) -> int:
    member = group.configuration.find_on_node(node)
    return 0 if member is None else member.priority


def plan_failover_moves(
    groups: Sequence[GroupFacts], going: Collection[NodeId], takers: frozenset[NodeId]
) -> tuple[Move, ...]:
    """Plans the next leadership transfers away from `going`, each to the candidate that leads the fewest groups."""
    takers = takers.difference(going)
    staying = {group.group for group in groups if group.leader not in going}
    return plan_moves(_group_by_leader(groups, takers), takers=takers, resting=staying, moves_max=MOVES_MAX)


def plan_failback_moves(
    groups: Sequence[GroupFacts], coming: Collection[NodeId], takers: frozenset[NodeId]
) -> tuple[Move, ...]:
    """Plans the next transfers that give the returning nodes their share of leaderships."""
    wanted = {
        group.group
        for group in groups
        if any(
            node in coming and priority_of(group, node) >= priority_of(group, group.leader)
            for node in best_successors(group, takers)
        )
    }
    others = {group.group for group in groups} - wanted
    moves = plan_moves(_group_by_leader(groups, takers), takers=takers, resting=others, moves_max=MOVES_MAX)
    return tuple(move for move in moves if move.target in coming)


def _group_by_leader(groups: Sequence[GroupFacts], takers: Collection[NodeId]) -> dict[NodeId, Leading]:
    led: dict[NodeId, list[LedGroup]] = {node: [] for node in takers}
    for group in groups:
        if group.leader:
            led.setdefault(group.leader, []).append(LedGroup(group=group.group, fit=best_successors(group, takers)))
    return {node: Leading(groups=tuple(held)) for node, held in led.items()}
