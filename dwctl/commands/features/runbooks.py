"""dwctl runbook: validates, tests and runs runbooks, which are operating procedures written as steps in YAML."""

from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.jobs import WaitFlag
from dwctl.output import Output, confirm, print_line
from dwctl.runbooks import page
from dwctl.runbooks.follower import Follower
from dwctl.runbooks.trial import start_trial_cluster
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.units import format_duration
from dwd.base.user_files import read_secret, read_text

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import runbooks_pb2 as pb

app = typer.Typer(no_args_is_help=True)
BookArgument = Annotated[str, typer.Argument(help="The name of a runbook, or a YAML file.")]
PairsArgument = Annotated[list[str] | None, typer.Argument(help="Parameters, each as NAME=VALUE.")]
RunArgument = Annotated[str, typer.Argument(help="The run's job ID, such as j142.")]
StepOption = Annotated[str, typer.Option(help="The step, if several are waiting.")]
SecretOption = Annotated[
    list[str] | None, typer.Option(help="A secret parameter as NAME=FILE; - reads standard input.")
]
ScriptsFlag = Annotated[bool, typer.Option("--allow-scripts", help="Run the runbook's scripts on this machine.")]
REHEARSE_SECONDS = 150.0


@app.command("list", epilog="Example: dwctl runbook list")
def list_(client: Client, sink: Output) -> None:
    """List the built-in and stored runbooks."""
    reply = client.ask(client.runbooks.ListRunbooks, client.runbooks_pb.ListRunbooksRequest())
    has_stored = any(runbook.is_stored for runbook in reply.runbooks)
    columns: list[str | Column] = ["name", "does", Column(name="needs", rank=1), *["last dry run"] * has_stored]
    rows = [
        (
            runbook.name,
            runbook.summary,
            " ".join(p.name for p in runbook.parameters if p.required),
            *([_format_check(runbook)] if has_stored else []),
        )
        for runbook in reply.runbooks
    ]
    sink.table(table("runbooks", columns, rows), as_document(reply))


@app.command(epilog="Example: dwctl runbook show region-failover --source")
def show(
    sink: Output,
    runbook: BookArgument,
    source: Annotated[bool, typer.Option("--source", help="Print the runbook's YAML.")] = False,
    context: ContextOption = None,
) -> None:
    """Show a runbook's purpose, parameters and steps."""
    info = _lint_or_raise(runbook, context, sink)
    if source or sink.as_json:
        sink.print_result(as_document(info), info.source.rstrip())
        return
    page.show_markdown(f"**{info.name}**: {info.summary}\n\n{info.description}")
    print_line("")
    rows = [
        (
            p.name,
            "secret" if p.is_secret else p.type,
            "required" if p.required else p.default_value,
            " ".join(p.description.split()),
        )
        for p in info.parameters
    ]
    sink.table(table("parameters", ("parameter", "type", "default", "meaning"), rows), {})
    print_line("\n".join(("", *info.outline)))
    if info.is_stored:
        print_line(f"\nlast dry run: {_format_check(info)}")
        for label, lines in (("problem", info.last_check.problems), ("not checked", info.last_check.unchecked)):
            for line in lines:
                print_line(f"  {label}: {line}")


@app.command(epilog="Example: dwctl runbook lint ours.yaml")
def lint(
    sink: Output,
    runbook: BookArgument,
    context: Annotated[
        str | None, typer.Option(help="Validate on this cluster, against the commands of its release.")
    ] = None,
) -> None:
    """Validate a runbook.

    A file needs no cluster. Prints each problem with its line number, and exits 2 if there are any.
    """
    sink.print_result(
        as_document(_lint_or_raise(runbook, context, sink, here=not (context or _is_stored_on_cluster(runbook)))),
        f"{runbook}: no problems",
    )


@app.command(epilog="Example: dwctl runbook run region-failover region=eu --dry-run")
def run(
    sink: Output,
    runbook: BookArgument,
    parameters: PairsArgument = None,
    secret: SecretOption = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Run all checks and plans without changing anything.")
    ] = False,
    allow_scripts: ScriptsFlag = False,
    yes: YesFlag = False,
    wait: WaitFlag = True,
    context: ContextOption = None,
) -> None:
    """Run a runbook with your permissions.

    A dry run is shown first unless you pass --yes. Use `dwctl job cancel` to undo a run.
    """
    with admin(context) as client:
        request = _build_run_request(client, runbook, parameters, secret, scripts=allow_scripts)
        if dry_run or not yes:
            rehearsal = client.ask(client.runbooks.RehearseRunbook, request, seconds=REHEARSE_SECONDS)
            if dry_run or not sink.as_json:
                _show_run(rehearsal, sink, _summarize_dry_run(rehearsal))
            if dry_run and rehearsal.outcome:
                raise SafetyRefused("runbook.would_fail", f"the run would fail at {rehearsal.outcome}")
            if dry_run:
                return
        confirm(f"Run {runbook}?", yes=yes)
        started = client.change(client.runbooks.StartRunbook, request)
    if wait:
        Follower(started.job, context, sink, scripts=allow_scripts).follow()
    else:
        sink.print_result(page.run_document(started), started.job)
        sink.note(f"the run continues in the background; see `dwctl runbook status {started.job} --follow`")


