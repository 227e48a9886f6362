"""dwctl compliance controls and report: show the current and past status of a compliance framework's controls.

A control is one requirement of a framework such as HIPAA or SOC 2.
"""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.files import convert_file_errors, replace_atomically
from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.formats.compliance import Framework, State, format_check_state
from dwd.base.formats.signed_reports import FORMS
from dwd.base.instants import parse_span
from dwd.base.units import counted, floor_percent, format_time_left
lazy from dwd.pb.admin.v1 import attestation_pb2 as pb

app = typer.Typer()
REPORT_SECONDS = 180.0
BucketOption = Annotated[str, typer.Option(help="Assess this bucket, instead of everywhere the framework is enabled.")]
FromOption = Annotated[
    str,
    typer.Option(
        "--from", help="Start time, such as 2026-01-01, 2026-01-01T22:00Z or 30d; default: 90 days before the end."
    ),
]
ToOption = Annotated[
    str,
    typer.Option("--to", help="End time, in the same format as --from. A date includes the whole day. Default: now."),
]


@app.command(epilog="Example: dwctl compliance controls hipaa --checked; dwctl compliance controls iso27001 A.8.13")
def controls(
    sink: Output,
    framework: Annotated[
        Framework | None, typer.Argument(help="The framework. If omitted, shows control counts for each framework.")
    ] = None,
    paragraph: Annotated[
        str, typer.Argument(help="Show this control in detail. Both numbering schemes are accepted.")
    ] = "",
    bucket: BucketOption = "",
    checked: Annotated[bool, typer.Option("--checked", help="Only controls that dwd can check.")] = False,
    context: ContextOption = None,
) -> None:
    """List a framework's controls, or show one with its checks and evidence."""
    with admin(context) as client:
        request = client.attestation_pb.ListControlsRequest(framework=framework, bucket=bucket)
        reply = client.ask(client.attestation.ListControls, request)
    if framework is None:
        sink.table(_build_counts_table(reply), as_document(reply))
        sink.note("yours: controls that software cannot attest, such as policies, training and premises")
        sink.note("to list the controls of one framework, run `dwctl compliance controls hipaa`")
        return
    assessment = reply.frameworks[0]
    for number, result in reversed(list(enumerate(assessment.controls))):
        if (checked and not result.control.checks) or (paragraph and not _matches_paragraph(result.control, paragraph)):
            del assessment.controls[number]
    if paragraph and not assessment.controls:
        hint = f"see `dwctl compliance controls {framework}`"
        raise NotFound("compliance.no_control", f"{framework.label} has no control {paragraph[:40]!r}", hint=hint)
    if paragraph:
        sink.print_result(
            as_document(reply),
            "\n\n".join("\n".join(_explain_control(result, assessment)) for result in assessment.controls),
        )
    else:
        sink.table(_build_controls_table(assessment), as_document(reply))
        sink.note(f"the scope is {assessment.scope}; each state covers only dwd's part of the control")


@app.command(epilog="Example: dwctl compliance report soc2 --from 2026-01-01 --to 2026-06-30 --pdf soc2.pdf")
def report(
    sink: Output,
    framework: Annotated[Framework, typer.Argument(help="The framework.")],
    since: FromOption = "",
    until: ToOption = "",
    bucket: BucketOption = "",
    pdf: Annotated[Path | None, typer.Option(help="Write the report to this file as a signed PDF.")] = None,
    out: Annotated[
        list[Path] | None,
        typer.Option("--out", help="Write the report to a signed .pdf, .html or .json file; repeatable."),
    ] = None,
    context: ContextOption = None,
) -> None:
    """Report the status of every control over a period. The report is input for an assessor, not an attestation."""
    times = parse_report_period(since, until)
    files = {path: path.suffix.lower().removeprefix(".") for path in out or ()} | ({pdf: "pdf"} if pdf else {})
    if not FORMS.keys() >= set(files.values()):
        hint = "rename the file"
        raise InvalidArgument("compliance.format", "the report file name must end in .pdf, .html or .json", hint=hint)
    with admin(context) as client:
        request = client.attestation_pb.GetComplianceReportRequest(
            framework=framework, bucket=bucket, formats=files.values(), **times
        )
        reply = client.ask(client.attestation.GetComplianceReport, request, seconds=REPORT_SECONDS)
    for path, form in files.items():
        with convert_file_errors(path), replace_atomically(path, mode=0o600) as stream:
            stream.writelines(file.content for file in reply.files if file.format == form)
    result = reply.report
    tables = [
        _build_period_table(result.assessment),
        *filter(lambda candidate: candidate.rows, [_build_violations_table(result.assessment)]),
    ]
    lines = [
        *_summarize_report(result),
        *_list_missing_factors(result.assessment),
        *(f"wrote {path}" for path in files),
    ]
    sink.page(lines, tables if sink.as_json or not files else (), as_document(result))


def parse_report_period(since: str, until: str) -> dict[str, int]:
    """Parses --from and --to into the time fields of a request. Raises InvalidArgument."""
    return parse_span(since, until, now_unix_ms())


def _list_missing_factors(assessment: pb.Assessment) -> list[str]:
    """Returns the line that counts the operators without a second factor, and one indented line for each."""
    samples = (sample for kind in assessment.evidence if kind.name == "second-factors" for sample in kind.samples)
    return [sample.text if sample.unix_ms else f"  {sample.text}" for sample in samples]


