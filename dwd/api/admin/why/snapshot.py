"""A snapshot of the cluster as its nodes report it now. `dwctl why` uses it so that it never shows stale state."""

from __future__ import annotations

from dwd.base.frozen import frozen
from dwd.base.ids import group_kind


@frozen
class NodeSnapshot:
    """One node's current state: "up" if it responded, else "down" or "unreachable".

    `silent_seconds` is the time since the last contact, or None if unknown. `full` says why the node is full, if it is.
    """

    id: str
    name: str
    state: str
    address: str
    standing: str = "active"
    silent_seconds: float | None = None
    clock_offset_seconds: float = 0.0
    clock_off: bool = False
    full: str = ""
    full_seconds: float = 0.0
    disk_slow: bool = False
    maintenance_until_unix_ms: int = 0
    """When the node's maintenance ends, or 0 if it is not in maintenance."""
    maintenance_reason: str = ""
    failed_over: bool = False
    is_arbiter: bool = False
    unapplied: tuple[str, ...] = ()
    """The settings that have not taken effect on this node. `unapplied_why` gives the reason."""
    unapplied_why: str = ""
    autopilot: str = ""
    """What autopilot, which removes dead nodes automatically, waits for before it removes this node.

    It is empty if the node is up or autopilot is off.
    """


@frozen
class DeviceSnapshot:
    id: str
    node: str
    node_name: str
    state: str
    reason: str = ""
    full_seconds: float | None = None


@frozen
class GroupSnapshot:
    """The current state of one Raft group.

    `leader` is a node name, or empty if no leader is known. `members` holds (node name, state) pairs.
    """

    group: int
    leader: str
    members: tuple[tuple[str, str], ...] = ()
    quarantined: str = ""
    alarm: str = ""
    waits_for: str = ""
    """What a group without a leader waits for, if that is known. `next` says what the operator can do."""
    next: str = ""

    @property
    def name(self) -> str:
        return f"group {self.group} ({group_kind(self.group)})"


@frozen
class DeferredRepair:
    """A repair that failed and is tried again later."""

    block: str
    place: str
    reason: str
    tries: int
    again_seconds: float


@frozen
class ClusterSnapshot:
    """The current state of the cluster's nodes, devices and Raft groups.

    `degraded` counts the blocks that are not fully redundant, and is None if unknown. `parked` lists failed repairs
    that will be retried.
    """

    name: str
    health: str
    nodes: tuple[NodeSnapshot, ...]
    devices: tuple[DeviceSnapshot, ...]
    groups: tuple[GroupSnapshot, ...]
    parked: tuple[DeferredRepair, ...] = ()
    degraded: int | None = None
    uncounted: bool = False

    def group(self, number: int) -> GroupSnapshot | None:
        return next((group for group in self.groups if group.group == number), None)

    def is_up(self, node_name: str) -> bool:
        return any(node.name == node_name and node.state == "up" for node in self.nodes)

    def has_leader(self, number: int) -> bool:
        """Returns whether the group has a leader on a responsive node."""
        group = self.group(number)
        return group is not None and bool(group.leader) and self.is_up(group.leader)
