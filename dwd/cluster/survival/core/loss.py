"""Describes what is lost in a failure, including everything that shares a disk with it."""

from collections.abc import Collection, Iterator, Set
from functools import cached_property

from dwd.base.disk_sets import DiskSet, get_disk_name, get_machine, is_identified, is_lost_with, list_disks
from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, NodeId, hex_id
from dwd.base.policy import Goal
from dwd.base.units import counted, join_first_few, natural_sort_key
from dwd.cluster.survival.core.snapshot import SurvivalSnapshot


@frozen
class Loss:
    """What fails for good. A node takes all its disks with it.

    `data_dirs` and `identity_dirs` name the nodes that lose that directory, but not necessarily their devices.
    """

    nodes: frozenset[NodeId] = frozenset()
    devices: frozenset[DeviceId] = frozenset()
    data_dirs: frozenset[NodeId] = frozenset()
    identity_dirs: frozenset[NodeId] = frozenset()

    @property
    def stopped(self) -> frozenset[NodeId]:
        """The nodes that no longer run."""
        return self.nodes | self.data_dirs | self.identity_dirs

    def merge(self, other: Loss) -> Loss:
        return Loss(
            nodes=self.nodes | other.nodes,
            devices=self.devices | other.devices,
            data_dirs=self.data_dirs | other.data_dirs,
            identity_dirs=self.identity_dirs | other.identity_dirs,
        )


@frozen
class Doubt:
    """`worst` is what would be lost if the `file_systems`, whose disks are not identified, shared the lost disks."""

    file_systems: str
    worst: Loss


