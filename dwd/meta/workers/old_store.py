"""Raises the Raft groups of a store from before release 1.5 to OLDEST_SERVED, through their logs.

The leader of the control group does this as soon as no node that it hears from runs an earlier release. The control
group comes last, because nodes start to serve when it has that version (`dwd.node.serving.old_store`).

Nothing waits for what does not answer. A shard without a quorum is raised later by `VersionWorker`. A node that is down
catches up from the log, or stops with `meta.version_newer` if it still has its old binary.

Invariant: each step is one log entry, so after a crash the next leader continues from the versions that it finds.
"""

from collections.abc import Callable
from contextlib import suppress

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DeadlineExceeded, OutcomeUnknown, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.limits import CALL_SECONDS
from dwd.base.releases import THIS
from dwd.base.units import join_first_few
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetTopology, Topology
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, GetLedger
from dwd.meta.core.versions import NEWEST, OLDEST_SERVED
from dwd.meta.local import Consensus
from dwd.meta.settings import VERSION_MAX
from dwd.meta.workers.liveness import DOWN_SECONDS
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.worker import UNTIL_CHANGE, Progress

RAISED_AT_ONCE = 32
LOOK_SECONDS = 0.1

_log = structlog.get_logger("dwd.meta")


class OldStoreUpgrader:
    """The worker that upgrades an old store. It does nothing once the control group has OLDEST_SERVED."""

    name = "meta.old_store"

    def __init__(self, *, host: Consensus, client: MetaClient, clock: Clock) -> None:
        self._host, self._client, self._clock = host, client, clock
        self._leading_since: float | None = None

    @property
    def idle_seconds(self) -> float:
        return LOOK_SECONDS if self._is_old() else UNTIL_CHANGE

    async def work(self) -> Progress:
        if not (self._is_old() and self._client.leads(CONTROL_GROUP)):
            self._leading_since = None
            return Progress.IDLE
        if self._leading_since is None:
            self._leading_since = self._clock.monotonic()
        has_listened = self._clock.monotonic() - self._leading_since >= DOWN_SECONDS
        topology = await self._client.read(GetTopology(), deadline=self._make_deadline())
        if explain_wait(topology, lambda node: has_listened and self._host.last_contact(node) > DOWN_SECONDS):
            return Progress.IDLE
        others = [group for group in self._client.groups() if group != CONTROL_GROUP]
        await for_each_concurrent(others, self._raise_if_reachable, at_once=RAISED_AT_ONCE)
        await self._raise(CONTROL_GROUP)
        _log.info("the store of an earlier release is upgraded", version=OLDEST_SERVED)
        return Progress.IDLE

    def _is_old(self) -> bool:
        return self._client.version(CONTROL_GROUP) < OLDEST_SERVED

    async def _raise_if_reachable(self, group: GroupId) -> None:
        with suppress(Unavailable, DeadlineExceeded, OutcomeUnknown):
            await self._raise(group)

    async def _raise(self, group: GroupId) -> None:
        ledger = await self._client.read_group(group, GetLedger(), deadline=self._make_deadline())
        for version in range(ledger.version + 1, OLDEST_SERVED + 1):
            try:
                await self._client.set_version(group, version, deadline=self._make_deadline(), by=self.name)
            except Conflict as error:
                if error.code != VERSION_ACTIVE:  # an earlier leader's entry may have been committed meanwhile
                    raise

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS


def explain_old_store(meta: MetaClient) -> str:
    """Returns why this node's replica of the control group is below OLDEST_SERVED, or an empty string if it is not."""
    if meta.version(CONTROL_GROUP) >= OLDEST_SERVED:
        return ""
    topology = meta.view.topology_or_none()
    if topology is None or topology.cluster is None:
        return "this node has not loaded the cluster state yet"
    down = {row.node for row in topology.nodes if row.liveness is Liveness.DOWN}
    wait = explain_wait(topology, down.__contains__) or "it needs a quorum of the control group"
    return f"the store is being upgraded from an earlier release: {wait}"


def explain_wait(topology: Topology, is_down: Callable[[NodeId], bool]) -> str:
    """Returns what keeps an old store from being upgraded and what to do, or an empty string."""
    if (limit := VERSION_MAX.effective_value(topology)) is not None and limit < OLDEST_SERVED:
        unset = f"dwctl settings unset {VERSION_MAX.name}"
        return f"the setting {VERSION_MAX.name} is {limit}; start the earlier release again, and run `{unset}` there"
    if behind := [row.name for row in topology.nodes if row.version_newest < NEWEST and not is_down(row.node)]:
        return f"it waits for {join_first_few(behind)}; start dwd {THIS} there, or stop the earlier release"
    if topology.shard_map.reshardings:  # the parents and children of a split or merge must have one version
        return (
            f"it waits for the split or merge of shard {topology.shard_map.reshardings[0].parents[0]} to end; if that "
            "shard has no quorum, start its nodes or run `dwctl cluster recover plan`"
        )
    return ""
