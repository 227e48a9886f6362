"""Vacuums the databases on this node that have changed since their last vacuum."""

from collections import deque
from contextlib import suppress

from dwd.base.errors import NotFound, Unavailable
from dwd.base.ids import GroupId, LogIndex, group_kind
from dwd.base.limits import ballast_bytes
from dwd.meta.disk.monitor import DiskMonitor
from dwd.meta.store.databases import Databases
from dwd.meta.store.vacuum import REWRITE_BYTES_MAX
from dwd.raft.host.host import Host
from dwd.runtime.worker import Progress

LOW_SECONDS, ROOMY_SECONDS = 2.0, 60.0


class VacuumWorker:
    """Vacuums one Raft group's database at a time, in steps. It does not wake idle (hibernating) Raft groups."""

    name = "meta.vacuum"

    def __init__(self, disk: DiskMonitor, host: Host, databases: Databases) -> None:
        self._disk, self._host, self._databases = disk, host, databases
        self._is_urgent = False
        self._queue: deque[GroupId] = deque()
        self._vacuumed_at: dict[GroupId, tuple[LogIndex, int]] = {}
        self._reusable: dict[GroupId, int] = {}

    @property
    def idle_seconds(self) -> float:
        return LOW_SECONDS if self._disk.is_low else ROOMY_SECONDS

    def is_due(self) -> bool:
        """Returns whether the disk has become low on space since the last step."""
        return self._disk.is_low and not self._is_urgent

    async def work(self) -> Progress:
        """Runs one vacuum step on the next database that needs it."""
        self._is_urgent = self._disk.is_low
        if not self._queue:
            groups = set(filter(self._host.serves, self._host.groups()))
            for removed_group in self._reusable.keys() - groups:
                del self._reusable[removed_group]
                self._vacuumed_at.pop(removed_group, None)
            self._queue.extend(
                group for group in groups if self._vacuumed_at.get(group) != self._get_vacuum_state(group)
            )
        if self._queue:
            with suppress(NotFound, Unavailable):  # the replica has left this node
                await self._vacuum(self._queue.popleft())
        self._disk.reusable = sum(self._reusable.values())
        return Progress.BUSY if self._queue else Progress.IDLE

    def _get_vacuum_state(self, group: GroupId) -> tuple[LogIndex, int]:
        """Returns a value that changes when the database needs another vacuum.

        While space is low, the value also changes when the free space doubles or halves.
        """
        return self._host.applied(group), self._disk.free.bit_length() if self._is_urgent else -1

    async def _vacuum(self, group: GroupId) -> None:
        state, spare_bytes = self._get_vacuum_state(group), self._disk.free - ballast_bytes(self._disk.total) // 2
        if self._host.leads(group) and len(self._host.status(group).configuration.voters()) > 1:
            spare_bytes = min(spare_bytes, REWRITE_BYTES_MAX)  # a long rewrite here would stop the whole group
        result = await self._host.examine(
            group, lambda _machine: self._databases.vacuum(group, urgent=self._is_urgent, spare_bytes=spare_bytes)
        )
        self._reusable[group] = result.reusable_bytes if group_kind(group) == "shard" else 0
        if result.has_more:
            self._queue.append(group)
        elif not result.is_postponed:
            self._vacuumed_at[group] = state
