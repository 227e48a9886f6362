"""dwctl drill: runs disaster recovery drills and shows their reports."""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from dwctl.files import convert_file_errors
from dwctl.invocation import Form
from dwctl.jobs import ForcibleJobFlags, drop_empty, follow_job, prepare_job_arguments, run_job, start_job
from dwctl.kept_options import drop_default
from dwctl.output import Output, confirm, print_exact
from dwctl.plans import PLAN_SECONDS, format_plan
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, format_utc, table
from dwd.base.errors import Corrupt, InvalidArgument, OutcomeUnknown
from dwd.base.formats.signed_reports import FORMS, extract_signature
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_duration
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.base.user_files import read_bytes, read_keys
lazy from dwd.base.signatures import is_valid_signature

app = typer.Typer(no_args_is_help=True)
KIND = "drill.run"
WINDOW_DEFAULT, CANARY_DEFAULT = "2h", "10s"
ScenarioArgument = Annotated[str, typer.Argument(help="Scenario name from `dwctl drill list`.")]
RepoOption = Annotated[str | None, typer.Option(help="The repository to restore from; required if there are several.")]
PolicyOption = Annotated[str | None, typer.Option(help="The policy whose backups are restored.")]
OutOption = Annotated[
    list[Path] | None, typer.Option("--out", help="Write the signed report to a .json, .html or .pdf file; repeatable.")
]
_RUN_COLUMNS = (
    "drill",
    Column(name="began", rank=1),
    Column(name="on", rank=2),
    Column(name="result", is_state=True),
    Column(name="rto", is_number=True),
    Column(name="rpo", is_number=True),
)


class Switch(StrEnum):
    ON = "on"
    OFF = "off"


@frozen
class Conditions:
    """The options that set a drill's target, recovery objectives and timeout."""

    node: Annotated[
        str | None,
        typer.Option(
            help="node-loss: drain this REAL node instead of killing a scratch node. array-rebuild: the node to sample."
        ),
    ] = None
    region: Annotated[
        str | None, typer.Option(help="region-failover: move the clients of this REAL region here and back.")
    ] = None
    rto: Annotated[str | None, typer.Option(help="Maximum recovery time for the drill to pass, such as 15m.")] = None
    rpo: Annotated[
        str | None, typer.Option(help="Maximum window of lost writes for the drill to pass, such as 30s.")
    ] = None
    timeout: Annotated[str | None, typer.Option(help="Abort the drill after this time, such as 2h.")] = None
    sample: Annotated[
        str | None,
        typer.Option(help="Restore only a random sample of the backup, such as 50GiB or 1%, and project the RTO."),
    ] = None


@app.command("list", epilog="Example: dwctl drill list")
def list_(client: Client, sink: Output) -> None:
    """List drill scenarios with their latest results and schedules."""
    listing = as_document(client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest()))
    columns = ("scenario", *_RUN_COLUMNS, Column(name="next", rank=3), Column(name="does", rank=4))
    never = ("-",) * len(_RUN_COLUMNS)
    rows = (
        (
            drill["name"],
            *(_format_run(drill["runs"][-1]) if drill["runs"] else never),
            format_utc(drill["due_unix_ms"]),
            drill["does"],
        )
        for drill in listing["scenarios"]
    )
    sink.table(table("drills", columns, rows), listing)
    for line in (
        *(
            f"{drill['name']} did not start on schedule: {drill['trouble']}"
            for drill in listing["scenarios"]
            if drill["trouble"]
        ),
        *(
            f"{drill['name']} restored only {drill['runs'][-1]['sample']}"
            for drill in listing["scenarios"]
            if drill["runs"] and drill["runs"][-1]["sample"]
        ),
        *(f"running: {job}" for job in listing["running"]),
        *(f"injected: {what}" for what in listing["injected"]),
        _describe_canaries(listing["canaries"]),
        *([f"signer: {listing['signer']}"] if listing["signer"] else []),
    ):
        sink.note(line)


