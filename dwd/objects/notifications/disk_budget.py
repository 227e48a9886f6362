"""Limits the size of each metadata shard's outbox, so that it fits on the disks of all replicas of the shard.

An outbox is a queue of undelivered bucket notifications. If a node's disk could not hold its outboxes at their maximum
size, the node stores a report of its free space in the control Raft group. Shard leaders read these reports, and lower
the size limits of their outboxes.
"""

import asyncio
from collections.abc import Callable

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.base.limits import disk_reserve_bytes
from dwd.base.units import MIB
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import Liveness
from dwd.meta.records import Records

KIND = "notifying.room"
RESERVES = 2
"""The disk space that outboxes must leave free, as a multiple of the node's disk reserve (`disk_reserve_bytes`).

Once only the reserve is left, requests that must be written to the audit log fail. Outboxes stop well before that.
"""
DISK_BYTES_PER_BYTE = 2
"""The disk bytes needed per byte of events, allowing for partly empty SQLite pages."""
STEP_BYTES = 16 * MIB
TOLERANCE = 0.25
"""The fraction by which free space must change before it is reported again.

Each report costs an entry in the control group's log.
"""


@frozen
class OutboxSpace:
    """A node's report of its free space. `event_bytes` is how much the outboxes of its `shards` may grow in total."""

    event_bytes: int = 0
    shards: tuple[int, ...] = ()


class DiskBudget:
    """Reports and reads the disk space available to outboxes.

    `disk` is a blocking call that returns the free and total bytes of this node's data disk.
    """

    def __init__(self, *, node: NodeId, meta: MetaClient, disk: Callable[[], tuple[int, int]], clock: Clock) -> None:
        self._name, self._meta, self._disk = hex_id(node), meta, disk
        self._records = Records(KIND, OutboxSpace, meta=meta, clock=clock)

    async def report(self, outbox_bytes: int) -> None:
        """Publishes this node's free space if it is too little for full outboxes.

        `outbox_bytes` is the space that each shard may need, or 0 while no bucket has notification rules.
        """
        reports, space = self._read_reports(), await self._measure_space(outbox_bytes) if outbox_bytes else None
        old = reports.get(self._name)
        if space is not None and (old is None or _is_significant_change(old, space)):
            await self._records.put(self._name, space)
        elif space is None and old is not None:
            await self._records.remove(self._name)
        for removed in reports.keys() - {hex_id(row.node) for row in self._meta.view.topology().nodes}:
            await self._records.remove(removed)

    def free_bytes_by_shard(self) -> dict[int, int]:
        """Returns, for each shard that is short of outbox space, the least free space among its live replicas."""
        reports, least = self._read_reports(), dict[int, int]()
        for row in self._meta.view.topology().nodes:
            if row.liveness is Liveness.UP and (space := reports.get(hex_id(row.node))):
                least |= {group: min(space.event_bytes, least.get(group, space.event_bytes)) for group in space.shards}
        return least

    async def _measure_space(self, outbox_bytes: int) -> OutboxSpace | None:
        free, total = await asyncio.to_thread(self._disk)
        spare = max(0, free - RESERVES * disk_reserve_bytes(total)) // DISK_BYTES_PER_BYTE
        shards = tuple(filter(self._meta.position, self._meta.shards()))
        if not total or spare >= outbox_bytes * len(shards):
            return None
        return OutboxSpace(event_bytes=spare - spare % STEP_BYTES, shards=shards)

    def _read_reports(self) -> dict[str, OutboxSpace]:
        return {record.name: record.value for record in self._records.read_local(self._meta.view)}


def _is_significant_change(old: OutboxSpace, new: OutboxSpace) -> bool:
    return old.shards != new.shards or abs(old.event_bytes - new.event_bytes) > TOLERANCE * old.event_bytes
