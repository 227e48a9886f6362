"""Plans, confirms, starts and follows the cluster's long-running jobs on behalf of commands.

Interrupting dwctl leaves the job running. If the node that reports the job's progress fails, dwctl asks another node.

Exit codes: 0 done, 1 failed, 4 refused by a safety check or the operator, 6 not finished. Code 8 means that the plan
changed, another operator made a conflicting change first, or the job was canceled. With `--no-wait`, the command prints
the job ID and exits with 0.
"""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from typing import Annotated

import typer

from dwctl.errors import JobFailed
from dwctl.invocation import current_invocation
from dwctl.output import Output, confirm
from dwctl.plans import (
    HASH_CHARS_SHOWN,
    Agreed,
    fetch_plan,
    format_plan,
    plan_changed_error,
    planning_timeout,
    read_approved_plan,
    to_agreed_plan,
)
from dwctl.session import Client, YesFlag, as_document
from dwctl.views.job_display import Seen, Show, open_job_display
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, OutcomeUnknown, Unavailable
from dwd.base.frozen import frozen
lazy from dwctl.credentials import now_unix_ms
lazy from dwd.base.instants import explain_parsed_time
lazy from dwd.base.job_arguments import normalize_arguments
lazy from dwd.pb.admin.v1 import jobs_pb2

DryRunFlag = Annotated[bool, typer.Option("--dry-run", help="Show the plan without running it.")]
WaitFlag = Annotated[
    bool, typer.Option("--wait/--no-wait", help="Wait for the job to finish, or print its ID and return.")
]
ForceFlag = Annotated[bool, typer.Option("--force", help="Override the safety checks that can be overridden.")]
PaceOption = Annotated[int, typer.Option(min=0, max=100, help="Seconds to pause per second of work; 0 for no pause.")]
More = Callable[[str], Mapping[str, object]]
"""A callback that takes a finished job's ID, and returns extra fields for the command's JSON output."""
WATCH_SECONDS = 15.0
"""How often the WatchJob stream is reopened. Reopening detects a node that hangs with its connection open."""
LOOK_SECONDS_MIN = 1.0
"""The minimum time a node gets to report the job's status, even with `--timeout 0s`."""
AGAIN_SECONDS = 1.0
"""The delay before trying another node."""
SILENT_SECONDS_MAX = 120.0
"""How long dwctl keeps trying to watch a job while no node responds. The job continues if dwctl gives up."""
OVERTAKEN = frozenset({"job.plan_changed", "upgrade.under_way"})
"""The error codes of a job that failed because another operator made a conflicting change first."""


@frozen
class JobOptions:
    """The command-line options that control how a job is started, and whether dwctl waits for it."""

    dry_run: DryRunFlag = False
    force: ForceFlag = False
    yes: YesFlag = False
    wait: WaitFlag = True


JobFlags = Annotated[JobOptions, "dry_run", "yes", "wait"]
ForcibleJobFlags = Annotated[JobOptions, "dry_run", "force", "yes", "wait"]
# These differ from the two above only by the order in the help.
WaitFirstJobFlags = Annotated[JobOptions, "dry_run", "wait", "yes"]
ForceFirstJobFlags = Annotated[JobOptions, "force", "dry_run", "yes", "wait"]
ForceLastJobFlags = Annotated[JobOptions, "dry_run", "yes", "wait", "force"]


def run_job(
    client: Client,
    sink: Output,
    kind: str,
    arguments: Mapping[str, str],
    flags: JobOptions,
    *,
    more: More | None = None,
    destroys: str = "",
) -> jobs_pb2.JobInfo | None:
    """Shows a job's plan, asks for confirmation, and runs the job. Returns the finished job, or None after a dry run.

    If `destroys` names a resource, the operator must type that name to confirm. With --no-wait, prints the job's ID and
    raises typer.Exit.

    Errors from planning or starting the job propagate. Raises DwError if the job fails, Conflict if it is canceled, and
    OutcomeUnknown if no node responds.
    """
    request = client.jobs_pb.StartJobRequest(
        kind=kind, arguments=prepare_job_arguments(kind, arguments, sink), force=flags.force
    )
    plan = fetch_plan(client, request)
    agreed = _match_plan_option(client, plan)
    if flags.dry_run or current_invocation().dry_run:
        _print_plan(plan, sink)
        return None
    for line in format_plan(plan):
        (sink if flags.yes else sink.for_prompt()).note(line)
    confirm(f"{kind}: continue?", yes=flags.yes, name=destroys)
    job = _submit_and_exit_unless_waiting(
        client, request, agreed or (None if flags.yes else to_agreed_plan(plan)), sink, wait=flags.wait
    )
    ended = follow_job(client, sink, job)
    return print_job_result(ended, sink, more)


