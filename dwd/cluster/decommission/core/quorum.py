"""Predicts how a node's departure affects each Raft group: its new voters, and how many failures it still survives."""

from collections.abc import Collection
from dataclasses import replace

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, NodeId
from dwd.base.units import counted, join_first_few
from dwd.cluster.decommission.core.facts import Facts, GroupFacts
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import NodeStanding
from dwd.meta.core.membership import LOSSES_DEFAULT, compute_target_members, find_pinned_members


@frozen
class GroupChange:
    """The effect of a node's departure on one of its groups.

    `survived_*` is how many more voters may fail. It is negative if the working voters are fewer than a quorum.
    """

    group: GroupId
    name: str
    votes: bool
    takes_over: tuple[NodeId, ...]
    """The nodes that become voters."""
    voting_after: frozenset[NodeId]
    voters_before: int
    voters_after: int
    survived_before: int
    survived_after: int


def predict_group_changes(facts: Facts, node: NodeId) -> tuple[GroupChange, ...]:
    """Returns how each group of which `node` is a member would change if the node were drained."""
    present = _with_node_state(facts.topology, node, NodeStanding.ACTIVE)
    drained = _with_node_state(facts.topology, node, NodeStanding.DRAINING)
    return tuple(
        _predict_change(facts, present, drained, group, node)
        for group in facts.groups
        if group.configuration.find_on_node(node) is not None
    )


def _with_node_state(topology: Topology, node: NodeId, standing: NodeStanding) -> Topology:
    rows = tuple(replace(row, standing=standing) if row.node == node else row for row in topology.nodes)
    return replace(topology, nodes=rows)


def _predict_change(facts: Facts, present: Topology, drained: Topology, group: GroupFacts, node: NodeId) -> GroupChange:
    """Predicts how draining `node` changes one group.

    A membership change may already be in progress. The fault tolerance before the drain is therefore computed for both
    the current and the target voters, and the higher value is used.
    """
    before = group.voters
    ideal = frozenset(compute_target_members(present, group.group, group.configuration).voting_nodes)
    after = frozenset(compute_target_members(drained, group.group, group.configuration).voting_nodes)
    return GroupChange(
        group=group.group,
        name=group.name,
        votes=node in before,
        takes_over=tuple(sorted(after - before)),
        voting_after=after,
        voters_before=len(before),
        voters_after=len(after),
        survived_before=max(
            _count_spare_voters(before, group.working & before), _count_spare_voters(ideal, facts.filter_up(ideal))
        ),
        survived_after=_count_spare_voters(after, facts.filter_up(after)),
    )


def _count_spare_voters(voters: Collection[NodeId], working: Collection[NodeId]) -> int:
    return len(working) - (len(voters) // 2 + 1)


def list_quorum_risks(facts: Facts, changes: Collection[GroupChange]) -> tuple[str, ...]:
    """Describes the groups that have no leader, and the groups that would lose too much fault tolerance.

    A group loses too much if it would survive fewer voter failures than now, and also fewer than LOSSES_DEFAULT. Groups
    with the same problem share a sentence.
    """
    groups_by_problem: dict[str, list[str]] = {}
    failed_over = facts.list_failed_over()
    working = {group.group: group.working & group.voters for group in facts.groups}
    for change in changes:
        if change.survived_after >= min(change.survived_before, LOSSES_DEFAULT):
            going = failed_over & change.voting_after
            left = change.survived_after - len(going)
            now = len(working[change.group] - failed_over) - (change.voters_before // 2 + 1)
            if not going or left >= min(now, LOSSES_DEFAULT):
                continue
            outcome = (
                "have no quorum" if left < 0 else f"survive the loss of {format_voter_count(left)} instead of {now}"
            )
            text = (
                f"would {outcome} without the failed-over nodes ({join_first_few(sorted(map(facts.name_of, going)))})"
            )
        elif change.survived_after < 0:
            text = "would be left without a quorum of working voters"
        else:
            text = (
                f"would survive the loss of {format_voter_count(change.survived_after)} "
                f"instead of {change.survived_before}"
                f" ({format_voter_count(change.voters_after)} instead of {change.voters_before})"
            )
        groups_by_problem.setdefault(text, []).append(change.name)
    leaderless = [group.name for group in facts.groups if not group.leader]
    sentences = [f"{format_group_names(names)} {text}" for text, names in groups_by_problem.items()]
    return (*sentences, *([f"groups without a leader: {format_group_names(leaderless)}"] if leaderless else []))


def list_pinned_groups(facts: Facts, node: NodeId) -> tuple[str, ...]:
    """Returns the groups in which an operator pinned this node as a member. Pinned members never move automatically."""
    pins = ((group.name, find_pinned_members(facts.topology, group.group)) for group in facts.groups)
    return tuple(name for name, pin in pins if pin is not None and node in pin.roles)


def format_voter_count(count: int) -> str:
    return "no voters" if not count else f"{count} voter" if count == 1 else f"{count} voters"


NAMED_MAX = 4


def format_group_names(names: list[str]) -> str:
    more = len(names) - NAMED_MAX
    return ", ".join(names[:NAMED_MAX]) + (f" and {counted(more, 'more group')}" if more > 0 else "")
