"""The daemons as they told of themselves at one moment, and what an upgrade waits for in that."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import counted, first_few
from dwd.fleet.core.facts import group_name
from dwd.meta.core.control.rows import Liveness, NodeRow


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeSight:
    """One member of the cluster. Of a daemon that did not answer only the row is known."""

    row: NodeRow
    release: str = ""
    uptime_seconds: float = 0.0
    memory_bytes: int = 0
    leads: frozenset[GroupId] = frozenset()
    applied: Mapping[GroupId, int] = field(default_factory=dict)
    """The applied index of each sound replica here."""
    faults: tuple[str, ...] = ()
    """A sentence for each device that should work and does not."""

    @property
    def name(self) -> str:
        return self.row.name

    @property
    def answers(self) -> bool:
        return bool(self.release)

    @property
    def is_down(self) -> bool:
        """Control says so too. One late answer may only mean that the asker is busy."""
        return not self.answers and self.row.liveness is Liveness.DOWN

    @property
    def leads_control(self) -> bool:
        return CONTROL_GROUP in self.leads


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupSight:
    """A group as its leader tells it. `members` are the names of nodes."""

    commit: int
    members: frozenset[str]
    learners: frozenset[str] = frozenset()
    """The members that have no vote."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Sight:
    nodes: Mapping[str, NodeSight]
    """By name."""
    groups: Mapping[GroupId, GroupSight | None]
    """A group is None where no leader answered."""
    short: int | None
    """How many blocks lack a fragment, or have one in the wrong place. None where a shard did not tell."""

    def silent(self) -> list[str]:
        return [one.name for one in self.nodes.values() if not one.answers]

    def leaderless(self) -> str:
        names = [group_name(group) for group, told in self.groups.items() if told is None]
        return f"nobody leads {first_few(names)}" if names else ""

    def commits(self) -> dict[GroupId, int]:
        return {group: told.commit for group, told in self.groups.items() if told is not None}


def not_caught_up(sight: Sight, node: NodeSight, marks: Mapping[GroupId, int]) -> str:
    """Returns why the node cannot serve as before, or nothing.

    `marks` are the commit indexes at some moment after its start. Under load it never reaches those of the present.
    """
    if not node.answers:
        return f"{node.name} does not answer"
    if node.faults:
        return node.faults[0]
    behind = [
        group_name(group)
        for group, told in sight.groups.items()
        if told is not None and node.name in told.members and node.applied.get(group, -1) < marks.get(group, 0)
    ]
    return sight.leaderless() or (f"{node.name} is behind in {first_few(behind)}" if behind else "")


def not_redundant(sight: Sight, allowed: int = 0) -> str:
    """Returns why repair is not done, or nothing. So many blocks are `allowed` to fall short."""
    if sight.short is None:
        return "not every shard has told how its blocks stand"
    return f"repair is pending for {counted(sight.short - allowed, 'block')}" if sight.short > allowed else ""


def no_quorum(sight: Sight, going: Collection[str]) -> str:
    """Returns which groups would stop without these nodes, or nothing."""
    stopped = []
    for group, told in sight.groups.items():
        voters = told.members - told.learners if told else frozenset[str]()
        left = sum(name not in going and group in sight.nodes[name].applied for name in voters)
        if voters and 2 * left <= len(voters):
            stopped.append(group_name(group))
    return f"{first_few(stopped)} would have no quorum" if stopped else ""


def not_whole(sight: Sight, *, apart: Collection[str] = ()) -> str:
    """Returns why some node does not serve as it should, or nothing. The nodes `apart` are not looked at."""
    if silent := [name for name in sight.silent() if name not in apart]:
        return f"no answer from {first_few(silent)}"
    faults = (not_caught_up(sight, node, {}) for name, node in sight.nodes.items() if name not in apart)
    return next(filter(None, faults), "")
