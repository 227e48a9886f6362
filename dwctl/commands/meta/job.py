"""dwctl job: starts, inspects and controls long-running jobs."""

from typing import Annotated

import typer

from dwctl.gaps import cut_list_error
from dwctl.jobs import ForcibleJobFlags, follow_job, print_job_result, run_job
from dwctl.output import Output, confirm
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table
from dwctl.views.job_display import format_job_counts, format_job_progress, format_job_step
from dwd.base.errors import InvalidArgument
from dwd.base.step_titles import step_title
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import jobs_pb2

app = typer.Typer(no_args_is_help=True)
JobArgument = Annotated[str, typer.Argument(help="Job ID from `dwctl job list`, such as j142.")]


@app.command("list", epilog="Example: dwctl job list --all")
def list_(
    client: Client,
    sink: Output,
    everything: Annotated[bool, typer.Option("--all", "-a", help="Include finished jobs.")] = False,
    kind: Annotated[str, typer.Option(help="Only jobs of this kind, such as node.drain.")] = "",
    limit: Annotated[int, typer.Option(min=1, max=100, help="Maximum number of jobs to show, newest first.")] = 50,
) -> None:
    """List active jobs."""
    request = client.jobs_pb.ListJobsRequest(over=everything, kind=kind, limit=limit)
    reply = client.ask(client.jobs.ListJobs, request)
    columns = (
        "job",
        "kind",
        Column(name="arguments", rank=3),
        Column(name="state", is_state=True),
        "step",
        Column(name="progress", rank=2, is_number=True),
        Column(name="node", rank=4),
        Column(name="age", rank=5, is_number=True),
        Column(name="waits for", rank=1),
    )
    rows = [
        (
            job.job,
            job.kind,
            format_job_arguments(job),
            job.state,
            "-" if job.over else format_job_step(job),
            format_job_counts(job) or "-",
            job.runner_name or "-",
            format_duration(seconds_ago(job, job.created_unix_ms)),
            job.blocker or job.error or "-",
        )
        for job in reply.jobs
    ]
    sink.table(table("jobs", columns, rows), as_document(reply))
    if not reply.jobs and not everything:
        sink.note("no matching active jobs; run `dwctl job list --all` to include finished jobs")
    if reply.more and not everything:
        raise cut_list_error("active jobs", "raise --limit, or filter with --kind")
    if reply.more:
        sink.note("more jobs exist; raise --limit")


@app.command(epilog="Example: dwctl job start cluster.verify pages=yes --no-wait")
def start(
    client: Client,
    sink: Output,
    flags: ForcibleJobFlags,
    kind: Annotated[str, typer.Argument(help="The kind of job.")],
    arguments: Annotated[
        list[str] | None,
        typer.Argument(metavar="[NAME=VALUE]...", help="The job's arguments; see `dwctl help jobs.md`."),
    ] = None,
) -> None:
    """Start a job of any kind. Most kinds have a dedicated command with more detailed help."""
    given = dict(pair.partition("=")[::2] for pair in arguments or ())
    if any("=" not in pair for pair in arguments or ()):
        raise InvalidArgument(
            "dwctl.arguments", "arguments must have the form NAME=VALUE", hint="see `dwctl job start --help`"
        )
    run_job(client, sink, kind, given, flags)


@app.command(epilog="Example: dwctl job show j142")
def show(client: Client, sink: Output, job: JobArgument) -> None:
    """Show a job's plan, progress, blockers and result."""
    info = client.ask(client.jobs.GetJob, client.jobs_pb.GetJobRequest(job=job))
    sink.print_result(as_document(info), "\n".join(format_job_details(info)))


def format_job_details(job: jobs_pb2.JobInfo) -> list[str]:
    lines = [f"{job.job}  {job.kind}  {format_job_arguments(job)}".rstrip()]
    lines += [f"  {line}" for line in job.lines]
    lines += [f"  warning: {line}" for line in job.warnings]
    lines.append(f"state     {job.state}")
    lines.append("steps     " + ", ".join(format_step_title(job, index) for index in range(len(job.steps))))
    facts = (
        ("progress", format_job_progress(job)),
        ("waits for", job.blocker),
        ("result", job.result),
        ("error", f"{job.error} ({job.error_code})" if job.error else ""),
        ("node", job.runner_name),
        ("attempts", str(job.attempts)),
        ("requester", job.asked_by),
        ("created", f"{format_duration(seconds_ago(job, job.created_unix_ms))} ago"),
        ("changed", f"{format_duration(seconds_ago(job, job.updated_unix_ms))} ago"),
    )
    return lines + [f"{name:<9} {value}" for name, value in facts if value]


def format_step_title(job: jobs_pb2.JobInfo, at: int) -> str:
    """Returns the title of the job's step at index `at`, marked as done or current where that applies."""
    if job.state == "done" or at < job.step:
        return f"{step_title(job.steps[at])} (done)"
    return step_title(job.steps[at]) + (" (current)" if at == job.step and not job.over else "")


@app.command(epilog="Example: dwctl job watch j142")
def watch(sink: Output, job: JobArgument, context: ContextOption = None) -> None:
    """Follow a job until it finishes. Exits with the same code as the command that started it would."""
    with admin(context) as client:
        ended = follow_job(client, sink, job)
    print_job_result(ended, sink)


@app.command(epilog="Example: dwctl job cancel j142 --yes")
def cancel(client: Client, sink: Output, job: JobArgument, yes: YesFlag = False) -> None:
    """Cancel a job. Completed work is kept, except for changes that cannot be left half done."""
    confirm(f"Cancel job {job}?", yes=yes)
    _send_job_action(client, sink, job, "CANCEL", "is being cancelled")


@app.command(epilog="Example: dwctl job pause j142")
def pause(client: Client, sink: Output, job: JobArgument) -> None:
    """Pause a job."""
    _send_job_action(client, sink, job, "PAUSE", "is paused")


@app.command(epilog="Example: dwctl job resume j142")
def resume(client: Client, sink: Output, job: JobArgument) -> None:
    """Resume a paused job."""
    _send_job_action(client, sink, job, "RESUME", "is resumed")


def _send_job_action(client: Client, sink: Output, job: str, action: str, outcome: str) -> None:
    pb = client.jobs_pb
    request = pb.SetJobRequest(job=job, action=pb.JobAction.Value(f"JOB_ACTION_{action}"))
    info = client.change(client.jobs.SetJob, request)
    sink.print_result(as_document(info), f"{job} {outcome}")


def format_job_arguments(job: jobs_pb2.JobInfo) -> str:
    return " ".join(f"{name}={value}" for name, value in sorted(job.arguments.items()))


def seconds_ago(job: jobs_pb2.JobInfo, unix_ms: int) -> float:
    """Returns the seconds since `unix_ms`, measured by the clock of the node that reported `job`."""
    return max(0.0, (job.now_unix_ms - unix_ms) / 1000)
