"""dwctl drill: rehearsing disasters, and the reports of that."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import asdict
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from dwctl.files import blaming
from dwctl.invocation import Form
from dwctl.jobs import ForcibleJobFlags, follow_job, given, job_arguments, run_job, start_job
from dwctl.output import Output, confirm, print_exact
from dwctl.plans import PLAN_SECONDS, plan_lines
from dwctl.session import Client, ContextOption, YesFlag, admin, as_document
from dwctl.tables import Column, table, when
from dwd.base.errors import Corrupt, InvalidArgument, OutcomeUnknown
from dwd.base.formats.signed_reports import FORMS, signature_of
from dwd.base.frozen import frozen
from dwd.base.quantities import parse_duration
from dwd.base.units import DAY_SECONDS, format_duration
from dwd.base.user_files import read_bytes, read_keys

app = typer.Typer(no_args_is_help=True)
KIND = "drill.run"
ScenarioArgument = Annotated[str, typer.Argument(help="Scenario name from `dwctl drill list`.")]
RepoOption = Annotated[str, typer.Option(help="The repository to restore from; required if there are several.")]
PolicyOption = Annotated[str, typer.Option(help="The policy whose backups are restored.")]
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
    """What a drill acts on, and the limits that it must keep."""

    node: Annotated[str, typer.Option(help="node-loss: drain this REAL node instead of killing a scratch node.")] = ""
    region: Annotated[
        str, typer.Option(help="region-failover: move the clients of this REAL region here and back.")
    ] = ""
    rto: Annotated[str, typer.Option(help="Maximum recovery time for the drill to pass, such as 15m.")] = ""
    rpo: Annotated[str, typer.Option(help="Maximum window of lost writes for the drill to pass, such as 30s.")] = ""
    timeout: Annotated[str, typer.Option(help="Abort the drill after this time, such as 2h.")] = ""


@app.command("list", epilog="Example: dwctl drill list")
def list_(client: Client, sink: Output) -> None:
    """List drill scenarios with their latest results and schedules."""
    found = as_document(client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest()))
    columns = ("scenario", *_RUN_COLUMNS, Column(name="next", rank=3), Column(name="does", rank=4))
    never = ("-",) * len(_RUN_COLUMNS)
    rows = (
        (one["name"], *(_row(one["runs"][-1]) if one["runs"] else never), when(one["due_unix_ms"]), one["does"])
        for one in found["scenarios"]
    )
    sink.table(table("drills", columns, rows), found)
    for line in (
        *(f"{one['name']} did not start on schedule: {one['trouble']}" for one in found["scenarios"] if one["trouble"]),
        *(f"running: {job}" for job in found["running"]),
        *(f"injected: {what}" for what in found["injected"]),
        _canaries(found["canaries"]),
        *([f"signer: {found['signer']}"] if found["signer"] else []),
    ):
        sink.note(line)


@app.command(epilog="Example: dwctl drill run full-restore --rto 30m --out restore.pdf")
def run(
    sink: Output,
    flags: ForcibleJobFlags,
    scenario: ScenarioArgument,
    repo: RepoOption = "",
    policy: PolicyOption = "",
    at: Annotated[
        str, typer.Option(help="point-in-time: the time to restore; default: the latest archived time.")
    ] = "",
    identity: Annotated[Path | None, typer.Option(help="key-loss: the escrow identity file.")] = None,
    conditions: Conditions = Conditions(),
    out: OutOption = None,
    context: ContextOption = None,
) -> None:
    """Run a drill and print its report. Exits 1 unless it passes. Only --node and --region affect the real cluster."""
    arguments = given(scenario=scenario, repo=repo, policy=policy, at=at, **asdict(conditions))
    arguments = job_arguments(KIND, arguments, sink)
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
    files = _files(out)
    with blaming(str(identity), code="drill.file"):
        secret = read_keys(identity, required=True) if identity else None
    with admin(context) as client:
        if flags.dry_run:
            run_job(client, sink, KIND, arguments, flags)
            return
        agreed = _agree(client, sink, arguments, "continue?", yes=flags.yes, force=flags.force)
        job = start_job(client, sink, KIND, arguments, force=flags.force, agreed="" if flags.yes else agreed)
        if secret is not None:
            request = client.drills_pb.LendDrillIdentityRequest(job=job, identity=secret)
            client.change(client.drills.LendDrillIdentity, request)
        if not flags.wait:
            sink.value({"job": job}, job)
            return
        ended = follow_job(client, sink, job)
        _show(client, sink, job, files)
    if ended.state != "done":
        raise typer.Exit(1)


@app.command(epilog="Example: dwctl drill schedule full-restore '0 3 * * 0' --zone Europe/Berlin")
def schedule(
    client: Client,
    sink: Output,
    scenario: ScenarioArgument,
    cron: Annotated[str, typer.Argument(help="daily, weekly, monthly, a five-field cron expression, or off.")],
    zone: Annotated[str, typer.Option(help="The time zone.")] = "UTC",
    window: Annotated[str, typer.Option(help="Skip a run that cannot start within this time.")] = "2h",
    repo: RepoOption = "",
    policy: PolicyOption = "",
    conditions: Conditions = Conditions(),
    yes: YesFlag = False,
) -> None:
    """Run a drill on a schedule. The safety checks are repeated before each run."""
    arguments = given(scenario=scenario, repo=repo, policy=policy, **asdict(conditions))
    arguments = job_arguments(KIND, arguments, sink)
    request = client.drills_pb.ScheduleDrillRequest(scenario=scenario, zone=zone, arguments=arguments)
    if cron != "off":
        request.cron, request.window_seconds = cron, _bounded(window)
        _agree(client, sink, arguments, "run this drill unattended?", yes=yes, force=False)
    found = client.change(client.drills.ScheduleDrill, request)
    text = f"runs next at {when(found.due_unix_ms)}" if found.cron else "is not scheduled"
    sink.value(as_document(found), f"{scenario} {text}")


@app.command(epilog="Example: dwctl drill report j142 --out j142.pdf")
def report(
    sink: Output,
    drill: Annotated[str, typer.Argument(help="A drill job, or a scenario name for its latest report.")],
    out: OutOption = None,
    context: ContextOption = None,
) -> None:
    """Show a drill report, or write it to signed files."""
    with admin(context) as client:
        _show(client, sink, drill, _files(out))


@app.command(epilog="Example: dwctl drill check j142.pdf --signer 5f0c...")
def check(
    sink: Output,
    file: Annotated[Path, typer.Argument(help="A report in any format.")],
    signer: Annotated[str, typer.Option(help="The signer key from `dwctl drill list`. Never take it from the report.")],
) -> None:
    """Verify the signature of a report. No cluster is needed."""
    from dwd.base.signatures import is_signed

    if not re.fullmatch("[0-9a-fA-F]{64}", signer):
        raise InvalidArgument("drill.signer", "--signer must be 64 hexadecimal digits", hint="see `dwctl drill list`")
    with blaming(file, code="drill.file"):
        content = read_bytes(file)
    if not is_signed(bytes.fromhex(signer), *signature_of(content)):
        message = f"{file} was altered or signed with a different key"
        raise Corrupt("drill.signature", message, hint="download it again with `dwctl drill report`")
    sink.value({"file": str(file), "signer": signer}, f"intact: {file} is signed by the specified key")


@app.command(epilog="Example: dwctl drill compare full-restore --last 5")
def compare(
    client: Client,
    sink: Output,
    scenario: ScenarioArgument,
    last: Annotated[int, typer.Option(min=1, help="Number of runs to show.")] = 12,
) -> None:
    """Compare the runs of a scenario. Each RTO is compared with the previous run on the same kind of cluster."""
    found = client.ask(client.drills.ListDrills, client.drills_pb.ListDrillsRequest(scenario=scenario))
    runs = [as_document(one) for one in found.scenarios[0].runs]
    earlier: dict[tuple[bool, str], float] = {}
    for one in runs:
        before, now = earlier.get(alike := (one["live"], one["repo"])), one["rto_seconds"]
        one["rto_change"] = now / before - 1 if now and before else None
        earlier[alike] = now or before or 0.0
    rows = ((*_row(one), "-" if one["rto_change"] is None else f"{one['rto_change']:+.0%}") for one in runs[-last:])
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
        found = client.change(client.drills.StopDrills, client.drills_pb.StopDrillsRequest(job=drill))
    if found.injected:
        message = f"stopped, but still reverting: {'; '.join(found.injected)}"
        raise OutcomeUnknown(
            "drill.undoing", message, hint="cleanup continues in the background; see `dwctl drill list`"
        )
    text = f"stopped {', '.join(found.stopped)}" if found.stopped else "no drill is running"
    sink.value(as_document(found), f"{text}; no injected faults remain")


@app.command(epilog="Example: dwctl drill canary on --every 10s")
def canary(
    client: Client,
    sink: Output,
    switch: Annotated[Switch, typer.Argument(help="on or off.")],
    every: Annotated[
        str, typer.Option(help="Interval between writes. This is also the precision of the measured RPO.")
    ] = "10s",
) -> None:
    """Turn canary writes on or off.

    Objects with known content are written continuously to the bucket dwd-canary, and are used to verify restores.
    """
    request = client.drills_pb.SetCanariesRequest(every_seconds=_bounded(every) if switch is Switch.ON else 0)
    found = as_document(client.change(client.drills.SetCanaries, request))
    sink.value(found, _canaries(found))


def _agree(client: Client, sink: Output, arguments: Mapping[str, str], question: str, *, yes: bool, force: bool) -> str:
    """Shows the scope and asks. Returns the plan's hash."""
    request = client.jobs_pb.PlanJobRequest(kind=KIND, arguments=arguments, force=force)
    plan = client.ask(client.jobs.PlanJob, request, seconds=PLAN_SECONDS)
    for line in plan_lines(plan):
        (sink if yes else sink.for_question()).note(line)
    confirm(f"{arguments.get('scenario')}: {question}", yes=yes)
    return str(plan.hash)


