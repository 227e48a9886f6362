"""Explains a job's progress, and finds the jobs that affect other resources."""

from dwd.api.admin.context import AdminContext
from dwd.api.admin.snapshot import ClusterSnapshot
from dwd.api.admin.why.explanation import RECOVER, Explanation, Reason
from dwd.base import subjects
from dwd.base.ids import CONTROL_GROUP, job_name, stamp_ms
from dwd.base.step_titles import step_title
from dwd.base.units import format_duration
from dwd.meta.core.control.job_rows import JobRow, JobState
from dwd.meta.core.control.lookup import node_name


def explain(context: AdminContext, snapshot: ClusterSnapshot, wanted: str, row: JobRow) -> Explanation:
    return Explanation(
        id=wanted,
        what="job",
        standing=_describe_status(context, row),
        reasons=tuple(_list_reasons(context, snapshot, row)),
        subjects=(subjects.job(row.job),),
    )


def list_affecting_jobs(
    context: AdminContext, names: set[str], *, arguments: set[str] | None = None
) -> tuple[Reason, ...]:
    """Finds the unfinished jobs that affect a resource in `names`, and describes what each job is waiting for.

    A job matches if one of its argument values is in `names`. If given, `arguments` names the job arguments to compare.
    """
    return tuple(
        describe_job_wait(row)
        for row in context.jobs.live()
        if any(
            argument.value in names and (arguments is None or argument.name in arguments) for argument in row.arguments
        )
    )


def describe_job_wait(row: JobRow) -> Reason:
    """Describes what an unfinished job is waiting for. The result appears when an affected resource is explained."""
    name = job_name(row.job)
    running = row.blocker or f"step {step_title(row.step_name)}"
    what = "an operator to resume it" if row.state is JobState.PAUSED else running
    return Reason(about=f"job {name} ({row.kind})", waits_for=what, next=f"dwctl why {name}")


def _describe_status(context: AdminContext, row: JobRow) -> str:
    text = f"{row.kind} is {row.state.name.lower()}"
    if row.is_finished:
        return f"{text}: {row.error}" if row.error else text
    text += f" at step {step_title(row.step_name)}"
    if row.total:
        text += f", {row.done:,} of {row.total:,} {row.plan.unit}".rstrip()
    if row.runner:
        text += f", running on {node_name(context.meta.view.topology(), row.runner)}"
    silent = max(0.0, (_read_cluster_time_ms(context) - stamp_ms(row.updated)) / 1000)
    return f"{text}; last report {format_duration(silent)} ago"


def _list_reasons(context: AdminContext, snapshot: ClusterSnapshot, row: JobRow) -> list[Reason]:
    id_ = job_name(row.job)
    if row.is_finished:
        return []
    if not snapshot.has_leader(CONTROL_GROUP):
        return [
            Reason(
                about=id_,
                waits_for="the control group to have a reachable leader; no job can run without one",
                next=RECOVER,
            )
        ]
    if row.state is JobState.PAUSED:
        return [Reason(about=id_, waits_for="an operator to resume it", next=f"dwctl job resume {id_}")]
    if not row.runner:
        return [Reason(about=id_, waits_for="a node to pick it up, which takes a few seconds")]
    runner = node_name(context.meta.view.topology(), row.runner)
    if row.lease_until < _read_cluster_time_ms(context) or not snapshot.is_up(runner):
        subject = f"the job, whose node {runner} stopped responding,"
        return [Reason(about=subject, waits_for="another node to take over, which takes a few seconds")]
    return [Reason(about=f"step {step_title(row.step_name)}", waits_for=row.blocker)] if row.blocker else []


def _read_cluster_time_ms(context: AdminContext) -> int:
    """Returns the current time, corrected by the measured offset if this node's clock is skewed."""
    skew = context.host.clock()
    return context.clock.unix_ms() - (round((skew.offset_seconds or 0.0) * 1000) if skew.off else 0)
