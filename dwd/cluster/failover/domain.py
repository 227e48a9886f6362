"""The jobs "failover.node" and "failover.zone", which prepare nodes for shutdown or return them to service.

A failover has these steps:

1. "check again" repeats the safety checks, once no older failover is running.
2. "leave the load balancers" makes the nodes report that they are not ready, and close each connection after a
   response. They also become the last to campaign in Raft elections.
3. "hand over what it leads" transfers leaderships until the nodes lead no Raft group.
4. "stop client traffic" refuses new requests after the drain time, and waits for the requests in progress.
5. "verify" runs the safety checks a last time. Only then may the nodes be shut down.

The nodes keep their replicas and their data throughout, so nothing is copied. They also remain Raft voters, except
that the only voter of two nodes hands its votes to the other in step 3. Canceling the job returns them to service.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Literal

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.base.json_form import from_json, to_json
from dwd.base.quantities import parse_duration
from dwd.base.units import join_first_few
from dwd.cluster.decommission.endpoint_loss import warn_of_endpoint_loss
from dwd.cluster.failover.context import CHECK, LocalContext
from dwd.cluster.failover.core.preflight import Preflight, run_preflight_checks
from dwd.cluster.failover.history import CANCELLED, DONE, PLAN_CHANGED
from dwd.meta.core.absences import AbsenceKind, Notice, absence_command, list_absences
from dwd.meta.core.control.lookup import nodes_in_zone, resolve_node
from dwd.meta.core.control.rows import Liveness, NodeRow
from dwd.meta.jobs.kinds import JobPlan, RunningJob
from dwd.runtime.concurrency import fan_out

LEAVE, HAND_OVER, STOP = "leave the load balancers", "hand over what it leads", "stop client traffic"
OPEN, HAND_BACK = "let clients in", "hand leaderships back"
DRAIN_DEFAULT = "10s"
DRAIN_SECONDS_MAX = 600
FINISH_SECONDS = 60.0
"""How long a failover waits for requests in progress to finish."""
POLL_SECONDS = 1.0
ASKED_AT_ONCE = 16
NAMED_MAX = 12
FAILOVER = AbsenceKind.FAILOVER


@frozen
class Details:
    subject: str
    nodes: tuple[NodeId, ...]
    returning: bool = False
    drain_seconds: int = 0
    forced: bool = False


class DomainFailover:
    """The job that fails over a node or a zone.

    Its arguments are `node` or `zone`, `drain` (a duration) or `return` ("yes"), and `reason`.
    """

    def __init__(self, level: Literal["node", "zone"], parts: LocalContext) -> None:
        self.name = f"failover.{level}"
        self._level, self._parts = level, parts
        self._survey = parts.assessor.survey

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        self._parts.validate_request(self.name, arguments, (self._level, "drain", "return"))
        topology, wanted = self._survey.meta.view.topology(), arguments.get(self._level, "")
        drain_seconds = parse_duration(arguments.get("drain", DRAIN_DEFAULT))
        if not wanted or drain_seconds > DRAIN_SECONDS_MAX or arguments.get("return", "yes") != "yes":
            raise InvalidArgument(
                "failover.arguments",
                f'{self.name} requires a {self._level}; drain must be at most 10m, and return must be "yes"',
                hint=f"see `dwctl failover {self._level} --help`",
            )
        rows = (resolve_node(topology, wanted),) if self._level == "node" else nodes_in_zone(topology, wanted)
        subject = rows[0].name if self._level == "node" else f"zone {wanted}"
        away = list_absences(topology, FAILOVER)
        if "return" in arguments:
            return self._plan_failback(subject, [row for row in rows if row.node in away], force=force)
        if len(rows) == len(topology.nodes):
            hint = f"add nodes{' in another zone' if self._level == 'zone' else ''} first"
            raise SafetyRefused(f"failover.last_{self._level}", f"{subject} is the only {self._level}", hint=hint)
        going = [row for row in rows if row.node not in away]
        if not going:
            hint = f"run `dwctl failover {self._level} {wanted} --return` to fail back"
            raise Conflict("failover.already", f"{subject} is already failed over", hint=hint)
        details = Details(
            subject=subject, nodes=tuple(row.node for row in going), drain_seconds=drain_seconds, forced=force
        )
        checks = await self._run_preflight(details)
        if objection := _describe_shutdown_risk(checks, details):
            hint = "see `dwctl topology tree`" + ("" if checks.blockers else "; pass --force to override")
            raise SafetyRefused("failover.unsafe", objection, hint=hint)
        return JobPlan(
            steps=(CHECK, LEAVE, HAND_OVER, STOP),
            lines=(
                f"{_join_names(going)}: transfer all leaderships, then stop serving clients after {drain_seconds} s",
                *checks.proofs,
            ),
            estimates=checks.estimates,
            warnings=(
                *checks.warnings,
                *warn_of_endpoint_loss(self._survey.meta.view, details.nodes),
                *(("forced: some safety checks failed",) if checks.refusals else ()),
            ),
            details=to_json(details),
        )

    def _plan_failback(self, subject: str, rows: Sequence[NodeRow], *, force: bool) -> JobPlan:
        if not rows:
            raise Conflict("failover.not_away", f"{subject} is not failed over", hint="see `dwctl failover history`")
        down = _join_names([row for row in rows if row.liveness is Liveness.DOWN])
        if down and not force:
            hint = "start it first, or pass --force to treat it as a failed node"
            raise SafetyRefused("failover.still_down", f"still down: {down}", hint=hint)
        return JobPlan(
            steps=(CHECK, OPEN, HAND_BACK),
            lines=(f"{_join_names(rows)}: resume serving clients and leading groups",),
            warnings=(f"forced: autopilot may remove nodes that stay down: {down}",) if down else (),
            details=to_json(Details(subject=subject, nodes=tuple(row.node for row in rows), returning=True)),
        )

    async def run(self, job: RunningJob) -> None:
        details, step = from_json(Details, job.plan.details), job.step_name
        if step == CHECK:
            await self._recheck_and_begin(job, details)
        elif step == LEAVE:
            await self._mark_failed_over(job, details, closed=False)
        elif step == HAND_OVER:
            await self._parts.handing.transfer_away(job, frozenset(details.nodes))
        elif step == STOP:
            await self._stop_traffic(job, details)
        elif step == OPEN:
            for kind in (AbsenceKind.RELIEF, FAILOVER):
                await self._parts.withdraw_absences(job, kind, lambda absence: absence.node in details.nodes)
        else:
            await self._parts.handing.transfer_back(job, frozenset(details.nodes))

    async def verify(self, job: RunningJob) -> None:
        """Checks that the failed-over nodes lead no group and can be shut down. A failback is only recorded."""
        details = from_json(Details, job.plan.details)
        if details.returning:
            job.conclude(f"{details.subject} is serving again; {await self._parts.history.record_outcome(job, DONE)}")
            return
        await self._parts.handing.transfer_away(job, frozenset(details.nodes))
        if objection := _describe_shutdown_risk(await self._run_preflight(details), details):
            raise Unavailable("failover.unsafe", f"do not shut it down yet: {objection}")
        if self._level == "zone":
            await self._require_zone_failed_over(job.arguments["zone"])
        busy = await self._list_busy_nodes(details)
        cut = f"; clients may still be using {join_first_few(busy, NAMED_MAX)}" if busy else ""
        cut += "".join(f"; but {line}" for line in warn_of_endpoint_loss(self._survey.meta.view, details.nodes))
        job.conclude(f"{details.subject} can be shut down; {await self._parts.history.record_outcome(job, DONE)}{cut}")

    async def cancelled(self, job: RunningJob) -> None:
        """Undoes this job's failover. A failback is not undone, because serving is the safe state."""
        await self._parts.withdraw_absences(job, FAILOVER, lambda absence: absence.notice.job == job.id)
        await self._parts.history.record_outcome(job, CANCELLED)

    async def _recheck_and_begin(self, job: RunningJob, details: Details) -> None:
        row = await self._parts.history.require_exclusive(job)
        away = list_absences(await self._parts.read_fresh_topology(), FAILOVER)
        if any((node in away) != details.returning for node in details.nodes):
            change = f"{details.subject} was {'failed back' if details.returning else 'failed over'} by another job"
        else:
            change = "" if details.returning else _describe_shutdown_risk(await self._run_preflight(details), details)
        if change:
            raise Conflict(PLAN_CHANGED, f"the plan is out of date: {change}", hint="review the plan again")
        manner = "return" if details.returning else self._level
        await self._parts.history.begin(job, row, manner=manner, subject=details.subject)

    async def _require_zone_failed_over(self, zone: str) -> None:
        """Checks that every node in the zone is failed over.

        Raises Conflict if a node joined the zone after planning, because the safety checks assumed that this node stays
        up.
        """
        topology = await self._parts.read_fresh_topology()
        if new := [row for row in nodes_in_zone(topology, zone) if row.node not in list_absences(topology, FAILOVER)]:
            message = f"do not shut it down yet: {_join_names(new)} joined zone {zone} during the failover"
            raise Conflict(PLAN_CHANGED, message, hint=f"run `dwctl failover zone {zone}` again")

    async def _mark_failed_over(self, job: RunningJob, details: Details, *, closed: bool) -> None:
        notice = Notice(closed=closed, job=job.id, reason=job.arguments.get("reason", ""))
        for node in details.nodes:
            await job.control(absence_command(FAILOVER, node, notice))

    async def _stop_traffic(self, job: RunningJob, details: Details) -> None:
        if not job.cursor:
            await job.report(blocker=f"load balancers to detect the change ({details.drain_seconds} s)", flush=True)
            await job.wait(details.drain_seconds)
            await self._mark_failed_over(job, details, closed=True)
            await job.report(cursor=b"closed")
        until = self._survey.clock.monotonic() + FINISH_SECONDS
        while (busy := await self._list_busy_nodes(details)) and self._survey.clock.monotonic() < until:
            await job.report(blocker=f"requests in progress on {join_first_few(busy, NAMED_MAX)}")
            await job.wait(POLL_SECONDS)

    async def _list_busy_nodes(self, details: Details) -> list[str]:
        """Returns the names of the failed-over nodes that are up and may still be serving requests."""
        going = frozenset(details.nodes)
        rows = (row for row in self._survey.meta.view.topology().nodes if row.node in going)
        up = {row.node: row.name for row in rows if row.liveness is Liveness.UP}
        active = await fan_out(up, self._parts.traffic.requests_left, at_once=ASKED_AT_ONCE)
        return sorted(name for node, name in up.items() if active.get(node) != 0)

    async def _run_preflight(self, details: Details) -> Preflight:
        picture = await self._parts.assessor.picture_with_retry(details.nodes)
        return await self._survey.aside(
            partial(run_preflight_checks, picture, frozenset(details.nodes), self._survey.policies())
        )


def _describe_shutdown_risk(checks: Preflight, details: Details) -> str:
    reasons = checks.blockers or (() if details.forced else checks.refusals)
    return f"if {details.subject} were shut down, {'; '.join(reasons)}" if reasons else ""


def _join_names(rows: Sequence[NodeRow]) -> str:
    return join_first_few(sorted(row.name for row in rows), NAMED_MAX)
