"""Implements the job "node.restart", which restarts nodes in turn, with the stages and safety checks of an upgrade.

A daemon restarts itself, by running its command again in the same process. So it needs no supervisor. Each request
names the run of the daemon that is to end, which makes a repeated or late request harmless.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from dwd.base import gates
from dwd.base.errors import Conflict, DwError, SafetyRefused, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, job_name
from dwd.base.installation import Installation
from dwd.base.json_form import from_json, to_json
from dwd.base.releases import Series
from dwd.base.units import format_duration, join_first_few, natural_sort_key
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.arguments import bad_arguments_error
from dwd.features.upgrade.core.snapshot import ClusterSnapshot, NodeSnapshot, explain_unsettled
from dwd.features.upgrade.core.values import LEAVE_SECONDS, ROLL, ROLLBACK, NodeUpgrade, Stage
from dwd.features.upgrade.node_upgrader import (
    PATIENCE_SECONDS,
    StagedRestart,
    Waiting,
    poll_seconds,
    withdraw_restart_notices,
)
from dwd.meta.core.control.job_rows import arguments_of
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.jobs.kinds import JobKind, JobPlan, LeaseLost, RunningJob

NODES = "nodes"
BY = "the restart"


@frozen
class Order:
    """The nodes to restart. With `forced`, the operator accepts the risks that exist at planning, but no later ones."""

    nodes: tuple[str, ...]
    forced: bool
    risky: tuple[str, ...]
    """The nodes whose restart the plan warns of."""
    failures: tuple[str, ...]
    """The nodes and devices that had failed at planning."""


@frozen
class Cursor:
    """The position in `Order.nodes`, that node's progress once it has begun, and the run of its daemon before."""

    index: int = 0
    passage: NodeUpgrade | None = None
    run: int = 0


class RestartKind(JobKind):
    """The job's argument `nodes` lists names or IDs. Without it, the job restarts the nodes that need it."""

    name = "node.restart"

    def __init__(self, context: UpgradeContext, *, series: Callable[[], Series]) -> None:
        self._context, self._cluster, self._series = context, context.cluster, series

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        self._require_allowed(arguments)
        snapshot, topology = await self._cluster.snapshot(), self._context.meta.view.topology()
        if NODES in arguments:
            names = {resolve_node(topology, text).name for text in arguments[NODES].split(",")}
        elif silent := snapshot.list_unresponsive():
            message = f"no response from {join_first_few(silent)}"
            raise SafetyRefused("node.unsafe", message, hint="start every node first, or name the nodes to restart")
        else:
            names = {name for name, node in snapshot.nodes.items() if node.needs_restart}
        nodes, failures = tuple(sorted(names, key=natural_sort_key)), _list_failures(snapshot)
        interruptions = await self._cluster.list_interruptions([snapshot.nodes[name].row.node for name in nodes])
        warnings = {name: await self._check_node(snapshot, name, interruptions, force=force) for name in nodes}
        risks = {name: warning for name, warning in warnings.items() if warning}
        order = Order(nodes=nodes, forced=bool(risks or (force and failures)), risky=tuple(risks), failures=failures)
        line = f"restart {join_first_few(order.nodes)}" if names else "no node needs a restart"
        return JobPlan(
            steps=("restart",),
            lines=(line + (", one at a time; a node that does not return stops the job" if len(names) > 1 else ""),),
            warnings=tuple(risks.values()),
            total=len(names),
            unit="nodes",
            details=to_json(order),
        )

    def _require_allowed(self, arguments: Mapping[str, str]) -> None:
        if arguments.keys() - {NODES}:
            raise bad_arguments_error("the job has unknown arguments", f"pass only {NODES}")
        if self._series().version < gates.ADDED_DEVICES:
            message = "nodes of the previous release cannot take part in a restart"
            raise VersionRefused("node.not_finalized", message, hint="run `dwctl upgrade finalize` first")
        for job in self._context.meta.view.live_jobs():
            is_same = (job.kind, job.arguments) == (self.name, arguments_of(arguments))
            if job.kind in {self.name, ROLL, ROLLBACK} and not is_same:
                hint = f"run `dwctl job watch {job_name(job.job)}` to wait for it, or cancel it first"
                raise Conflict("node.job_under_way", f"job {job_name(job.job)} is restarting nodes", hint=hint)

    async def _check_node(
        self, snapshot: ClusterSnapshot, name: str, interruptions: Mapping[NodeId, tuple[str, ...]], *, force: bool
    ) -> str:
        """Returns the warning for a node's restart, if any. Raises DwError if the restart is refused."""
        node = snapshot.nodes[name]
        if not node.is_responding:
            raise Conflict("node.not_responding", f"{name} is not responding", hint="start it on its machine")
        await self._cluster.restart(node.row.node, 0)
        if len(snapshot.nodes) == 1:
            return f"{name} is the only node, so clients must retry until it is back"
        faults = [fault for other in snapshot.nodes.values() for fault in other.faults]
        risk = "; ".join((*faults[:1], *interruptions[node.row.node]))
        if risk and not force:
            hint = "see `dwctl heal status`, or pass --force to accept that requests fail meanwhile"
            raise SafetyRefused("node.unsafe", f"cannot restart {name}: {risk}", hint=hint)
        return risk and f"forced: while {name} restarts, {risk}"

    async def run(self, job: RunningJob) -> None:
        await NodeRestarter(self._context, job).run()

    async def verify(self, job: RunningJob) -> None:
        """Records the job's result. Each node was verified before the next began."""
        nodes = from_json(Order, job.plan.details).nodes
        job.conclude(f"restarted {join_first_few(nodes)}" if nodes else "no node needs a restart")

    async def cancelled(self, job: RunningJob) -> None:
        """Returns the node that was about to restart to service."""
        await withdraw_restart_notices(self._context, job, by=BY)


