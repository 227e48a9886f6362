"""The cluster as its nodes report it now, for `dwctl why`, `dwctl doctor` and the checks before an upgrade."""

from dwd.base.frozen import frozen
from dwd.base.ids import group_kind


@frozen
class NodeSnapshot:
    """One node's current state: "up" if it responded, else "down" or "unreachable".

    `silent_seconds` is the time since the last contact, or None if unknown. `full` says why the node is full, if it is.
    """

    name: str
    id: str = ""
    state: str = "up"
    address: str = ""
    zone: str = ""
    version: str = ""
    standing: str = "active"
    silent_seconds: float | None = None
    clock_offset_seconds: float = 0.0
    """The offset of this node's clock from the median of a quorum's clocks. It is positive when this clock is ahead."""
    clock_off: bool = False
    full: str = ""
    full_seconds: float = 0.0
    disk_slow: bool = False
    maintenance_until_unix_ms: int = 0
    """When the node's maintenance ends, or 0 if it is not in maintenance."""
    maintenance_reason: str = ""
    failed_over: bool = False
    is_arbiter: bool = False
    audit_waiting: int | None = None
    """The number of audit events that the node has spooled while it cannot reach the audit log."""
    audit_lost: int = 0
    later_changes: int = 0
    """The number of changes that the node has set aside after a recovery."""
    unapplied: tuple[str, ...] = ()
    """The settings that have not taken effect on this node. `unapplied_why` gives the reason."""
    unapplied_why: str = ""
    autopilot: str = ""
    """What autopilot, which removes dead nodes automatically, waits for before it removes this node.

    It is empty if the node is up or autopilot is off.
    """

    @property
    def up(self) -> bool:
        return self.state == "up"

    @property
    def in_maintenance(self) -> bool:
        return bool(self.maintenance_until_unix_ms)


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
    voters: tuple[str, ...] = ()
    quarantined: str = ""
    alarm: str = ""
    waits_for: str = ""
    """What a group without a leader waits for, if that is known. `next` says what the operator can do."""
    next: str = ""

    @property
    def name(self) -> str:
        return f"group {self.group} ({group_kind(self.group)})"


@frozen
class Certificate:
    """A certificate's validity period. `kind` is "node", "authority", "operator" or "NAME listener of"."""

    kind: str
    name: str
    begins_ms: int
    ends_ms: int
    failing: str = ""
    is_overdue: bool = False
    """Whether the cluster's status reports that its renewal is overdue."""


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
    """The current state of the cluster's nodes, devices, Raft groups and certificates.

    `degraded` counts the blocks that are not fully redundant, and is None if unknown. `parked` lists failed repairs
    that will be retried.
    """

    name: str
    health: str
    nodes: tuple[NodeSnapshot, ...]
    devices: tuple[DeviceSnapshot, ...]
    groups: tuple[GroupSnapshot, ...]
    certificates: tuple[Certificate, ...] = ()
    """Those of the nodes, and of the authority that signs."""
    now_ms: int = 0
    parked: tuple[DeferredRepair, ...] = ()
    degraded: int | None = None
    uncounted: bool = False

    def group(self, number: int) -> GroupSnapshot | None:
        return next((group for group in self.groups if group.group == number), None)

    def is_up(self, node_name: str) -> bool:
        return any(node.name == node_name and node.up for node in self.nodes)

    def has_leader(self, number: int) -> bool:
        """Returns whether the group has a leader on a responsive node."""
        group = self.group(number)
        return group is not None and bool(group.leader) and self.is_up(group.leader)