def start_job(
    client: Client,
    sink: Output,
    kind: str,
    arguments: Mapping[str, str],
    *,
    wait: bool = True,
    force: bool = False,
    agreed: str = "",
) -> str:
    """Starts a job without prompting and returns its ID.

    `agreed` is the hash of a plan that the caller has shown to the operator. If it is given, the job starts only if its
    plan still has that hash. If `wait` is false, prints the ID and raises typer.Exit. A dry run prints the plan instead
    of starting the job, and raises typer.Exit too.
    """
    request = client.jobs_pb.StartJobRequest(
        kind=kind, arguments=prepare_job_arguments(kind, arguments, sink), force=force
    )
    if current_invocation().dry_run:
        _print_plan(fetch_plan(client, request), sink)
        raise typer.Exit
    named = _match_plan_option(client, fetch_plan(client, request)) if current_invocation().plan else None
    return _submit_and_exit_unless_waiting(
        client, request, named or (Agreed(hash=agreed) if agreed else None), sink, wait=wait
    )


def drop_empty(**arguments: str | None) -> dict[str, str]:
    """Returns the arguments of a job without those that were left empty."""
    return {name: value for name, value in arguments.items() if value}


def prepare_job_arguments(kind: str, typed: Mapping[str, str], sink: Output) -> dict[str, str]:
    """Normalizes the job's arguments, and prints how --at or --since was interpreted. Raises InvalidArgument."""
    arguments = normalize_arguments(kind, typed, now_unix_ms())
    for name in ("at", "since"):
        is_rewritten = arguments.get(name) != typed.get(name)
        if is_rewritten and (note := explain_parsed_time(f"--{name}", typed[name], arguments[name])):
            sink.for_prompt().note(note)
    return arguments


def _match_plan_option(client: Client, plan: jobs_pb2.JobPlanInfo) -> Agreed | None:
    """Checks the job's plan against --plan, and returns it as the approved plan.

    Returns None if --plan was not given. Raises Conflict if --plan names a different plan.
    """
    if not current_invocation().plan:
        return None
    named = read_approved_plan(current_invocation().plan)
    if not plan.hash.startswith(named.hash):
        raise plan_changed_error(client, named, plan)
    current_invocation().plan_matched = True
    return to_agreed_plan(plan)


def _print_plan(plan: jobs_pb2.JobPlanInfo, sink: Output) -> None:
    sink.print_result(as_document(plan), "\n".join(format_plan(plan)))
    sink.note(f"dry run: nothing was changed; the plan hash is {plan.hash[:HASH_CHARS_SHOWN]}")


def submit_job(client: Client, request: jobs_pb2.StartJobRequest, agreed: Agreed | None) -> jobs_pb2.StartJobReply:
    """Starts the job.

    Raises Conflict if the job's plan no longer matches `agreed`, or if another operator has already started the same
    job.
    """
    request.plan_hash = agreed.hash if agreed else ""
    try:
        started = client.change(client.jobs.StartJob, request, seconds=planning_timeout(request.kind))
    except Conflict as error:
        if agreed is None or error.code != "job.plan_changed":
            raise
        raise plan_changed_error(client, agreed, fetch_plan(client, request)) from error
    job: str = started.job
    if started.other_operator:
        raise Conflict(
            "job.started_by_other",
            f"{started.other_operator} has already started the same job as {job}; no second job was started",
            hint=f"see `dwctl job watch {job}`",
            job=job,
        )
    return started


def _submit_and_exit_unless_waiting(
    client: Client, request: jobs_pb2.StartJobRequest, agreed: Agreed | None, sink: Output, *, wait: bool
) -> str:
    started = submit_job(client, request, agreed)
    job = started.job
    if started.existed:
        sink.note(f"{job} is already running")
    if not wait:
        sink.print_result(as_document(started), job)
        sink.note(f"the job runs in the background; see `dwctl job watch {job}`")
        raise typer.Exit
    return job