class NodeRestarter(StagedRestart):
    """Restarts the job's nodes, and keeps its progress in the job's cursor."""

    def __init__(self, context: UpgradeContext, job: RunningJob) -> None:
        self._order = from_json(Order, job.plan.details)
        super().__init__(
            context, job, by=BY, reason="restarting", leave_seconds=LEAVE_SECONDS, heals=not self._order.forced
        )
        self._cursor = from_json(Cursor, job.cursor) if job.cursor else Cursor()

    async def run(self) -> None:
        """Restarts the remaining nodes. Raises Conflict if one fails, or cannot safely restart."""
        while self._cursor.index < len(self._order.nodes):
            name = self._order.nodes[self._cursor.index]
            if passage := self._cursor.passage or await self._begin(name):
                await self.complete_node_upgrades([passage])
            if (passage := self._cursor.passage) and passage.stage is Stage.FAILED:
                await withdraw_restart_notices(self._context, self._job, by=BY)
                left = self._order.nodes[self._cursor.index + 1 :]
                skipped = f"; not restarted: {join_first_few(left)}" if left else ""
                raise Conflict("node.restart_failed", f"{name} failed: {passage.reason}{skipped}")
            await self._save_cursor(Cursor(index=self._cursor.index + 1))

    async def _begin(self, name: str) -> NodeUpgrade | None:
        """Waits until the node can safely stop, and records its first stage. Returns None if it was removed."""
        began = self._clock.monotonic()
        while name in (snapshot := await self._context.cluster.snapshot()).nodes:
            node, waited = snapshot.nodes[name], self._clock.monotonic() - began
            if not (blocker := await self._explain_unsafe(snapshot, node)):
                self._cursor = replace(self._cursor, run=await self._context.cluster.restart(node.row.node, 0))
                passage = NodeUpgrade(node=name, release=node.release, stage_unix_ms=self._clock.unix_ms())
                return await self._save_progress(passage)
            if waited > PATIENCE_SECONDS:
                raise Conflict("node.restart_failed", f"timed out after {format_duration(PATIENCE_SECONDS)}: {blocker}")
            await self._job.report(blocker=blocker)
            await self._job.wait(poll_seconds(snapshot, waited))
        return None

    async def _explain_unsafe(self, snapshot: ClusterSnapshot, node: NodeSnapshot) -> str:
        cluster, going, order = self._context.cluster, [node.row.node], self._order
        if order.forced:
            why = "; ".join(failure for failure in _list_failures(snapshot) if failure not in order.failures)
        else:
            why = explain_unsettled(snapshot)
        if node.name not in order.risky:
            if not why and snapshot.may_lack_fragments:
                why = await cluster.explain_missing_fragments(going)
            why = why or "; ".join((await cluster.list_interruptions(going))[node.row.node])
        return why and f"cannot restart {node.name}: {why}"

    async def _request_switch(
        self, passage: NodeUpgrade, snapshot: ClusterSnapshot, installation: Installation | None, waiting: Waiting
    ) -> tuple[str, bool]:
        del installation
        node, cluster, absent = snapshot.nodes[passage.node], self._context.cluster, f"{passage.node} has not returned"
        if not node.is_responding:
            return absent, False
        try:
            if not waiting.ordered:
                if await cluster.restart(node.row.node, 0) != self._cursor.run:
                    return "", False
                if blocker := await self._explain_unsafe(snapshot, node):
                    return blocker, False
                await self._confirm_lease()
            run = await cluster.restart(node.row.node, self._cursor.run)
        except LeaseLost:
            raise
        except DwError as error:
            return (absent, False) if error.retryable else (error.message, True)
        waiting.ordered = True
        return absent if run == self._cursor.run else "", False

    def _find_blocker(self, passage: NodeUpgrade, snapshot: ClusterSnapshot, waiting: Waiting) -> str:
        if self._order.forced:  # a device that had failed before does not return with the node
            node = replace(snapshot.nodes[passage.node], faults=())
            snapshot = replace(snapshot, nodes={**snapshot.nodes, node.name: node})
        return super()._find_blocker(passage, snapshot, waiting)

    async def _read_installation(self, node: NodeSnapshot) -> None:
        """Returns None, because a restart needs no supervisor."""

    async def _save_progress(self, passage: NodeUpgrade) -> NodeUpgrade:
        await self._save_cursor(replace(self._cursor, passage=passage))
        return passage

    async def _save_cursor(self, cursor: Cursor) -> None:
        await self._job.report(done=cursor.index, total=len(self._order.nodes), cursor=to_json(cursor), flush=True)
        self._cursor = cursor


def _list_failures(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    faults = (fault for node in snapshot.nodes.values() for fault in node.faults)
    return (*(f"no response from {name}" for name in snapshot.list_unresponsive()), *faults)
