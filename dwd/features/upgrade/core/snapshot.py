"""Defines a snapshot of every daemon's status, and the health conditions that an upgrade waits for."""

from collections.abc import Collection, Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import counted, join_first_few
from dwd.cluster.decommission.core.facts import group_name
from dwd.meta.core.control.rows import Liveness, NodeRow


@frozen
class NodeSnapshot:
    """One node of the cluster. If its daemon did not answer, only `row`, its membership record, is known."""

    row: NodeRow
    release: str = ""
    uptime_seconds: float = 0.0
    memory_bytes: int = 0
    """The memory of the node's largest process. A sum would make nodes with different worker counts incomparable."""
    child_failure: str = ""
    child_failure_age_seconds: float = 0.0
    leads: frozenset[GroupId] = frozenset()
    applied: Mapping[GroupId, int] = field(default_factory=dict)
    """The applied log index of each healthy Raft replica on the node, by Raft group."""
    faults: tuple[str, ...] = ()
    """A description of each storage device that should be in service but is not working."""
    needs_restart: bool = False
    """Whether a setting has changed that the node applies only when it starts."""

    @property
    def name(self) -> str:
        return self.row.name

    @property
    def is_responding(self) -> bool:
        return bool(self.release)

    @property
    def is_down(self) -> bool:
        """Whether the node did not respond, and its membership record also marks it as down.

        One missed response is not enough, because the node that sent the request may just be overloaded.
        """
        return not self.is_responding and self.row.liveness is Liveness.DOWN

    @property
    def leads_control(self) -> bool:
        return CONTROL_GROUP in self.leads


@frozen
class GroupSnapshot:
    """A Raft group as its leader reports it. `members` are node names."""

    commit: int
    members: frozenset[str]
    learners: frozenset[str] = frozenset()
    """The members that have no vote."""
    witnesses: frozenset[str] = frozenset()
    successor: str = ""
    """The mirror to which the group's only voter would hand its vote before it stops."""


@frozen
class ClusterSnapshot:
    nodes: Mapping[str, NodeSnapshot]
    """The nodes, keyed by name."""
    groups: Mapping[GroupId, GroupSnapshot | None]
    """The state of each Raft group, or None for a group whose leader did not respond."""
    short: int | None
    """The number of blocks with a missing or misplaced fragment, or None if a shard did not report."""
    may_lack_fragments: bool = False
    """Whether blocks may lack fragments that `short` omits, because a device is lost or has not been checked."""

    def list_unresponsive(self) -> list[str]:
        return [node.name for node in self.nodes.values() if not node.is_responding]

    def describe_leaderless(self) -> str:
        names = [group_name(group) for group, state in self.groups.items() if state is None]
        return f"no leader for {join_first_few(names)}" if names else ""

    def commit_indexes(self) -> dict[GroupId, int]:
        return {group: state.commit for group, state in self.groups.items() if state is not None}


def explain_not_caught_up(snapshot: ClusterSnapshot, node: NodeSnapshot, marks: Mapping[GroupId, int]) -> str:
    """Returns why a restarted node is not yet ready to serve, or an empty string.

    The node must have applied each group's log up to `marks`, the commit indexes at some moment after it started. The
    target is fixed because under load a node never reaches the current commit indexes.
    """
    if not node.is_responding:
        return f"{node.name} is not responding"
    if node.faults:
        return node.faults[0]
    behind = [
        group_name(group)
        for group, state in snapshot.groups.items()
        if state is not None and node.name in state.members and node.applied.get(group, -1) < marks.get(group, 0)
    ]
    return snapshot.describe_leaderless() or (f"{node.name} is behind in {join_first_few(behind)}" if behind else "")


def explain_pending_repair(snapshot: ClusterSnapshot, allowed: int = 0) -> str:
    """Returns why repair is not done, or an empty string. Up to `allowed` blocks may be under-replicated."""
    if snapshot.short is None:
        return "some shards have not reported their block redundancy"
    return f"repair is pending for {counted(snapshot.short - allowed, 'block')}" if snapshot.short > allowed else ""


def explain_quorum_loss(snapshot: ClusterSnapshot, going: Collection[str]) -> str:
    """Describes the Raft groups that would stop without the nodes in `going`, or returns an empty string.

    A group stops if it loses its quorum, or if its only remaining voters are witnesses.
    """
    stopped = []
    for group, state in snapshot.groups.items():
        voters = state.members - state.learners if state else frozenset[str]()
        if state and state.successor and voters <= set(going):
            voters = frozenset({state.successor})
        left = {name for name in voters if name not in going and group in snapshot.nodes[name].applied}
        if state and voters and (2 * len(left) <= len(voters) or left <= state.witnesses):
            stopped.append(group_name(group))
    return f"{join_first_few(stopped)} would have no quorum" if stopped else ""


def explain_unhealthy(snapshot: ClusterSnapshot, *, apart: Collection[str] = ()) -> str:
    """Returns why some node is unhealthy, or an empty string. Ignores the nodes in `apart`."""
    if silent := [name for name in snapshot.list_unresponsive() if name not in apart]:
        return f"no response from {join_first_few(silent)}"
    faults = (explain_not_caught_up(snapshot, node, {}) for name, node in snapshot.nodes.items() if name not in apart)
    return next(filter(None, faults), "")


def explain_unsettled(snapshot: ClusterSnapshot, gone: Collection[str] = ()) -> str:
    """Returns why the cluster has not recovered from the last restart, apart from the nodes in `gone`."""
    pending = "" if gone else explain_pending_repair(snapshot)
    return explain_unhealthy(snapshot, apart=gone) or (pending and f"{pending}; see `dwctl heal status`")
