"""Tells the cluster that this node's metadata disk is low on space, and which shards must refuse new objects."""

from dwd.base.clock import Clock
from dwd.base.ids import NodeId, hex_id
from dwd.meta.client import MetaClient
from dwd.meta.disk.monitor import DiskMonitor
from dwd.meta.disk.shortages import KIND, DiskShortage
from dwd.meta.local import Consensus
from dwd.meta.records import Records
from dwd.raft.core.quorum import majority
from dwd.raft.core.types import MemberRole
from dwd.runtime.worker import Progress


class DiskReportWorker:
    """Publishes this node's disk shortage in the control group, which is the Raft group for cluster-wide state.

    A shard accepts new objects while a majority of its voters has space, so one full node does not stop writes.
    """

    name = "meta.disk"
    idle_seconds = 60.0

    def __init__(self, node: NodeId, disk: DiskMonitor, meta: MetaClient, host: Consensus, clock: Clock) -> None:
        self._node, self._disk, self._meta, self._host = node, disk, meta, host
        self._records = Records(KIND, DiskShortage, meta=meta, clock=clock)

    def is_due(self) -> bool:
        """Returns whether the worker should run: the disk is low on space, or a shortage is still published."""
        return self._disk.is_low or self._node in self._meta.disk_shortages.by_node()

    async def work(self) -> Progress:
        """Publishes or withdraws this node's disk shortage, and deletes the reports of removed nodes."""
        topology = self._meta.view.topology_or_none()
        if topology is None:
            return Progress.IDLE
        reported = {record.name: record.value for record in self._records.read_local(self._meta.view)}
        name, shortage = hex_id(self._node), self._find_shortage()
        if shortage != reported.get(name):
            await (self._records.put(name, shortage) if shortage else self._records.remove(name))
        for removed in reported.keys() - {hex_id(row.node) for row in topology.nodes}:
            await self._records.remove(removed)
        return Progress.IDLE

    def _find_shortage(self) -> DiskShortage | None:
        if not self._disk.is_low or not (shards := set(self._meta.shards()) & set(self._host.groups())):
            return None
        if not self._disk.is_full:
            return DiskShortage()
        nodes_with_space = self._meta.disk_shortages.find_nodes_with_space() - {self._node}
        full_shards = []
        for shard in sorted(shards):
            voters = self._host.status(shard).configuration.voters()
            roles = [voter.role for voter in voters if voter.node in nodes_with_space]
            if voters and (len(roles) < majority(len(voters)) or MemberRole.VOTER not in roles):
                full_shards.append(shard)
        return DiskShortage(is_full=True, full_shards=tuple(full_shards))
