"""Finds the survival goals that the departure of a node would break."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping

from dwd.base.ids import NodeId
from dwd.base.policy import Goal
from dwd.fleet.core.facts import Facts
from dwd.fleet.core.quorum import GroupChange
from dwd.meta.core.control.rows import NodeRow
from dwd.placement.core.layout import Layout
from dwd.placement.core.losses import domains_by_device, takings
from dwd.placement.policies import choice_on


def node_domain(row: NodeRow, level: Goal) -> Hashable:
    """Returns the domain that a node's votes fall with. It is named as `domain_of` names that of its devices."""
    zone, rack = row.domain.zone, row.domain.rack
    return zone if level is Goal.ZONE else (zone, rack) if level is Goal.RACK else row.node


def broken_goals(facts: Facts, after: Layout | None, changes: Collection[GroupChange]) -> Iterator[str]:
    """Yields a sentence for each goal that would not be kept afterwards, by what is stored or what would be written."""
    rows = {row.node: row for row in facts.topology.nodes}
    for policy, bucket in facts.goals.items():
        goal = policy.goal
        would = f"bucket {bucket} is to survive the loss of a {goal}, and"
        if after is not None:
            layouts = (after,) if facts.layout is None else (facts.layout, after)
            domains = domains_by_device(after.devices, goal)
            for profile in dict.fromkeys(choice_on(policy, layout, facts.topology).profile for layout in layouts):
                if max(takings(after, profile.fragments, domains).then.values()) > profile.parity:
                    yield f"{would} its blocks of {profile.scheme} would not"
                    break
        stopped = (one.name for one in changes if goal is not Goal.DEVICE and _stops(one.voting_after, rows, goal))
        if name := next(stopped, ""):
            yield f"{would} the quorum of {name} would not"


def _stops(voters: Collection[NodeId], rows: Mapping[NodeId, NodeRow], level: Goal) -> bool:
    fullest = max(Counter(node_domain(rows[node], level) for node in voters).values(), default=0)
    return len(voters) - fullest <= len(voters) // 2
