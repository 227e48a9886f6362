"""Finds the survival goals that a node's departure or a layout change would break.

A survival goal names the kind of failure domain, such as a node or a zone, whose loss a bucket must survive.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping

from dwd.base.ids import NodeId
from dwd.base.policy import Goal, Policy
from dwd.base.settings.declaration import TIER
from dwd.blocks.placement.core.conversion import choose_required_profile
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.losses import domains_by_device, fragment_losses
from dwd.blocks.placement.policies import choose_for_layout, layout_domains
from dwd.cluster.decommission.core.facts import Facts
from dwd.cluster.decommission.core.quorum import GroupChange
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import NodeRow


def node_domain(row: NodeRow, level: Goal) -> Hashable:
    """Returns the node's failure domain at `level`, in the same form that `domain_of` uses for devices."""
    zone, rack = row.domain.zone, row.domain.rack
    return zone if level is Goal.ZONE else (zone, rack) if level is Goal.RACK else row.node


def describe_broken_goals(facts: Facts, after: Layout | None, changes: Collection[GroupChange]) -> Iterator[str]:
    """Yields a sentence for each survival goal that the departure would break, for existing or new data."""
    rows = {row.node: row for row in facts.topology.nodes}
    for policy, bucket in facts.goals.items():
        goal = policy.goal
        if after is not None and (scheme := _find_unsafe_scheme(policy, facts.topology, facts.layout, after)):
            yield f"{_describe_goal(bucket, goal)} its {scheme} blocks would not"
        stopped = (
            change.name
            for change in changes
            if goal is not Goal.DEVICE and _can_lose_quorum(change.voting_after, rows, goal)
        )
        if name := next(stopped, ""):
            yield f"{_describe_goal(bucket, goal)} the quorum of {name} would not"


def describe_lost_goals(
    policies: Mapping[Policy, str], topology: Topology, before: Layout, after: Layout
) -> Iterator[str]:
    """Yields a sentence for each survival goal that the layout `before` meets and the layout `after` does not.

    `policies` maps each policy to one of its buckets.
    """
    for policy, bucket in policies.items():
        if policy.goal is Goal.NONE or _find_unsafe_scheme(policy, topology, None, before):
            continue
        if scheme := _find_unsafe_scheme(policy, topology, before, after):
            yield f"{_describe_goal(bucket, policy.goal)} its {scheme} blocks would not"


def _find_unsafe_scheme(policy: Policy, topology: Topology, before: Layout | None, after: Layout) -> str:
    domains = domains_by_device(after.devices, policy.goal)
    for stored in dict.fromkeys(
        choose_for_layout(policy, layout, topology).profile for layout in (before, after) if layout is not None
    ):
        profile = (
            choose_required_profile(stored, policy, layout_domains(after), TIER.effective_value(topology)) or stored
        )
        if max(fragment_losses(after, profile.fragments, domains).then.values()) > profile.parity:
            return str(profile.scheme)
    return ""


def _describe_goal(bucket: str, goal: Goal) -> str:
    return f"bucket {bucket} must survive the loss of a {goal}, but"


def _can_lose_quorum(voters: Collection[NodeId], rows: Mapping[NodeId, NodeRow], level: Goal) -> bool:
    fullest = max(Counter(node_domain(rows[node], level) for node in voters).values(), default=0)
    return len(voters) - fullest <= len(voters) // 2