@app.command("test", epilog="Example: dwctl runbook test ours.yaml bucket=photos --answer severity=low")
def try_out(
    sink: Output,
    runbook: BookArgument,
    parameters: PairsArgument = None,
    secret: SecretOption = None,
    answer: Annotated[list[str] | None, typer.Option(help="Answer to a step's question, as STEP=TEXT.")] = None,
    nodes: Annotated[int, typer.Option(min=1, help="Number of nodes in each region.")] = 1,
    regions: Annotated[str, typer.Option(help="Regions of the test federation: names (eu,us) or a count.")] = "1",
    allow_scripts: ScriptsFlag = False,
) -> None:
    """Test a runbook on a temporary, empty development cluster.

    Steps are approved automatically, and the cluster is removed afterwards.
    """
    source = _lint_or_raise(runbook, None, sink, here=not _is_stored_on_cluster(runbook)).source
    sink.note("starting a scratch cluster")
    with start_trial_cluster(nodes=nodes, regions=regions, answers=_parse_pairs(answer)) as scratch:
        with admin(scratch.context) as client:
            request = _build_run_request(client, runbook, parameters, secret, scripts=allow_scripts)
            request.runbook.name, request.runbook.source = "", source
            job = client.change(client.runbooks.StartRunbook, request).job
        Follower(
            job, scratch.context, sink, scripts=allow_scripts, attend=partial(scratch.respond_to_step, job)
        ).follow()


@app.command(epilog='Example: dwctl runbook approve j142 --comment "change 4711"')
def approve(
    client: Client,
    sink: Output,
    job: RunArgument,
    step: StepOption = "",
    refuse: Annotated[bool, typer.Option("--refuse", help="Reject the step, which makes it fail.")] = False,
    comment: Annotated[str, typer.Option(help="Comment to record with the decision.")] = "",
    yes: YesFlag = False,
) -> None:
    """Approve a step of a run that another person started."""
    if not yes:
        current_run = client.ask(client.runbooks.GetRunbookRun, client.runbooks_pb.GetRunbookRunRequest(job=job))
        waiting = [run_step.step for run_step in current_run.steps if run_step.wants == "approval"]
        if not (step := step or next(iter(waiting), "")):
            raise SafetyRefused("runbook.not_waiting", f"{job} is not waiting for approval")
        if not sink.as_json:
            _show_run(current_run, sink, f"to see the next steps, run `dwctl runbook status {job} --source`")
    confirm(f"{'Reject' if refuse else 'Approve'} {step} of {job}?", yes=yes)
    request = client.runbooks_pb.RunbookWord(job=job, step=step, text=comment, negative=refuse)
    reply = client.change(client.runbooks.ApproveRunbookStep, request)
    sink.print_result(as_document(reply), f"{'rejected' if refuse else 'approved'} {reply.step}\n{reply.next}".strip())


@app.command(epilog="Example: dwctl runbook answer j142 high")
def answer(
    client: Client,
    sink: Output,
    job: RunArgument,
    text: Annotated[
        str, typer.Argument(help="The answer. For an interrupted step with an unknown outcome: done, again or fail.")
    ],
    step: StepOption = "",
) -> None:
    """Answer a run's question, or report the outcome of an interrupted step."""
    request = client.runbooks_pb.RunbookWord(job=job, step=step, text=text)
    reply = client.change(client.runbooks.AnswerRunbookStep, request)
    sink.print_result(as_document(reply), f"answered {reply.step}")


@app.command(epilog="Example: dwctl runbook status j142 --follow")
def status(
    sink: Output,
    job: RunArgument,
    follow: Annotated[
        bool, typer.Option("--follow", help="Wait until the run finishes, and exit with the same code as `run`.")
    ] = False,
    source: Annotated[bool, typer.Option("--source", help="Print the YAML of the run.")] = False,
    allow_scripts: ScriptsFlag = False,
    context: ContextOption = None,
) -> None:
    """Show a run's steps and what it is waiting for. Pass --json to include the input and output of each step."""
    if follow:
        Follower(job, context, sink, scripts=allow_scripts).follow()
        return
    with admin(context) as client:
        reply = client.ask(client.runbooks.GetRunbookRun, client.runbooks_pb.GetRunbookRunRequest(job=job))
    if source:
        sink.print_result(page.run_document(reply), reply.source.rstrip())
    else:
        _show_run(reply, sink, "; ".join(filter(None, (f"{reply.job} {reply.state}", reply.outcome))))


