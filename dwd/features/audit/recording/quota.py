"""Decides which callers' audited requests to refuse when the audit log runs low on space.

A voter of the audit log's Raft group that is short of space writes a report to the control Raft group. Every node reads
those reports from its local replica of the control group. Each node also checks its own data disk, where it stores the
events that it has not sent yet. The decision therefore needs no quorum, and adds no remote call to a request.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import AUDIT_GROUP, NodeId, hex_id
from dwd.features.audit.recording.core.space import Limit, Shortage, Usage, check_usage, choose_cluster_limit
from dwd.features.audit.retention.settings import QUOTA
from dwd.meta.client import MetaClient
from dwd.meta.core.audit.rows import AuditLogSize, audit_log_size
from dwd.meta.core.control.rows import Liveness
from dwd.meta.records import Records
from dwd.meta.store.databases import Readable
from dwd.runtime.worker import Progress

KIND = "audit.shortage"
QUIET_SECONDS = 10.0


def read_space_shortages(meta: MetaClient, clock: Clock) -> dict[str, Shortage]:
    """Returns the space shortages of the audit group's live voters by node name, from the local control replica."""
    reported = {
        record.name: record.value for record in Records(KIND, Shortage, meta=meta, clock=clock).read_local(meta.view)
    }
    nodes = meta.view.topology().nodes if reported else ()
    return {
        row.name or hex_id(row.node): reported[hex_id(row.node)]
        for row in nodes
        if row.liveness is Liveness.UP and hex_id(row.node) in reported
    }


class Quota:
    """The worker that decides, on each node, whose audited requests to refuse for lack of space.

    `disk` is a blocking function that returns the free and total bytes of the data disk.
    """

    name = "audit.quota"
    idle_seconds = 2.0

    def __init__(
        self, *, node: NodeId, meta: MetaClient, databases: Readable, disk: Callable[[], tuple[int, int]], clock: Clock
    ) -> None:
        self._node, self._meta, self._databases, self._disk, self._clock = node, meta, databases, disk, clock
        self._records = Records(KIND, Shortage, meta=meta, clock=clock)
        self._limit = Limit.NONE
        self._position, self._size = 0, AuditLogSize()

    def limit(self) -> Limit:
        """Returns whose audited requests are refused, without I/O."""
        return self._limit

    @property
    def quiet_seconds(self) -> float:
        """How long this worker may sleep while the node receives no requests. The next request wakes it."""
        return 0.0 if self._limit else QUIET_SECONDS

    async def work(self) -> Progress:
        """Recomputes whose requests are refused, and publishes or withdraws this node's space shortage."""
        topology = self._meta.view.topology_or_none()
        if topology is None or not self._meta.has_trail():
            return Progress.IDLE
        size, (free, total) = self._measure_replica(), await asyncio.to_thread(self._disk)
        usage = Usage(used=size.used, free=free, total=total)
        local_limit, reason = check_usage(usage, QUOTA.effective_value(topology)) if total else (Limit.NONE, "")
        self._limit = max(
            local_limit, choose_cluster_limit(list(read_space_shortages(self._meta, self._clock).values()))
        )
        reported = {record.name: record.value for record in self._records.read_local(self._meta.view)}
        name = hex_id(self._node)
        if local_limit and self._node in size.voters:
            shortage = Shortage(limit=int(local_limit), reason=reason, voters=len(size.voters))
            if reported.get(name) != shortage:
                await self._records.put(name, shortage)
        elif name in reported:
            await self._records.remove(name)
        for removed in reported.keys() - {hex_id(row.node) for row in topology.nodes}:
            await self._records.remove(removed)
        return Progress.IDLE

    def _measure_replica(self) -> AuditLogSize:
        """Returns the size of the local audit log replica, or zero if there is none.

        The size is cached until the replica changes.
        """
        if (position := self._meta.position(AUDIT_GROUP)) != self._position:
            self._size = AuditLogSize()
            with suppress(Unavailable):
                self._size, self._position = (
                    self._databases.readers(AUDIT_GROUP).run_in_transaction(audit_log_size),
                    position,
                )
        return self._size
