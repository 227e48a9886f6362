"""Plans how the only voter of two nodes hands its votes to its metadata mirror, before it is shut down."""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from dwd.base.ids import NodeId
from dwd.cluster.decommission.core.facts import GroupFacts
from dwd.cluster.decommission.core.quorum import format_group_names
from dwd.cluster.failover.core.successors import eligible_nodes
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.leaderships import Move
from dwd.meta.core.membership import find_pinned_members
from dwd.meta.core.vote_successor import find_vote_successor
from dwd.raft.core.types import Member
from dwd.raft.core.vote_handover import with_only_voter


def find_ready_mirror(topology: Topology, group: GroupFacts) -> Member | None:
    """Returns the mirror that could take the vote of the group's only voter now, or None."""
    if group.leader not in group.voters:
        return None
    mirror = find_vote_successor(topology, group.group, group.configuration)
    is_ready = mirror is not None and mirror.node in (group.working - group.lagging) & eligible_nodes(topology)
    return mirror if is_ready else None


def plan_vote_moves(topology: Topology, groups: Sequence[GroupFacts], going: Collection[NodeId]) -> tuple[Move, ...]:
    """Plans to hand each vote that a node in `going` has alone to the group's mirror, if that is ready and stays."""
    return tuple(
        Move(group=group.group, source=group.leader, target=mirror.node, with_vote=True)
        for group in groups
        if group.leader in going and (mirror := find_ready_mirror(topology, group)) and mirror.node not in going
    )


def assume_votes_handed_over(snapshot: SurvivalSnapshot, going: Collection[NodeId]) -> SurvivalSnapshot:
    """Returns the snapshot as it will be once the moves of `plan_vote_moves` are done."""
    targets = {move.group: move.target for move in plan_vote_moves(snapshot.topology, snapshot.groups, going)}

    def swap_roles(group: GroupFacts) -> GroupFacts:
        mirror = group.configuration.find_on_node(targets[group.group]) if group.group in targets else None
        if mirror is None:
            return group
        return replace(group, leader=mirror.node, configuration=with_only_voter(group.configuration, mirror.replica))

    return replace(snapshot, groups=tuple(map(swap_roles, snapshot.groups))) if targets else snapshot


def explain_kept_votes(topology: Topology, groups: Sequence[GroupFacts], going: Collection[NodeId]) -> Iterator[str]:
    """Yields why a node in `going` that is the only voter of a mirrored group cannot hand over its vote."""
    moving = {move.group for move in plan_vote_moves(topology, groups, going)}
    names_by_reason: dict[str, list[str]] = {}
    for group in groups:
        is_mirrored = len(group.voters) == 1 < len(group.configuration.members)
        if is_mirrored and group.leader in going and group.group not in moving:
            names_by_reason.setdefault(_explain_kept_vote(topology, group), []).append(group.name)
    for reason, names in names_by_reason.items():
        yield f"the vote of {format_group_names(names)} cannot be handed over: {reason}"


def _explain_kept_vote(topology: Topology, group: GroupFacts) -> str:
    if topology.shard_map.resharding_of(group.group) is not None:
        return "a split or merge is running"
    if find_pinned_members(topology, group.group) is not None:
        return "the members are pinned (`dwctl raft member auto GROUP` ends that)"
    return "the metadata mirror is down, behind, drained or failed over"