@app.command(epilog="Example: dwctl drill run full-restore --rto 30m --out restore.pdf")
def run(
    sink: Output,
    flags: ForcibleJobFlags,
    scenario: ScenarioArgument,
    repo: RepoOption = None,
    policy: PolicyOption = None,
    at: Annotated[
        str, typer.Option(help="point-in-time: the time to restore; default: the latest archived time.")
    ] = "",
    identity: Annotated[Path | None, typer.Option(help="key-loss: the escrow identity file.")] = None,
    conditions: Conditions = Conditions(),
    out: OutOption = None,
    context: ContextOption = None,
    seed: Annotated[str, typer.Option(help="Repeat the sample with this seed, from an earlier report.")] = "",
) -> None:
    """Run a drill and print its report. Exits 1 unless it passes. Only --node and --region affect the real cluster."""
    arguments = drop_empty(scenario=scenario, repo=repo, policy=policy, at=at, seed=seed, **asdict(conditions))
    arguments = prepare_job_arguments(KIND, arguments, sink)
    if not flags.dry_run and (scenario == "key-loss") != (identity is not None):
        raise InvalidArgument(
            "drill.arguments", "--identity FILE is required for key-loss and not allowed for other scenarios"
        )
    if out and not flags.wait:
        raise InvalidArgument(
            "drill.arguments",
            "--out cannot be used with --no-wait",
            hint="run `dwctl drill report` after the drill finishes",
        )
    files = _map_report_formats(out)
    with convert_file_errors(str(identity), code="drill.file"):
        secret = read_keys(identity, required=True) if identity else None
    with admin(context) as client:
        if flags.dry_run:
            run_job(client, sink, KIND, arguments, flags)
            return
        plan_hash = _confirm_plan(client, sink, arguments, "continue?", yes=flags.yes, force=flags.force)
        job = start_job(client, sink, KIND, arguments, force=flags.force, agreed="" if flags.yes else plan_hash)
        if secret is not None:
            request = client.drills_pb.LendDrillIdentityRequest(job=job, identity=secret)
            client.change(client.drills.LendDrillIdentity, request)
        if not flags.wait:
            sink.print_result({"job": job}, job)
            return
        ended = follow_job(client, sink, job)
        _show_and_save_report(client, sink, job, files)
    if ended.state != "done":
        raise typer.Exit(1)


@app.command(epilog="Example: dwctl drill schedule full-restore '0 3 * * 0' --zone Europe/Berlin")
def schedule(
    client: Client,
    sink: Output,
    scenario: ScenarioArgument,
    cron: Annotated[str, typer.Argument(help="daily, weekly, monthly, a five-field cron expression, or off.")],
    zone: Annotated[str | None, typer.Option(help="The time zone.", callback=drop_default)] = "UTC",
    window: Annotated[
        str | None, typer.Option(help="Skip a run that cannot start within this time.", callback=drop_default)
    ] = WINDOW_DEFAULT,
    repo: RepoOption = None,
    policy: PolicyOption = None,
    conditions: Conditions = Conditions(),
    yes: YesFlag = False,
) -> None:
    """Run a drill on a schedule. The safety checks are repeated before each run.

    Omitted options keep their values. An empty value clears one.
    """
    options = {"scenario": scenario, "repo": repo, "policy": policy, **asdict(conditions)}
    given = {name: value for name, value in options.items() if value is not None}
    seconds = _parse_capped_duration(WINDOW_DEFAULT if window is None else window)
    listing = client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest())
    old = (
        next((each.schedule for each in listing.scenarios if each.name == scenario), None)
        or client.drills_pb.ScheduleDrillRequest()
    )
    arguments = prepare_job_arguments(KIND, drop_empty(**{**old.arguments, **given}), sink)
    request = client.drills_pb.ScheduleDrillRequest(
        scenario=scenario, zone=old.zone if zone is None else zone, arguments=arguments, replace=True
    )
    if cron != "off":
        request.cron, request.window_seconds = cron, old.window_seconds if window is None and old.cron else seconds
        _confirm_plan(client, sink, arguments, "run this drill unattended?", yes=yes, force=False)
    reply = client.change(client.drills.ScheduleDrill, request)
    text = f"runs next at {format_utc(reply.due_unix_ms)}" if reply.cron else "is not scheduled"
    sink.print_result(as_document(reply), f"{scenario} {text}")


@app.command(epilog="Example: dwctl drill report j142 --out j142.pdf")
def report(
    sink: Output,
    drill: Annotated[str, typer.Argument(help="A drill job, or a scenario name for its latest report.")],
    out: OutOption = None,
    context: ContextOption = None,
) -> None:
    """Show a drill report, or write it to signed files."""
    with admin(context) as client:
        _show_and_save_report(client, sink, drill, _map_report_formats(out))