def _show(client: Client, sink: Output, drill: str, files: Mapping[Path, str]) -> None:
    request = client.drills_pb.GetDrillReportRequest
    found = client.ask(client.drills.GetDrillReport, request(drill=drill))
    report = json.loads(found.content)
    if sink.form is Form.JSON:
        print_exact(found.content.decode().rstrip())  # it is signed as it stands
    else:
        sink.value(report, "" if sink.as_json else "\n".join(_lines(report)))
    for path, form in files.items():
        try:
            path.write_bytes(client.ask(client.drills.GetDrillReport, request(drill=found.job, format=form)).content)
        except OSError as error:
            hint = f"choose another file: `dwctl drill report {found.job} --out FILE`"
            raise InvalidArgument("drill.file", f"cannot write {path}: {error.strerror}", hint=hint) from error
        sink.note(f"wrote {path}")


def _lines(found: Mapping[str, Any]) -> Iterator[str]:
    where = "the live cluster" if found["live"] else "a scratch cluster"
    yield f"{found['job']}  {found['scenario']} on {where}: {found['result'].upper()}"
    for event in found["timeline"]:
        yield f"{(event['unix_ms'] - found['began_unix_ms']) / 1000:7.1f} s  {event['text']}"
    for one in found["proof"]:
        yield f"{'passed' if one['holds'] else 'FAILED':>9}  {one['claim']}: {one['evidence']}"
    for name, field in (("RTO", "rto"), ("RTO", "client_rto"), ("RPO", "rpo")):
        if figure := found.get(field):
            how = f": {figure['basis']}" if field == "client_rto" else ""
            yield f"{name:>9}  {_span(figure['seconds'])} (objective {_span(figure['objective_seconds'])}){how}"
    yield from (f"{'why':>9}  {text}" for text in found["failures"])


def _row(one: Mapping[str, Any]) -> tuple[str, ...]:
    figures = _span(one["rto_seconds"]), _span(one["rpo_seconds"])
    return one["job"], when(one["began_unix_ms"]), "live" if one["live"] else "scratch", one["result"], *figures


def _canaries(found: Mapping[str, Any]) -> str:
    if not found["every_seconds"]:
        return "canaries are off"
    late = f"; OVERDUE since {when(found['last_unix_ms'])}, see `dwctl worker list`" if found["overdue"] else ""
    return f"a canary is written every {_span(found['every_seconds'])}; {found['written']:,} so far{late}"


def _span(seconds: float | None) -> str:
    return "-" if seconds is None else format_duration(seconds) if seconds else "0 s"


def _bounded(duration: str) -> int:
    return min(parse_duration(duration), 366 * DAY_SECONDS)


def _files(paths: list[Path] | None) -> dict[Path, str]:
    files = {path: path.suffix[1:].lower() for path in paths or ()}
    if not set(files.values()) <= FORMS.keys():
        raise InvalidArgument("drill.format", "the report file name must end in .json, .html or .pdf")
    return files