def _matches_paragraph(control: pb.Control, paragraph: str) -> bool:
    return paragraph.casefold() in {name.casefold() for name in (control.paragraph, *control.also)}


def _format_state(result: pb.ControlAssessment) -> str:
    return result.status.state if result.control.checks else "not assessed, yours"


def _build_counts_table(reply: pb.ListControlsReply) -> Table:
    states = (State.ENFORCED, State.VIOLATED, State.NOT_ASSESSED, State.NOT_APPLICABLE)
    columns: tuple[str | Column, ...] = (
        "framework",
        *(Column(name=state.value, is_number=True, rank=2 * (state is State.NOT_APPLICABLE)) for state in states),
        Column(name="yours", is_number=True),
        Column(name="scope", rank=1),
    )
    rows = []
    for assessment in reply.frameworks:
        counts = Counter(result.status.state if result.control.checks else "yours" for result in assessment.controls)
        rows.append((assessment.framework, *(str(counts[state]) for state in (*states, "yours")), assessment.scope))
    return table("frameworks", columns, rows)


def _build_controls_table(assessment: pb.Assessment) -> Table:
    columns = (
        "control",
        Column(name="state", is_state=True),
        "title",
        Column(name="also", rank=2),
        Column(name="checks", rank=1),
    )
    rows = (
        (
            result.control.paragraph,
            _format_state(result),
            result.control.title,
            *map(" ".join, (result.control.also, result.control.checks)),
        )
        for result in assessment.controls
    )
    return table("controls", columns, rows)


def _explain_control(result: pb.ControlAssessment, assessment: pb.Assessment) -> Iterator[str]:
    control = result.control
    yield f"{control.paragraph} {control.title}" + (f" ({control.kind})" if control.kind else "")
    yield control.text
    if control.also:
        yield f"{assessment.other_numbering}: {', '.join(control.also)}"
    yield f"applies when: {control.applies}"
    yield f"state: {_format_status(result.status) if control.checks else _format_state(result)}"
    yield from (
        f"{name}: {text}" for name, text in (("yours", control.yours), ("dwd provides", control.offered)) if text
    )
    for check in (check for check in assessment.checks if check.check in control.checks):
        yield f"check {check.check}: {_format_status(check.status)}"
        yield f"  {check.promise}"
        if check.proof:
            yield f"  self-test at {format_utc(check.tested_unix_ms)}: {check.proof}"
        yield f"  code: {', '.join(check.modules)}"
        yield f"  tests: {', '.join(check.tests)}"
    yield from (
        f"evidence {source.name}: `{source.command}`"
        for source in assessment.evidence
        if source.name in control.evidence
    )


def _format_status(status: pb.ControlStatus) -> str:
    return format_check_state(status.state, status.since_unix_ms, status.why)


def _summarize_report(result: pb.ComplianceReport) -> Iterator[str]:
    whole = result.assessment
    yield whole.standard
    yield (
        f"from {format_utc(result.period.from_unix_ms)} to {format_utc(result.period.to_unix_ms)}; "
        f"the scope is {whole.scope}"
    )
    checked = [entry for entry in whole.controls if entry.control.checks]
    for name, states in (
        ("at the end", Counter(entry.status.state for entry in checked)),
        ("over the period", Counter(entry.course.state for entry in checked)),
    ):
        counts = (f"{count} {state}" for state, count in states.most_common())
        yield f"{name}: {', '.join((*counts, f'{len(whole.controls) - len(checked)} yours'))}"
    if result.gaps:
        length = format_time_left(sum(gap.to_unix_ms - gap.from_unix_ms for gap in result.gaps) / 1000)
        gaps = counted(len(result.gaps) + result.gaps_omitted, "gap")
        yield f"the history has {gaps} totaling {'more than ' * bool(result.gaps_omitted)}{length}"
    yield result.notice


def _build_period_table(assessment: pb.Assessment) -> Table:
    columns = (
        "control",
        Column(name="at the end", is_state=True),
        Column(name="period", is_state=True),
        Column(name="enforced", is_number=True),
        Column(name="violations", is_number=True, rank=1),
        Column(name="title", rank=2),
    )

    def format_history(result: pb.ControlAssessment) -> tuple[str, ...]:
        if not result.control.checks:
            return "-", "-", "-"
        return (
            result.course.state,
            f"{floor_percent(result.course.enforced_share, 2):g}%",
            str(result.course.violations),
        )

    rows = (
        (result.control.paragraph, _format_state(result), *format_history(result), result.control.title)
        for result in assessment.controls
    )
    return table("controls", columns, rows)


def _build_violations_table(assessment: pb.Assessment) -> Table:
    lapses = sorted(
        (lapse.period.from_unix_ms, lapse.period.to_unix_ms, result.check, lapse.why)
        for result in assessment.checks
        for lapse in result.exceptions
        if lapse.state == State.VIOLATED
    )
    rows = (
        (check, format_utc(start), format_time_left((end - start) / 1000), why) for start, end, check, why in lapses
    )
    return table("violations", ("violated", "since", Column(name="for", is_number=True, rank=1), "why"), rows)
