"""What drills do to the real cluster, and how any node undoes it.

Invariants:
* an injection is recorded before it is made, and forgotten only when control shows that it is gone;
* it is made by a job that is created under the drill's lease, so a runner that lost the lease injects nothing.
"""

from __future__ import annotations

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
    """A node that is taken out of service, or a region whose clients are moved."""

    job: JobId
    what: str
    node: NodeId | None = None
    region: str = ""


def injections(dr: DrContext) -> Records[Injection]:
    """Returns the injections, by the names of their drills."""
    return dr.records(INJECTION_KIND, Injection)


async def run_child(dr: DrContext, job: RunningJob, kind: str, arguments: Mapping[str, str]) -> JobRow:
    """Runs a job on behalf of a drill, never by force. Raises DwError unless it succeeds."""
    jobs = dr.jobs
    plan, digest = await jobs.plan(kind, arguments, force=False)
    command = CreateJob(kind=kind, arguments=arguments_of(arguments), plan=plan, plan_hash=digest, asked_by=_by(job.id))
    child = JobId((await job.control(command)).count)
    while (row := dr.meta.view.job(child)) is None or not row.over:
        await job.report(blocker=f"{kind} {job_name(child)}")
        await job.wait(POLL_SECONDS)
    if row.state is not JobState.DONE:
        raise DwError("drill.child", f"{kind} {job_name(child)} did not succeed: {row.error or 'it was cancelled'}")
    return row


async def undo(dr: DrContext, job: JobId) -> bool:
    """Takes the next step of undoing what a drill injected, and returns whether nothing is left."""
    kept = await injections(dr).find(job_name(job))
    if kept is None:
        return True
    jobs, one = dr.jobs, kept.value
    live = (await jobs.page(over=False, limit=JOBS_LIVE_MAX, deadline=dr.deadline())).jobs
    if children := [row for row in live if row.asked_by == _by(job)]:
        for row in children:
            if row.kind != "region.failback" and row.state is not JobState.CANCELLING:
                with suppress(Conflict):  # it has just ended
                    await jobs.ask(row.job, JobWish.CANCEL, deadline=dr.deadline())
        return False
    if one.node is not None:
        node = (await dr.meta.read(GetTopology(), deadline=dr.deadline())).node(one.node)
        if (
            node is not None
            and node.standing is not NodeStanding.ACTIVE
            and not any(_takes_out(row, node) for row in live)
        ):
            command = SetNodeStanding(node=one.node, standing=NodeStanding.ACTIVE)
            await dr.meta.control(command, deadline=dr.deadline())
    if one.region and not await _failed_back(dr, one):
        return False
    await injections(dr).remove(kept.name)
    return True


async def undo_abandoned(dr: DrContext) -> None:
    """Takes a step for each injection whose drill does not run."""
    async for kept in injections(dr).each():
        row = (await dr.meta.read(GetJob(job=kept.value.job), deadline=dr.deadline())).job
        if row is None or row.state is not JobState.RUNNING:
            await undo(dr, kept.value.job)


async def _failed_back(dr: DrContext, one: Injection) -> bool:
    """Starts the failback, unless the drill's own move is no longer the region's last: a real one must stand."""
    federation = dr.meta.view.federation()
    if federation is None:
        return True
    region = federation.charter.named(one.region)
    moves = [m for m in federation.charter.failovers if m.source == region.number and m.outcome is Outcome.DONE]
    if not region.successor or not moves or moves[-1].by != _by(one.job):
        return True
    arguments = {"region": one.region, "reason": "drill"}
    await dr.jobs.start("region.failback", arguments, asked_by=_by(one.job), deadline=dr.deadline())
    return False


def _takes_out(row: JobRow, node: NodeRow) -> bool:
    """Returns whether this job wants the node out of service in earnest."""
    named = [one.value for one in row.arguments if one.name == "node"]
    leaving = row.kind in {"node.drain", "node.remove", "node.replace"} and row.state is not JobState.CANCELLING
    return leaving and any(one == node.name or hex_id(node.node).startswith(one) for one in named)


def _by(job: JobId) -> str:
    return f"drill/{job_name(job)}"