@app.command(epilog="Example: dwctl runbook history region-failover")
def history(
    client: Client, sink: Output, runbook: Annotated[str, typer.Argument(help="Only the runs of this runbook.")] = ""
) -> None:
    """List recent runs, newest first."""
    reply = client.ask(client.runbooks.ListRunbookRuns, client.runbooks_pb.ListRunbookRunsRequest(runbook=runbook))
    columns = (
        *("run", "runbook", Column(name="state", is_state=True), "began", Column(name="took", is_number=True)),
        *(Column(name="by", rank=1), Column(name="outcome", rank=2)),
    )
    sink.table(table("runs", columns, map(_format_run, reply.runs)), as_document(reply))


def _format_check(runbook: pb.RunbookInfo) -> str:
    if not runbook.HasField("last_check"):
        return "not yet" if runbook.is_stored else "-"
    check = runbook.last_check
    result = "WOULD FAIL" if check.problems else "partly checked" if check.unchecked else "passed"
    return f"{result}, {format_duration(check.age_ms // 1000)} ago"


def _format_run(record: pb.RunbookRun) -> tuple[str, ...]:
    took = format_duration(max(0, record.ended_unix_ms - record.began_unix_ms) / 1000) if record.ended_unix_ms else "-"
    return (
        record.job,
        record.runbook,
        record.state,
        format_utc(record.began_unix_ms),
        took,
        record.started_by,
        record.outcome,
    )


def _show_run(record: pb.RunbookRun, sink: Output, footer: str) -> None:
    if not sink.as_json:
        page.show_head(record)
        for step in record.steps:
            page.show_step(step)
    sink.print_result(page.run_document(record), f"\n{footer}")


def _summarize_dry_run(rehearsal: pb.RunbookRun) -> str:
    words = {"done": "checked", "planned": "planned", "unsure": "unknown until a real run", "failed": "FAILED"}
    states = [step.state for step in rehearsal.steps]
    counts = ", ".join(f"{states.count(state)} {word}" for state, word in words.items() if state in states)
    return f"nothing was changed; steps: {counts or 'all skipped'}"


def _lint_or_raise(runbook: str, context: str | None, sink: Output, *, here: bool = False) -> pb.RunbookInfo:
    """Validates a runbook and returns its details, such as its source and parameters.

    Validation runs on the cluster, or in this process if `here` is set. If the runbook has problems, prints them and
    raises InvalidArgument.
    """
    if here:
        import dwd.node.features  # noqa: F401 - it registers what the features declare
        from dwd.features.runbooks.api.lint import lint_runbook

        info = lint_runbook(_resolve_runbook(runbook))
    else:
        with admin(context) as client:
            info = client.ask(client.runbooks.LintRunbook, _resolve_runbook(runbook))
    if info.problems:
        sink.print_result(
            as_document(info), "\n".join(f"{runbook}:{problem.line}: {problem.message}" for problem in info.problems)
        )
        raise InvalidArgument(
            "runbook.invalid", f"{runbook} is not valid", hint="see `dwctl help the-runbook-language`"
        )
    return info


def _build_run_request(
    client: Client, runbook: str, parameters: list[str] | None, secrets: list[str] | None, *, scripts: bool
) -> pb.RunbookOrder:
    order: pb.RunbookOrder = client.runbooks_pb.RunbookOrder(
        runbook=_resolve_runbook(runbook),
        parameters=_parse_pairs(parameters),
        secrets={name: _read_secret(name, file) for name, file in _parse_pairs(secrets).items()},
        allow_scripts=scripts,
    )
    return order


def _is_file(runbook: str) -> bool:
    return "/" in runbook or "." in runbook


def _is_stored_on_cluster(runbook: str) -> bool:
    from dwd.features.runbooks.api.lint import is_built_in

    return not (_is_file(runbook) or is_built_in(runbook))


def _resolve_runbook(runbook: str) -> pb.RunbookChoice:
    from dwd.pb.admin.v1.runbooks_pb2 import RunbookChoice

    with convert_file_errors(runbook, code="runbook.file"):
        return RunbookChoice(source=read_text(runbook)) if _is_file(runbook) else RunbookChoice(name=runbook)


def _read_secret(name: str, file: str) -> str:
    """Reads a secret parameter from a file. Errors omit the file name, which may be a secret typed by mistake."""
    with convert_file_errors(f"the file of {name}", code="runbook.file"):
        return read_secret(file, whole=True)


def _parse_pairs(words: list[str] | None) -> dict[str, str]:
    pairs = dict(word.split("=", 1) for word in words or () if "=" in word)
    if len(pairs) != len(words or ()):
        raise InvalidArgument("runbook.parameter", "expected NAME=VALUE pairs with unique names")
    return pairs
