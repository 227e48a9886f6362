"""Raises the Raft groups that this node leads to the active version of the control group, one step at a time.

The active version determines a group's schema and commands. The job that finalizes an upgrade raises all groups, and so
does the start of an old store. This worker raises a group that they missed, such as a shard that had no quorum.

While no group is behind, the check reads only memory. So it does not wake idle (hibernating) groups.
"""

from collections.abc import Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, GetLedger
from dwd.meta.core.versions import KNOWN
from dwd.meta.local import Consensus
from dwd.runtime.worker import UNTIL_CHANGE, Progress

_log = structlog.get_logger("dwd.meta")


class VersionWorker:
    """Raises the groups that are behind the control group.

    `finalizing` returns whether a job is finalizing an upgrade. While it is, this worker leaves the groups to that job.
    """

    name = "meta.version"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, host: Consensus, client: MetaClient, clock: Clock, finalizing: Callable[[], bool]) -> None:
        self._finalizing = finalizing
        self._host = host
        self._client = client
        self._clock = clock

    async def work(self) -> Progress:
        """Raises the version of each group that is behind. A failure in one group does not stop the others."""
        active = self._client.version(CONTROL_GROUP)
        behind = [g for g in self._host.groups() if self._client.leads(g) and self._client.version(g) < active]
        shard_map = self._client.view.topology().shard_map
        behind = [g for g in behind if shard_map.resharding_of(g) is None]  # siblings must match
        errors = list[DwError]()
        raised = False
        for group in behind:
            try:
                raised = await self._upgrade_group_version(group) or raised
            except DwError as error:
                errors.append(error)
        if errors:
            raise errors[0]
        return Progress.BUSY if raised else Progress.IDLE

    async def _upgrade_group_version(self, group: GroupId) -> bool:
        if self._finalizing():
            return False
        version, deadline = self._client.version(group) + 1, self._clock.monotonic() + CALL_SECONDS
        control = await self._client.read_group(CONTROL_GROUP, GetLedger(), deadline=deadline)
        if control.version < version:  # a rollback lowers control first, and the copy here may not know that yet
            return False
        numbers = {migration.number for migration in KNOWN.migrations_of(version)}
        by = next((row.by for row in control.rows if row.number in numbers), self.name)
        try:
            await self._client.set_version(group, version, deadline=deadline, by=by)
        except Conflict as error:
            if error.code != VERSION_ACTIVE:
                raise
            return False  # another leader has already raised it
        _log.info("active version raised", group=group, version=version)
        return True
