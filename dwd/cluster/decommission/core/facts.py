"""The cluster snapshot from which node changes are planned."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import field

from dwd.base.disk_sets import DiskSet
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, DeviceId, GroupId, NodeId
from dwd.base.policy import Policy
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.movement import Load
from dwd.blocks.placement.topology import DeviceView
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import Liveness
from dwd.raft.core.types import Configuration


def group_name(group: GroupId) -> str:
    """Returns the name of a Raft group for use in a sentence."""
    return "the control group" if group == CONTROL_GROUP else f"group {group}"


def group_label(group: GroupId) -> str:
    """Returns the name of a Raft group for use in a table cell, or as the label of a line."""
    return "control" if group == CONTROL_GROUP else group_name(group)


@frozen
class GroupFacts:
    """The state of one Raft group.

    `working` holds the members that the leader and the nodes see as responsive and healthy. `leader` is 0 if there is
    none.
    """

    group: GroupId
    leader: NodeId
    configuration: Configuration
    working: frozenset[NodeId]
    lagging: frozenset[NodeId] = frozenset()
    """The working members that may lack acknowledged entries, other than those of the last moments."""
    far_behind: frozenset[NodeId] = frozenset()
    """The lagging members that could not help to commit for a long time, such as those that need a snapshot."""

    @property
    def name(self) -> str:
        return group_name(self.group)

    @property
    def voters(self) -> frozenset[NodeId]:
        return frozenset(member.node for member in self.configuration.voters())


@frozen
class Space:
    """A device's space in bytes, and the disks under it. Clients cannot use the last `reserve` bytes of `free`."""

    free: int
    total: int
    used: int = 0
    reserve: int = 0
    disks: tuple[DiskSet, ...] = ()
    is_rotating: bool = False
    file_system: tuple[object, ...] = ()
    """Equal for devices that share their free space, and empty if unknown."""
    dataset: object = None
    """Tells apart the datasets of a ZFS pool, each of which reports only its own use."""
    trash: int = 0
    """The part of `free` that this device's trash takes."""

    @property
    def room(self) -> int:
        """The bytes that clients can still write."""
        return max(0, self.free - self.reserve)


def sum_spaces(spaces: Sequence[Space]) -> Space:
    """Returns the `free` and `total` bytes of all devices. What they share counts once."""
    shared = [(space.file_system or number, space) for number, space in enumerate(spaces)]
    unwritten = sum({key: space.free - space.trash for key, space in shared}.values())
    written = sum({(key, space.dataset): space.total - space.free + space.trash for key, space in shared}.values())
    return Space(free=unwritten + sum(space.trash for space in spaces), total=unwritten + written)


@frozen
class Facts:
    """A snapshot of the cluster, for planning a change to one node.

    `spaces` omits devices whose nodes did not respond. `held_blocks` and `held_bytes` count the data that the metadata
    places on the devices of the node being changed.
    """

    topology: Topology
    devices: tuple[DeviceView, ...]
    layout: Layout | None
    groups: tuple[GroupFacts, ...]
    spaces: Mapping[DeviceId, Space]
    loads: tuple[Load, ...]
    held_blocks: int
    held_bytes: int
    goals: Mapping[Policy, str] = field(default_factory=dict)
    """Maps each redundancy policy that has a survival goal to the name of one bucket that uses the policy.

    A survival goal names the kind of failure domain, such as a zone, whose loss the bucket must survive.
    """
    policies: Mapping[Policy, str] = field(default_factory=dict)
    """The same for all policies in use, with or without a goal."""

    def name_of(self, node: NodeId) -> str:
        return node_name(self.topology, node)

    def devices_of(self, node: NodeId) -> tuple[DeviceView, ...]:
        return tuple(view for view in self.devices if view.node == node)

    def list_failed_over(self) -> frozenset[NodeId]:
        """Returns the failed-over nodes that are still up. They may be shut down at any moment."""
        return self.filter_up(list_absences(self.topology, AbsenceKind.FAILOVER))

    def filter_up(self, nodes: Collection[NodeId]) -> frozenset[NodeId]:
        """Returns those of `nodes` that are up."""
        return frozenset(row.node for row in self.topology.nodes if row.liveness is Liveness.UP).intersection(nodes)
