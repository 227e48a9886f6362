"""Detects the steady state, in which nothing in the cluster is broken or in progress.

In that state, background workers can sleep until something changes. In any other state they must keep polling, because
a timeout can expire without any change that would wake them.
"""

from collections.abc import Callable, Sequence

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.blocks.devices import device_facts
from dwd.meta.core.absences import AbsenceKind, list_absences
from dwd.meta.core.control.nodes import FINAL_STATES
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceState, Liveness, NodeStanding
from dwd.meta.view import ControlView
from dwd.node.blocks.devices import DeviceDir
from dwd.raft.host.host_view import HostView
from dwd.runtime import changes

LEADER_SILENCE_SECONDS = 3.0
"""How long the control Raft group's leader may be silent before this node counts as out of contact.

After that, another node may have become the leader, or the leader may not know this node's address.
"""


class SteadyState:
    """Detects the steady state.

    It also watches the Raft groups that it has checked. After an election in any of them, it calls `changes.notify` to
    wake the sleeping workers.
    """

    def __init__(self, host: HostView, view: ControlView, directories: Sequence[DeviceDir]) -> None:
        self._host, self._view, self._directories = host, view, directories
        self._unwatch: dict[GroupId, Callable[[], None]] = {}
        self._steady_topology: Topology | None = None

    def is_steady(self) -> bool:
        """Returns whether the cluster is steady. Raises Unavailable without a replica of the control group."""
        topology = self._view.topology()
        if topology is not self._steady_topology and not _is_steady(topology):
            return False
        self._steady_topology = topology
        return not self._view.live_jobs() and all(map(_is_open, self._directories)) and self._are_groups_steady()

    def _are_groups_steady(self) -> bool:
        host, groups = self._host, self._host.groups()
        for group in self._unwatch.keys() ^ groups:
            if group in self._unwatch:
                self._unwatch.pop(group)()
            else:
                self._unwatch[group] = host.watch(group, lambda *_: changes.notify())
        if not has_leader_contact(host) or host.full() is not None:
            return False
        return all(host.leader_node(group) and (host.hibernates(group) or not host.missing(group)) for group in groups)


def has_leader_contact(host: HostView) -> bool:
    """Returns whether this node is in contact with the control group's leader."""
    leader = host.leader_node(CONTROL_GROUP)
    return leader != 0 and host.last_contact(leader) <= LEADER_SILENCE_SECONDS


def _is_steady(topology: Topology) -> bool:
    return (
        all(row.liveness is Liveness.UP and row.standing is NodeStanding.ACTIVE for row in topology.nodes)
        and all(row.state is DeviceState.ACTIVE or row.state in FINAL_STATES for row in topology.devices)
        and not topology.shard_map.reshardings
        and not any(list_absences(topology, kind) for kind in AbsenceKind)
    )


def _is_open(directory: DeviceDir) -> bool:
    if directory.device is None or directory.is_hung or directory.suspect or directory.rejected:
        return False
    return directory.device.state is device_facts.DeviceState.OPEN
