"""Decides which nodes change their release next. A wave is a set of nodes that restart together.

The order is recomputed before each wave, because Raft leaderships move. A partly upgraded zone is finished first. The
zone with the leader of the control Raft group comes last. Within a zone, nodes that lead few Raft groups come before
nodes that lead many. The control group's leader comes last of all, in a wave of its own.

All nodes of a wave are in one failure domain, such as one zone. Every bucket is configured to survive the loss of such
a domain. A wave of several nodes never contains more than a third of the cluster.
"""

from collections.abc import Collection, Iterator, Sequence

from dwd.base.errors import InvalidArgument
from dwd.base.policy import Goal
from dwd.base.units import natural_sort_key
from dwd.cluster.decommission.core.goals import node_domain
from dwd.features.upgrade.core.arguments import AT_ONCE_MAX
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot

SHARE_MAX = 3
"""At most one in this many nodes may be down at once. The other nodes then get at most 50 % more clients."""


def choose_canary(snapshot: ClusterSnapshot, target: str, *, wanted: str, sequence: Sequence[str] | None) -> str:
    """Chooses the canary, which is the first node to upgrade. A node that already runs `target` is preferred.

    `wanted` is the operator's choice, if any. `sequence` is the node order that the platform requires, if any. Raises
    InvalidArgument if the `wanted` node cannot be the canary.
    """
    nodes = sorted(snapshot.nodes.values(), key=lambda node: natural_sort_key(node.name))
    ahead = [node.name for node in nodes if node.release == target]
    possible = ahead or (sequence[:1] if sequence else [])
    if wanted and possible and wanted not in possible:
        why = f"{ahead[0]} already runs {target}" if ahead else f"the platform upgrades {possible[0]} first"
        raise InvalidArgument("upgrade.canary", f"{wanted} cannot be the canary: {why}", hint="omit the canary")
    return wanted or (possible[0] if possible else min(nodes, key=lambda node: node.leads_control).name)


def next_wave(
    snapshot: ClusterSnapshot,
    pending: Collection[str],
    *,
    goal: Goal,
    at_once: int | None,
    sequence: Sequence[str] | None,
) -> list[NodeSnapshot]:
    """Returns the next wave from `pending`, which must not be empty. Any prefix of the result is also a valid wave."""
    if sequence is not None:
        return [snapshot.nodes[min(pending, key=sequence.index)]]
    first, *others = _sort_pending(snapshot, pending)
    size_max = min(at_once or AT_ONCE_MAX, max(1, len(snapshot.nodes) // SHARE_MAX))
    domain = node_domain(first.row, goal)
    same_domain = [node for node in others if node_domain(node.row, goal) == domain and not node.leads_control]
    return [first, *same_domain][:size_max]


def forecast_waves(
    snapshot: ClusterSnapshot,
    pending: Collection[str],
    *,
    goal: Goal,
    at_once: int | None,
    sequence: Sequence[str] | None,
) -> Iterator[list[NodeSnapshot]]:
    """Yields the remaining waves in order, assuming that no Raft group changes its leader."""
    left = set(pending)
    while left:
        wave = next_wave(snapshot, left, goal=goal, at_once=at_once, sequence=sequence)
        left.difference_update(node.name for node in wave)
        yield wave


def _sort_pending(snapshot: ClusterSnapshot, pending: Collection[str]) -> list[NodeSnapshot]:
    nodes = [snapshot.nodes[name] for name in pending]
    started_zones = {node.row.domain.zone for node in snapshot.nodes.values() if node.name not in pending}
    leader_zones = {node.row.domain.zone for node in nodes if node.leads_control}

    def rank(node: NodeSnapshot) -> tuple[bool, bool, str, bool, int, str]:
        zone = node.row.domain.zone
        return (
            zone in leader_zones,
            zone not in started_zones,
            natural_sort_key(zone),
            node.leads_control,
            len(node.leads),
            natural_sort_key(node.name),
        )

    return sorted(nodes, key=rank)