@app.command(epilog="Example: dwctl drill check j142.pdf --signer 5f0c...")
def check(
    sink: Output,
    file: Annotated[Path, typer.Argument(help="A report in any format.")],
    signer: Annotated[str, typer.Option(help="The signer key from `dwctl drill list`. Never take it from the report.")],
) -> None:
    """Verify the signature of a report. No cluster is needed."""
    if not re.fullmatch("[0-9a-fA-F]{64}", signer):
        raise InvalidArgument("drill.signer", "--signer must be 64 hexadecimal digits", hint="see `dwctl drill list`")
    with convert_file_errors(file, code="drill.file"):
        content = read_bytes(file)
    if not is_valid_signature(bytes.fromhex(signer), *extract_signature(content)):
        message = f"{file} was altered or signed with a different key"
        raise Corrupt("drill.signature", message, hint="download it again with `dwctl drill report`")
    sink.print_result({"file": str(file), "signer": signer}, f"intact: {file} is signed by the specified key")


@app.command(epilog="Example: dwctl drill compare full-restore --last 5")
def compare(
    client: Client,
    sink: Output,
    scenario: ScenarioArgument,
    last: Annotated[int, typer.Option(min=1, help="Number of runs to show.")] = 12,
) -> None:
    """Compare the runs of a scenario. Each RTO is compared with the previous run on the same kind of cluster."""
    reply = client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest(scenario=scenario))
    runs = [as_document(result) for result in reply.scenarios[0].runs]
    last_rtos: dict[tuple[bool, str, bool], float] = {}
    for result in runs:
        previous_rto, rto = (
            last_rtos.get(setup := (result["live"], result["repo"], bool(result["sample"]))),
            result["rto_seconds"],
        )
        result["rto_change"] = rto / previous_rto - 1 if rto and previous_rto else None
        last_rtos[setup] = rto or previous_rto or 0.0
    rows = (
        (*_format_run(result), "-" if result["rto_change"] is None else f"{result['rto_change']:+.0%}")
        for result in runs[-last:]
    )
    columns = (*_RUN_COLUMNS, Column(name="rto change", is_number=True))
    sink.table(table("runs", columns, rows), {"runs": runs[-last:]})


@app.command(epilog="Example: dwctl drill stop --all")
def stop(
    sink: Output,
    drill: Annotated[str, typer.Argument(help="The job ID of the drill.")] = "",
    everything: Annotated[bool, typer.Option("--all", help="Stop every drill.")] = False,
    context: ContextOption = None,
) -> None:
    """Stop drills and revert their injected faults.

    There is no confirmation prompt. Exits 6 if a fault is still being reverted.
    """
    if bool(drill) == everything:
        raise InvalidArgument("drill.arguments", "specify either a drill or --all", hint="see `dwctl drill list`")
    with admin(context) as client:
        reply = client.change(client.drills.StopDrills, client.drills_pb.StopDrillsRequest(job=drill))
    if reply.injected:
        message = f"stopped, but still reverting: {'; '.join(reply.injected)}"
        raise OutcomeUnknown(
            "drill.undoing", message, hint="cleanup continues in the background; see `dwctl drill list`"
        )
    text = f"stopped {', '.join(reply.stopped)}" if reply.stopped else "no drill is running"
    sink.print_result(as_document(reply), f"{text}; no injected faults remain")


@app.command(epilog="Example: dwctl drill canary on --every 10s")
def canary(
    client: Client,
    sink: Output,
    switch: Annotated[Switch, typer.Argument(help="on or off.")],
    every: Annotated[
        str | None,
        typer.Option(
            help="Interval between writes. This is also the precision of the measured RPO.", callback=drop_default
        ),
    ] = CANARY_DEFAULT,
) -> None:
    """Turn canary writes on or off.

    Objects with known content are written continuously to the bucket dwd-canary, and are used to verify restores.
    """
    seconds = _parse_capped_duration(CANARY_DEFAULT if every is None else every) if switch is Switch.ON else 0
    if seconds and every is None:
        seconds = (
            client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest()).canaries.every_seconds or seconds
        )
    request = client.drills_pb.SetCanariesRequest(every_seconds=seconds)
    status = as_document(client.change(client.drills.SetCanaries, request))
    sink.print_result(status, _describe_canaries(status))