class Hardware:
    """Knows which devices and directories of a snapshot share a disk, a machine, a rack or a zone."""

    def __init__(self, snapshot: SurvivalSnapshot) -> None:
        self._snapshot = snapshot
        self._rows = {row.node: row for row in snapshot.topology.nodes}
        self._views = {view.device: view for view in snapshot.devices}
        self._devices_of: dict[NodeId, list[DeviceId]] = {}
        for view in snapshot.devices:
            self._devices_of.setdefault(view.node, []).append(view.device)

    def format_nodes(self, nodes: Collection[NodeId]) -> str:
        return join_first_few(self.list_names(nodes))

    def list_names(self, nodes: Collection[NodeId]) -> list[str]:
        names = (self._rows[node].name if node in self._rows else hex_id(node) for node in nodes)
        return sorted(names, key=natural_sort_key)

    def list_devices(self, nodes: Collection[NodeId]) -> frozenset[DeviceId]:
        return frozenset(device for node in nodes for device in self._devices_of.get(node, ()))

    def select_domain(self, level: Goal, zone: str, rack: str = "") -> Loss:
        """Returns the nodes and devices of a zone or rack. A device can be configured in another one than its node."""
        snapshot, is_zone = self._snapshot, level is Goal.ZONE
        places = ((row.node, row.domain) for row in snapshot.topology.nodes)
        return Loss(
            nodes=frozenset(node for node, at in places if at.zone == zone and (is_zone or at.rack == rack)),
            devices=frozenset(v.device for v in snapshot.devices if v.zone == zone and (is_zone or v.rack == rack)),
        )

    def select_disks(self, devices: Collection[DeviceId] = (), data_dirs: Collection[NodeId] = ()) -> Loss:
        """Returns these devices and data directories, and everything else that is lost with their disks."""
        asked = Loss(devices=frozenset(devices), data_dirs=frozenset(data_dirs))
        return asked.merge(self._select_users(self.list_disks_under(devices, data_dirs)))

    def find_doubt(self, loss: Loss) -> Doubt | None:
        """Returns what else can be lost with the disks of `loss`, if their machine has an unidentified disk."""
        if not self._unidentified:
            return None
        devices = loss.devices - self.list_devices(loss.nodes)
        lost = self.list_disks_under(devices, loss.data_dirs - loss.nodes)
        machines = {get_machine(disk) for disk in lost}
        unidentified = {disk for disk in self._unidentified if get_machine(disk) in machines}
        anywhere = {get_machine(disk) for disk in unidentified & lost}
        suspects = unidentified.union(disk for disk in self._users if get_machine(disk) in anywhere)
        if suspects <= lost:
            return None
        names = join_first_few(sorted(map(get_disk_name, unidentified)))
        return Doubt(file_systems=names, worst=loss.merge(self._select_users(lost | suspects)))

    def _select_users(self, lost: Set[str]) -> Loss:
        """Returns everything that is lost with these disks."""
        on_disks, reports = Loss(), self._snapshot.nodes or {}
        for disk in lost:
            on_disks = on_disks.merge(self._users.get(disk, Loss()))
        return Loss(
            devices=frozenset(d for d in on_disks.devices if is_lost_with(self._get_disks(d), lost)),
            data_dirs=frozenset(node for node in on_disks.data_dirs if is_lost_with(reports[node].data_disks, lost)),
            identity_dirs=frozenset(n for n in on_disks.identity_dirs if is_lost_with(reports[n].identity_disks, lost)),
        )

    def list_disks_under(self, devices: Collection[DeviceId], data_dirs: Collection[NodeId]) -> frozenset[str]:
        reports = self._snapshot.nodes or {}
        under_devices = (found for device in devices for found in self._get_disks(device))
        under_dirs = (found for node in data_dirs if node in reports for found in reports[node].data_disks)
        return list_disks((*under_devices, *under_dirs))

    def format_disks(self, devices: Collection[DeviceId], data_dirs: Collection[NodeId]) -> str:
        """Returns the names of the disks under the devices and data directories, or "" if they are unknown."""
        return join_first_few(sorted({get_disk_name(disk) for disk in self.list_disks_under(devices, data_dirs)}))

    def list_unidentified(self, loss: Loss) -> frozenset[NodeId]:
        """Returns the nodes that lose a disk while they run, but did not report what else is on that disk."""
        reports = self._snapshot.nodes
        if reports is None:
            return frozenset()
        working = (device for device in loss.devices if device in self._snapshot.spaces and device in self._views)
        without_disks = {self._views[device].node for device in working if not self._get_disks(device)}
        without_disks.update(node for node in loss.data_dirs if node in reports and not reports[node].data_disks)
        return frozenset(without_disks) - loss.nodes

    def describe_shared_disks(self, asked: Loss, lost: Loss) -> Iterator[str]:
        """Yields a sentence if more is lost than was `asked` about."""
        others = [
            f"{what} of {self.format_nodes(nodes)}"
            for what, nodes in (("data_dir", lost.data_dirs - asked.data_dirs), ("identity_dir", lost.identity_dirs))
            if nodes
        ]
        if devices := lost.devices - asked.devices:
            others.insert(0, f"{counted(len(devices), 'device')} ({join_first_few(sorted(map(hex_id, devices)), 3)})")
        if others:
            yield f"also on {self.format_disks(asked.devices, asked.data_dirs)}, and lost with it: {'; '.join(others)}"

    def describe_shared_machines(self, nodes: Collection[NodeId]) -> Iterator[str]:
        """Yields a sentence if other nodes run on the machines of these."""
        reports = self._snapshot.nodes or {}
        machines = {reports[node].machine for node in nodes if node in reports} - {""}
        others = [node for node, report in reports.items() if report.machine in machines and node not in nodes]
        if others:
            yield f"the same machine also runs {self.format_nodes(others)}, which this answer assumes to survive"

    def _get_disks(self, device: DeviceId) -> tuple[DiskSet, ...]:
        space = self._snapshot.spaces.get(device)
        return () if space is None else space.disks

    @cached_property
    def _unidentified(self) -> list[str]:
        return [disk for disk in self._users if not is_identified(disk)]

    @cached_property
    def _users(self) -> dict[str, Loss]:
        """For each disk, everything that has data on it."""
        users: dict[str, Loss] = {}

        def add(sets: tuple[DiskSet, ...], user: Loss) -> None:
            for disk in list_disks(sets):
                users[disk] = users[disk].merge(user) if disk in users else user

        for device, space in self._snapshot.spaces.items():
            if device in self._views:  # a node reports a new device before the control group has it
                add(space.disks, Loss(devices=frozenset({device})))
        for node, report in (self._snapshot.nodes or {}).items():
            add(report.data_disks, Loss(data_dirs=frozenset({node})))
            add(report.identity_disks, Loss(identity_dirs=frozenset({node})))
        return users
