"""Automatically removes nodes that stay down. It starts the ordinary "node.remove" job, and never forces it.

Invariants:
* At most one removal runs at a time.
* A removal is refused if it would break a bucket's survival goal, or leave blocks with less redundancy than promised.
* If a removal failed or an operator canceled it, autopilot does not retry until the node has been up again.
"""

from collections.abc import Callable
from dataclasses import replace

from dwd.base import subjects
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.ids import CONTROL_GROUP, job_name, stamp_ms
from dwd.base.units import format_time
from dwd.cluster.decommission.remove import RemoveKind
from dwd.cluster.survival.core.dead import GRACE, DeadNode, dead_nodes
from dwd.meta.core.control.events.commands import Cause, RecordEvent, Severity
from dwd.meta.core.control.job_rows import arguments_of
from dwd.meta.core.control.queries import GetTopology
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.events import record
from dwd.meta.jobs.ports import JobMeta
from dwd.meta.jobs.store import JobStore
from dwd.runtime.worker import UNTIL_CHANGE, Progress

ASKER = "autopilot"
SETTLE_SECONDS = 300.0
"""How long a new leader of the control Raft group waits before it removes nodes.

After a power failure, other nodes may still be starting. Autopilot also waits this long after a refused removal, since
planning queries all nodes. If the setting `autopilot.grace` is shorter than this, that setting applies instead.
"""
CALL_SECONDS = 20.0
REMOVALS_READ = 100
PLANNED_MAX = 3
"""The most removals that are planned per poll, starting with the node that has been dead longest."""


class Autopilot:
    """The worker that removes dead nodes. It acts only on the control group's leader.

    It does no I/O until a node is due for removal.
    """

    name = "survival.autopilot"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(self, *, meta: JobMeta, jobs: JobStore, clock: Clock, now_ms: Callable[[], int]) -> None:
        """Creates the worker.

        `now_ms` returns the time according to the Raft log. The local clock is unsafe for this. A leader whose clock
        jumps ahead stays leader for a moment, and could remove a node too early.
        """
        self._meta, self._jobs, self._clock, self._now_ms = meta, jobs, clock, now_ms
        self._waiting_since: float | None = None

    async def review_dead_nodes(self) -> list[DeadNode]:
        """Returns the nodes that are down, each with the reason why it cannot be removed now, if any.

        Raises the errors of planning a removal.
        """
        dead = self._list_dead()
        due = [node.row for node in dead if not node.waits_for]
        objections = {row.node: await self._find_removal_blocker(row) for row in due[:PLANNED_MAX]}
        later = "nodes that have been down longer are removed first"
        return [
            node if node.waits_for else replace(node, waits_for=objections.get(node.row.node, later)) for node in dead
        ]

    async def work(self) -> Progress:
        """Starts removing at most one dead node, if this node leads the control group."""
        now = self._clock.monotonic()
        if not self._meta.leads(CONTROL_GROUP):
            self._waiting_since = None
            return Progress.IDLE
        if self._waiting_since is None:
            self._waiting_since = now
        settled = now - self._waiting_since >= min(SETTLE_SECONDS, GRACE.effective_value(self._meta.view.topology()))
        due = [node.row for node in self._list_dead() if not node.waits_for] if settled else []
        for row in due[:PLANNED_MAX]:
            self._waiting_since = now
            if objection := await self._find_removal_blocker(row):
                await self._record_event("autopilot.refused", row, f"Autopilot did not remove {row.name}: {objection}")
            else:
                await self._remove(row)
                break
        return Progress.IDLE

    def _list_dead(self) -> list[DeadNode]:
        return dead_nodes(self._meta.view.topology(), self._jobs.live(), self._now_ms())

    async def _find_removal_blocker(self, row: NodeRow) -> str:
        arguments = {"node": row.name}
        page = await self._jobs.page(
            over=True, kind=RemoveKind.name, limit=REMOVALS_READ, deadline=self._make_deadline()
        )
        for job in page.jobs:
            if job.is_finished and job.arguments == arguments_of(arguments) and job.created > row.liveness_since:
                return (
                    f"an earlier removal ended as {job.state.name.lower()} (job {job_name(job.job)}), so an "
                    "operator must remove it"
                )
        try:
            await self._jobs.plan(RemoveKind.name, arguments, force=False)
        except (SafetyRefused, Conflict) as refusal:
            return refusal.message
        return ""

    async def _remove(self, row: NodeRow) -> None:
        """Starts the removal, unless the node came back or an operator intervened during planning."""
        topology = await self._meta.read(GetTopology(), deadline=self._make_deadline())
        still_dead = dead_nodes(topology, self._jobs.live(), self._now_ms())
        if any(node.row == row and not node.waits_for for node in still_dead):
            since = format_time(stamp_ms(row.liveness_since))
            await self._record_event(
                "autopilot.decided", row, f"Autopilot is removing {row.name}, which has been down since {since}"
            )
            await self._jobs.start(
                RemoveKind.name,
                {"node": row.name},
                agreed="",
                force=False,
                asked_by=ASKER,
                deadline=self._make_deadline(),
            )

    async def _record_event(self, kind: str, row: NodeRow, text: str) -> None:
        about = subjects.node(row.name)
        event = RecordEvent(
            kind=kind,
            text=text,
            about=(about,),
            causes=(Cause(about=about, kinds=("node.down",)),),
            severity=Severity.WARNING,
            by=ASKER,
            key=f"{kind}/{row.node:x}/{row.liveness_since}",
        )
        await record(self._meta, event, deadline=self._make_deadline())

    def _make_deadline(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
