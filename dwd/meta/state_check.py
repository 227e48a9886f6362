"""Tracks corruption in this node's metadata replicas.

It reports their state hashes, quarantines corrupt replicas, and keeps the results of scans. Calls from other nodes name
a replica ID as well as its Raft group. If that replica has since been replaced, the call does not affect the new
replica.
"""

from collections.abc import Callable
from typing import Protocol

import structlog

from dwd.base.errors import DwError, NotFound
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, hex_id
from dwd.meta.core.divergence import StateReport
from dwd.raft.core.types import NO_REPLICA
from dwd.raft.host.host import Host
from dwd.runtime import changes
from dwd.runtime.observability.metrics import Audience, counter

ROT = counter(
    "dwd.meta.rot",
    "Scans that found corrupt metadata rows",
    "{scan}",
    labels=("group",),
    needed_by=Audience.ON_CALL,
)
REASON_CHARACTERS_MAX = 500

_log = structlog.get_logger("dwd.meta")


class StateCheckPeers(Protocol):
    """Calls the `StateChecker` of other nodes. Every call ends within `seconds`, and raises DwError on failure."""

    async def report_state(
        self, node: NodeId, group: GroupId, replica: ReplicaId, index: LogIndex, *, seconds: float
    ) -> StateReport: ...

    async def quarantine(
        self, node: NodeId, group: GroupId, replica: ReplicaId, reason: str, *, seconds: float
    ) -> None: ...

    async def suspect(self, node: NodeId, group: GroupId, replica: ReplicaId, reason: str, *, seconds: float) -> None:
        """Tells the node that a replica of the group may have diverged."""
        ...


class StateChecker:
    """Checks local replicas. Each node has one instance, used on its event loop."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._corruption: dict[GroupId, tuple[ReplicaId, str]] = {}
        self._suspicions: set[GroupId] = set()
        self.to_rescan: set[GroupId] = set()
        """The groups whose state must be scanned again, for example after a quarantine."""
        self.scan_first: set[GroupId] = set()
        """Groups in which a reader has found a diverged replica."""
        self.on_wrong: list[Callable[[GroupId, str], None]] = []
        """Listeners that are called once when a local replica is found corrupt, by a scan or by comparing hashes."""

    async def report_state(self, group: GroupId, replica: ReplicaId, index: LogIndex) -> StateReport:
        """Returns the replica's state hash at the checkpoint `index`, and any known corruption or quarantine.

        Raises NotFound if the replica is not on this node, or Unavailable.
        """
        self._require_replica(group, replica)
        quarantined = self._host.status(group).quarantined or ""
        recorded = await self._host.examine(group, lambda machine: machine.state_hash(index))
        digest = b"" if recorded is None else recorded.definition.to_bytes(4) + recorded.digest
        return StateReport(digest=digest, rot=self.get_corruption(group) or "", quarantined=quarantined)

    async def quarantine(self, group: GroupId, replica: ReplicaId, reason: str) -> None:
        """Quarantines the replica, which clears its scan result. Raises NotFound, or whatever `Host` raises."""
        self._require_replica(group, replica)
        await self._host.quarantine(group, reason[:REASON_CHARACTERS_MAX])
        if self._corruption.pop(group, None) is None:
            self._notify_corruption(group, reason[:REASON_CHARACTERS_MAX])
        self.to_rescan.add(group)  # the quarantine may end before the next check
        changes.notify()

    def suspect(self, group: GroupId, replica: ReplicaId, reason: str) -> None:
        """Records that a replica of the group may have diverged. This node checks the report if it leads the group.

        NO_REPLICA stands for all replicas, and also schedules a scan of the local replica.
        """
        changes.notify()
        if replica == NO_REPLICA and group in self._host.groups():
            self.to_rescan.add(group)
            self.scan_first.add(group)
        if group not in self._suspicions and group in self._host.groups():
            _log.warning(
                "replica may have diverged",
                group=group,
                suspect=hex_id(replica),
                reason=reason[:200],
                hint="see `dwctl raft status`",
            )
            self._suspicions.add(group)

    def pop_suspicion(self, group: GroupId) -> bool:
        """Returns whether a replica of the group was reported as possibly diverged, and clears that report."""
        suspected = group in self._suspicions
        self._suspicions.discard(group)
        return suspected

    def record_scan_result(self, group: GroupId, found: str | None) -> None:
        """Records a completed scan of the local replica. `found` describes the corruption, or is None."""
        try:
            replica = self._host.status(group).replica
        except NotFound:
            return
        if found is None:
            self._corruption.pop(group, None)
            return
        ROT.add(1, group=group)
        if self.get_corruption(group) is None:
            _log.error("scan found corrupt metadata rows", group=group, replica=replica, found=found)
            self._notify_corruption(group, found)
        self._corruption[group] = (replica, found)
        changes.notify()

    def _notify_corruption(self, group: GroupId, why: str) -> None:
        for listener in self.on_wrong:
            listener(group, why)

    def get_corruption(self, group: GroupId) -> str | None:
        """Returns the corruption that the last scan found in the current local replica."""
        finding = self._corruption.get(group)
        if finding is None:
            return None
        try:
            local_replica = self._host.status(group).replica
        except DwError:
            local_replica = ReplicaId(0)
        if local_replica != finding[0]:
            del self._corruption[group]
            return None
        return finding[1]

    def _require_replica(self, group: GroupId, replica: ReplicaId) -> None:
        if self._host.status(group).replica != replica:
            raise NotFound("meta.no_such_replica", "this node now has a different replica of the group", group=group)
