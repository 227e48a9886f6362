"""Raises the active version of the Raft groups that this node leads, one step at a time.

The active version determines a group's schema and commands. Each step waits until every node supports the next version.
Nodes publish their supported versions in the control group, which is the Raft group for cluster-wide state. Down nodes
count too, so a node that will not return must be removed first.

Up to AUTOMATIC, the last version of release 1.0, this worker raises all groups by itself. Above that, only the job that
finalizes an upgrade raises the control group. This worker then raises any group that is still behind the control group,
such as a shard created too late for that job.

While no group is behind, the check reads only memory. So it does not wake idle (hibernating) groups.
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, GetLedger
from dwd.meta.core.versions import AUTOMATIC, KNOWN, NEWEST
from dwd.meta.local import Consensus
from dwd.meta.settings import VERSION_MAX
from dwd.runtime.worker import UNTIL_CHANGE, Progress

_log = structlog.get_logger("dwd.meta")


class VersionWorker:
    """Raises the groups' active versions up to `newest`, the highest version that this binary supports.

    `finalizing` returns whether a job is finalizing an upgrade. While it is, this worker raises no group above
    AUTOMATIC, because the job does that.
    """

    name = "meta.version"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        host: Consensus,
        client: MetaClient,
        clock: Clock,
        newest: int = NEWEST,
        finalizing: Callable[[], bool] = lambda: False,
    ) -> None:
        self._finalizing = finalizing
        self._host = host
        self._client = client
        self._clock = clock
        self._newest = newest

    async def work(self) -> Progress:
        """Raises the version of each group that is behind. A failure in one group does not stop the others.

        Raises InvalidArgument if the `version_max` setting is invalid.
        """
        finalized = max(AUTOMATIC, self._client.version(CONTROL_GROUP))
        allowed = min(self._newest, allowed_version(self._client.view.topology()), finalized)
        behind = [g for g in self._host.groups() if self._client.leads(g) and self._client.version(g) < allowed]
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
        version, by = self._client.version(group) + 1, ""
        deadline = self._clock.monotonic() + CALL_SECONDS
        if version > AUTOMATIC:  # a rollback lowers control first, and the copy here may not know that yet
            if self._finalizing():
                return False
            control = await self._client.read_group(CONTROL_GROUP, GetLedger(), deadline=deadline)
            if control.version < version:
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


def allowed_version(topology: Topology) -> int:
    """Returns the highest version that all nodes and the settings allow, or 0 if no node is known."""
    supported = min((row.version_newest for row in topology.nodes), default=0)
    limit = VERSION_MAX.effective_value(topology)
    return supported if limit is None else min(supported, limit)
