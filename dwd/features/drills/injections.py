"""Tracks the faults that drills inject into the real cluster, so that any node can revert them.

Invariants:
* a fault is recorded in the control Raft group before it is injected, and its record stays until the cluster state
  shows that the fault is gone;
* each fault is injected by a child job. Creating that job requires the drill job's lease, so a node that no longer runs
  the drill cannot inject anything.
"""

from collections.abc import Mapping
from contextlib import suppress

from dwd.base.errors import Conflict, DwError
from dwd.base.failovers import Outcome
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, NodeId, hex_id, job_name
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.commands import CreateJob, SetNodeStanding
from dwd.meta.core.control.job_rows import JobRow, JobState, JobWish, arguments_of
from dwd.meta.core.control.jobs import JOBS_LIVE_MAX
from dwd.meta.core.control.queries import GetJob, GetTopology
from dwd.meta.core.control.rows import NodeRow, NodeStanding
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records

INJECTION_KIND = "drill.injection"
POLL_SECONDS = 0.25


@frozen
class Injection:
    """A fault that a drill injected into the real cluster: a drained node or a failed-over region."""

    job: JobId
    what: str
    node: NodeId | None = None
    region: str = ""


def injections(dr: DrContext) -> Records[Injection]:
    """Returns the records of injected faults, keyed by the drill's job name."""
    return dr.records(INJECTION_KIND, Injection)


async def run_child(dr: DrContext, job: RunningJob, kind: str, arguments: Mapping[str, str]) -> JobRow:
    """Runs another job on behalf of a drill, and waits for it to finish.

    The job is never forced past its safety checks. Raises DwError unless it succeeds.
    """
    jobs = dr.jobs
    plan, digest = await jobs.plan(kind, arguments, force=False)
    command = CreateJob(
        kind=kind, arguments=arguments_of(arguments), plan=plan, plan_hash=digest, asked_by=_format_requester(job.id)
    )
    child = (await job.control(command)).job_id
    while (row := dr.meta.view.job(child)) is None or not row.is_finished:
        await job.report(blocker=f"{kind} {job_name(child)}")
        await job.wait(POLL_SECONDS)
    if row.state is not JobState.DONE:
        raise DwError("drill.child", f"{kind} {job_name(child)} did not succeed: {row.error or 'it was cancelled'}")
    return row


async def advance_fault_revert(dr: DrContext, job: JobId) -> bool:
    """Takes the next step in reverting a drill's injected fault. Returns whether the fault is fully reverted."""
    record = await injections(dr).find(job_name(job))
    if record is None:
        return True
    jobs, injection = dr.jobs, record.value
    live = (await jobs.page(over=False, limit=JOBS_LIVE_MAX, deadline=dr.deadline())).jobs
    if children := [row for row in live if row.asked_by == _format_requester(job)]:
        for row in children:
            if row.kind != "region.failback" and row.state is not JobState.CANCELLING:
                with suppress(Conflict):  # it has just ended
                    await jobs.ask(row.job, JobWish.CANCEL, deadline=dr.deadline())
        return False
    if injection.node is not None:
        node = (await dr.meta.read(GetTopology(), deadline=dr.deadline())).node(injection.node)
        if (
            node is not None
            and node.standing is not NodeStanding.ACTIVE
            and not any(_is_removing_node(row, node) for row in live)
        ):
            command = SetNodeStanding(node=injection.node, standing=NodeStanding.ACTIVE)
            await dr.meta.control(command, deadline=dr.deadline())
    if injection.region and not await _ensure_failback(dr, injection):
        return False
    await injections(dr).remove(record.name)
    return True


async def revert_abandoned_faults(dr: DrContext) -> None:
    """Takes the next step in reverting each fault whose drill is not running."""
    async for record in injections(dr).each():
        row = (await dr.meta.read(GetJob(job=record.value.job), deadline=dr.deadline())).job
        if row is None or row.state is not JobState.RUNNING:
            await advance_fault_revert(dr, record.value.job)


async def _ensure_failback(dr: DrContext, injection: Injection) -> bool:
    """Returns True if no failback is needed. Otherwise, starts a failback and returns False.

    Only the drill's own failover is reverted. A later, real failover must stay in effect.
    """
    federation = dr.meta.view.federation()
    if federation is None:
        return True
    region = federation.charter.region_by_name(injection.region)
    moves = [
        move for move in federation.charter.failovers if move.source == region.number and move.outcome is Outcome.DONE
    ]
    if not region.successor or not moves or moves[-1].by != _format_requester(injection.job):
        return True
    arguments = {"region": injection.region, "reason": "drill"}
    await dr.jobs.start("region.failback", arguments, asked_by=_format_requester(injection.job), deadline=dr.deadline())
    return False


def _is_removing_node(row: JobRow, node: NodeRow) -> bool:
    """Returns whether this job is draining, removing or replacing the node."""
    targets = [argument.value for argument in row.arguments if argument.name == "node"]
    leaving = row.kind in {"node.drain", "node.remove", "node.replace"} and row.state is not JobState.CANCELLING
    return leaving and any(target == node.name or hex_id(node.node).startswith(target) for target in targets)


def _format_requester(job: JobId) -> str:
    return f"drill/{job_name(job)}"
