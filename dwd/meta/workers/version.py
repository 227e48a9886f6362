"""Raises the active version of the groups led here, one step at a time, once every node of the cluster knows the next.

Nodes say in their row of the control group what they know (`node.announce`), down ones too: a node that is to come back
no more has to be removed first. Past the versions of release 1.0 control rises only when an upgrade is finalised, and
here the other groups follow it. That reaches a group which was founded after the finalising job had looked.

While no group is behind, everything it looks at is here in memory, so a look wakes no group that rests.
"""

from __future__ import annotations

from collections.abc import Callable

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.base.former_paths import offer_moved_names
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
    """`newest`: what this node's binary knows. While a job is `finalizing`, the later versions are left to that."""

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
        """One group's trouble keeps no other waiting. Raises InvalidArgument when the setting is no number."""
        finalized = max(AUTOMATIC, self._client.version(CONTROL_GROUP))
        allowed = min(self._newest, allowed_version(self._client.view.topology()), finalized)
        behind = [g for g in self._host.groups() if self._client.leads(g) and self._client.version(g) < allowed]
        shard_map = self._client.view.topology().shard_map
        behind = [g for g in behind if shard_map.resharding_of(g) is None]  # halves should not differ
        trouble = list[DwError]()
        raised = False
        for group in behind:
            try:
                raised = await self._raise(group) or raised
            except DwError as error:
                trouble.append(error)
        if trouble:
            raise trouble[0]
        return Progress.BUSY if raised else Progress.IDLE

    async def _raise(self, group: GroupId) -> bool:
        version, by = self._client.version(group) + 1, ""
        deadline = self._clock.monotonic() + CALL_SECONDS
        if version > AUTOMATIC:  # a rollback lowers control first, and the copy here may not know that yet
            if self._finalizing():
                return False
            control = await self._client.read_group(CONTROL_GROUP, GetLedger(), deadline=deadline)
            if control.version < version:
                return False
            numbers = {one.number for one in KNOWN.migrations_of(version)}
            by = next((row.by for row in control.rows if row.number in numbers), self.name)
        try:
            await self._client.set_version(group, version, deadline=deadline, by=by)
        except Conflict as error:
            if error.code != VERSION_ACTIVE:
                raise
            return False  # somebody else led in between, and did it
        _log.info("active version raised", group=group, version=version)
        return True


def allowed_version(topology: Topology) -> int:
    """The highest version that groups may have: 0 while no node is known."""
    known = min((row.version_newest for row in topology.nodes), default=0)
    limit = VERSION_MAX.of(topology)
    return known if limit is None else min(known, limit)


offer_moved_names(__name__)