def _confirm_plan(
    client: Client, sink: Output, arguments: Mapping[str, str], question: str, *, yes: bool, force: bool
) -> str:
    """Shows the drill's plan, asks for confirmation, and returns the plan's hash."""
    request = client.jobs_pb.PlanJobRequest(kind=KIND, arguments=arguments, force=force)
    plan = client.ask(client.jobs.PlanJob, request, seconds=PLAN_SECONDS)
    for line in format_plan(plan):
        (sink if yes else sink.for_prompt()).note(line)
    confirm(f"{arguments.get('scenario')}: {question}", yes=yes)
    return str(plan.hash)


def _show_and_save_report(client: Client, sink: Output, drill: str, files: Mapping[Path, str]) -> None:
    request = client.drills_pb.GetDrillReportRequest
    reply = client.ask(client.drills.GetDrillReport, request(drill=drill))
    report = json.loads(reply.content)
    if sink.form is Form.JSON:
        print_exact(reply.content.decode().rstrip())  # the signature covers this exact text
    else:
        sink.print_result(report, "" if sink.as_json else "\n".join(_format_report(report)))
    for path, form in files.items():
        try:
            path.write_bytes(client.ask(client.drills.GetDrillReport, request(drill=reply.job, format=form)).content)
        except OSError as error:
            hint = f"choose another file: `dwctl drill report {reply.job} --out FILE`"
            raise InvalidArgument("drill.file", f"cannot write {path}: {error.strerror}", hint=hint) from error
        sink.note(f"wrote {path}")


def _format_report(document: Mapping[str, Any]) -> Iterator[str]:
    where = "the live cluster" if document["live"] else "a scratch cluster"
    yield f"{document['job']}  {document['scenario']} on {where}: {document['result'].upper()}"
    if sample := document.get("sample"):
        yield f"{'sample':>9}  ONLY {sample['size']} of the backup; to repeat it, pass --seed {sample['seed']}"
    for event in document["timeline"]:
        yield f"{(event['unix_ms'] - document['began_unix_ms']) / 1000:7.1f} s  {event['text']}"
    for proof in document["proof"]:
        yield f"{'passed' if proof['holds'] else 'FAILED':>9}  {proof['claim']}: {proof['evidence']}"
    for name, field in (("RTO", "rto"), ("RTO", "client_rto"), ("RPO", "rpo")):
        if figure := document.get(field):
            basis = f": {figure['basis']}" if field == "client_rto" else ""
            objective = _format_seconds(figure["objective_seconds"])
            projected = ", projected" if figure.get("projected") else ""
            yield f"{name:>9}  {_format_seconds(figure['seconds'])}{projected} (objective {objective}){basis}"
    if whole := document.get("whole_store"):
        yield f"{'store':>9}  {_format_seconds(whole['seconds'])}, projected: {whole['basis']}"
    yield from (f"{'why':>9}  {text}" for text in document["failures"])


def _format_run(result: Mapping[str, Any]) -> tuple[str, ...]:
    projected = " projected" if result["sample"] and result["rto_seconds"] else ""
    figures = _format_seconds(result["rto_seconds"]) + projected, _format_seconds(result["rpo_seconds"])
    return (
        result["job"],
        format_utc(result["began_unix_ms"]),
        "live" if result["live"] else "scratch",
        result["result"],
        *figures,
    )


def _describe_canaries(status: Mapping[str, Any]) -> str:
    if not status["every_seconds"]:
        return "canaries are off"
    late = f"; OVERDUE since {format_utc(status['last_unix_ms'])}, see `dwctl worker list`" if status["overdue"] else ""
    return f"a canary is written every {_format_seconds(status['every_seconds'])}; {status['written']:,} so far{late}"


def _format_seconds(seconds: float | None) -> str:
    return "-" if seconds is None else format_duration(seconds) if seconds else "0 s"


def _parse_capped_duration(duration: str) -> int:
    return min(parse_duration(duration), 366 * DAY_SECONDS)


def _map_report_formats(paths: list[Path] | None) -> dict[Path, str]:
    """Maps each output file to the report format that its extension names. Raises InvalidArgument."""
    files = {path: path.suffix[1:].lower() for path in paths or ()}
    if not set(files.values()) <= FORMS.keys():
        raise InvalidArgument("drill.format", "the report file name must end in .json, .html or .pdf")
    return files
