"""Decides which nodes change their release next. A wave is the nodes that are away together.

The order is decided anew before each wave, because leaderships move:

1. A zone that was begun is finished first. The zone of control's leader comes last.
2. In a zone, nodes that lead few groups come before those that lead many.
3. The leader of control comes last of all, and alone.

A wave lies within one domain whose loss every bucket is meant to survive. It never holds over a third of the nodes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from dwd.base.errors import InvalidArgument
from dwd.base.policy import Goal
from dwd.base.units import natural
from dwd.cluster.decommission.core.goals import node_domain
from dwd.features.upgrade.core.arguments import AT_ONCE_MAX
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot

SHARE_MAX = 3
"""One node in so many may be away. Those that stay get at most half as many clients again."""


def choose_canary(snapshot: ClusterSnapshot, target: str, *, wanted: str, sequence: Sequence[str] | None) -> str:
    """A node that runs the target already is the canary. `sequence` is the only order that a platform allows.

    Raises InvalidArgument where the `wanted` node cannot be the canary.
    """
    nodes = sorted(snapshot.nodes.values(), key=lambda one: natural(one.name))
    ahead = [one.name for one in nodes if one.release == target]
    possible = ahead or (sequence[:1] if sequence else [])
    if wanted and possible and wanted not in possible:
        why = f"{ahead[0]} already runs {target}" if ahead else f"the platform upgrades {possible[0]} first"
        raise InvalidArgument("upgrade.canary", f"{wanted} cannot be the canary: {why}", hint="omit the canary")
    return wanted or (possible[0] if possible else min(nodes, key=lambda one: one.leads_control).name)


def next_wave(
    snapshot: ClusterSnapshot,
    pending: Collection[str],
    *,
    goal: Goal,
    at_once: int | None,
    sequence: Sequence[str] | None,
) -> list[NodeSnapshot]:
    """Returns the next of the pending nodes, of which there is at least one. Any beginning of it is a wave too."""
    if sequence is not None:
        return [snapshot.nodes[min(pending, key=sequence.index)]]
    first, *others = _ordered(snapshot, pending)
    most = min(at_once or AT_ONCE_MAX, max(1, len(snapshot.nodes) // SHARE_MAX))
    domain = node_domain(first.row, goal)
    mates = [one for one in others if node_domain(one.row, goal) == domain and not one.leads_control]
    return [first, *mates][:most]


def forecast(
    snapshot: ClusterSnapshot,
    pending: Collection[str],
    *,
    goal: Goal,
    at_once: int | None,
    sequence: Sequence[str] | None,
) -> Iterator[list[NodeSnapshot]]:
    """Yields the waves as they would be if no leadership moved."""
    left = set(pending)
    while left:
        wave = next_wave(snapshot, left, goal=goal, at_once=at_once, sequence=sequence)
        left.difference_update(one.name for one in wave)
        yield wave


def _ordered(snapshot: ClusterSnapshot, pending: Collection[str]) -> list[NodeSnapshot]:
    nodes = [snapshot.nodes[name] for name in pending]
    begun = {one.row.domain.zone for one in snapshot.nodes.values() if one.name not in pending}
    last = {one.row.domain.zone for one in nodes if one.leads_control}

    def rank(node: NodeSnapshot) -> tuple[bool, bool, str, bool, int, str]:
        zone = node.row.domain.zone
        return zone in last, zone not in begun, natural(zone), node.leads_control, len(node.leads), natural(node.name)

    return sorted(nodes, key=rank)