def follow_job(client: Client, sink: Output, job: str) -> jobs_pb2.JobInfo:
    """Shows a job's progress and returns its final state.

    Raises the same errors as `watch_job_states`. The job keeps running if dwctl is interrupted.
    """
    last: jobs_pb2.JobInfo | None = None
    try:
        with open_job_display(sink) as show:
            for last in watch_job_states(client, job, show):
                show(Seen(job=last))
    except KeyboardInterrupt:
        sink.report_interrupt(
            f"{job} is still running",
            f"follow it with `dwctl job watch {job}`, or cancel it with `dwctl job cancel {job}`",
            job=job,
        )
        raise
    if last is None or not last.over:
        raise _make_unfinished_error(job, f"{job} has not finished yet")
    return last


def print_job_result(job: jobs_pb2.JobInfo, sink: Output, more: More | None = None) -> jobs_pb2.JobInfo:
    """Prints a finished job's result. If the job did not succeed, raises the error of `require_done` instead."""
    require_done(job)
    document = {**as_document(job), **(more(job.job) if more else {})}
    sink.print_result(document, f"{job.job} done" + (f": {job.result}" if job.result else ""))
    return job


def require_done(job: jobs_pb2.JobInfo) -> None:
    """Checks that a finished job succeeded.

    Raises JobFailed if the job failed. Raises Conflict if it was canceled, or if another operator made a conflicting
    change first.
    """
    see = f"see `dwctl job show {job.job}`"
    if job.state == "failed":
        kind = Conflict if job.error_code in OVERTAKEN else JobFailed
        raise kind(job.error_code or "job.failed", f"{job.job} failed: {job.error}", hint=see, job=job.job)
    if job.state == "cancelled":
        raise Conflict("job.cancelled", f"{job.job} was cancelled", hint=see, job=job.job)


def watch_job_states(
    client: Client, job: str, show: Show, *, deadline: float | None = None
) -> Iterator[jobs_pb2.JobInfo]:
    """Yields each update of a job until the job finishes. Switches to another node if the watched node fails.

    Raises NotFound for an unknown job. Raises OutcomeUnknown, with the job's ID, if --timeout expires or no node
    responds for SILENT_SECONDS_MAX.
    """
    from dwctl.client import connect

    last: jobs_pb2.JobInfo | None = None
    last_reply, deadline = time.monotonic(), current_invocation().deadline() if deadline is None else deadline
    peer = client
    with ExitStack() as connections:
        while True:
            trouble, began = "", time.monotonic()
            seconds = min(WATCH_SECONDS, max(LOOK_SECONDS_MIN, deadline - began))
            try:
                for last in peer.stream(peer.jobs.WatchJob, peer.jobs_pb.WatchJobRequest(job=job), seconds=seconds):
                    last_reply = time.monotonic()
                    yield last
            except DwError as error:
                trouble = _describe_watch_error(error, answered=last_reply > began)
            if last is not None and last.over:
                return
            if time.monotonic() >= deadline and not trouble:
                raise _make_unfinished_error(job, f"{job} has not finished yet and is still running")
            if not trouble:
                continue
            if client.cluster is None or time.monotonic() >= min(deadline, last_reply + SILENT_SECONDS_MAX):
                raise _make_unfinished_error(job, f"cannot get the status of {job} from any node: {trouble}")
            if last is not None:
                show(Seen(job=last, trouble=f"trying other nodes: {trouble}"))
            time.sleep(AGAIN_SECONDS)
            connections.close()
            try:
                peer = connections.enter_context(connect(client.cluster))
            except Unavailable:
                peer = client


def _describe_watch_error(error: DwError, *, answered: bool) -> str:
    """Returns why a WatchJob stream failed, or an empty string if it only reached its deadline after a reply.

    Re-raises errors that a retry cannot fix.
    """
    if not error.retryable and error.code != "dwctl.rpc_failed":
        raise error
    return "" if answered and isinstance(error, DeadlineExceeded) else error.message


def _make_unfinished_error(job: str, message: str) -> OutcomeUnknown:
    return OutcomeUnknown("job.not_over", message, hint=f"see `dwctl job watch {job}`", job=job)
