"""dwctl compliance controls and report: the paragraphs of a framework, and how each stands or fared."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.credentials import now_unix_ms
from dwctl.files import blaming, replacing
from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.formats.compliance import Framework, State, state_words
from dwd.base.formats.signed_reports import FORMS
from dwd.base.instants import parse_span
from dwd.base.units import counted, percent_down, time_left

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import attestation_pb2 as pb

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
        found = client.ask(client.attestation.ListControls, request)
    if framework is None:
        sink.table(_counts_table(found), as_document(found))
        sink.note("yours: controls that software cannot attest, such as policies, training and premises")
        sink.note("to list the controls of one framework, run `dwctl compliance controls hipaa`")
        return
    whole = found.frameworks[0]
    for number, one in reversed(list(enumerate(whole.controls))):
        if (checked and not one.control.checks) or (paragraph and not _is_named(one.control, paragraph)):
            del whole.controls[number]
    if paragraph and not whole.controls:
        hint = f"see `dwctl compliance controls {framework}`"
        raise NotFound("compliance.no_control", f"{framework.label} has no control {paragraph[:40]!r}", hint=hint)
    if paragraph:
        sink.value(as_document(found), "\n\n".join("\n".join(_explanation_lines(one, whole)) for one in whole.controls))
    else:
        sink.table(_controls_table(whole), as_document(found))
        sink.note(f"the scope is {whole.scope}; each state covers only dwd's part of the control")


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
    times = period(since, until)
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
        with blaming(path), replacing(path, mode=0o600) as stream:
            stream.writelines(one.content for one in reply.files if one.format == form)
    found = reply.report
    tables = [_period_table(found.assessment), *filter(lambda one: one.rows, [_exceptions_table(found.assessment)])]
    lines = [*_heading(found), *(f"wrote {path}" for path in files)]
    sink.page(lines, tables if sink.as_json or not files else (), as_document(found))


def period(since: str, until: str) -> dict[str, int]:
    """Returns the fields of a request. Raises InvalidArgument."""
    return parse_span(since, until, now_unix_ms())


def _is_named(control: pb.Control, paragraph: str) -> bool:
    return paragraph.casefold() in {name.casefold() for name in (control.paragraph, *control.also)}


def _state(one: pb.ControlAssessment) -> str:
    return one.status.state if one.control.checks else "not assessed, yours"


def _counts_table(found: pb.ListControlsReply) -> Table:
    states = (State.ENFORCED, State.VIOLATED, State.NOT_ASSESSED, State.NOT_APPLICABLE)
    columns: tuple[str | Column, ...] = (
        "framework",
        *(Column(name=state.value, is_number=True, rank=2 * (state is State.NOT_APPLICABLE)) for state in states),
        Column(name="yours", is_number=True),
        Column(name="scope", rank=1),
    )
    rows = []
    for whole in found.frameworks:
        counts = Counter(one.status.state if one.control.checks else "yours" for one in whole.controls)
        rows.append((whole.framework, *(str(counts[state]) for state in (*states, "yours")), whole.scope))
    return table("frameworks", columns, rows)


def _controls_table(whole: pb.Assessment) -> Table:
    columns = (
        "control",
        Column(name="state", is_state=True),
        "title",
        Column(name="also", rank=2),
        Column(name="checks", rank=1),
    )
    rows = (
        (one.control.paragraph, _state(one), one.control.title, *map(" ".join, (one.control.also, one.control.checks)))
        for one in whole.controls
    )
    return table("controls", columns, rows)


def _explanation_lines(one: pb.ControlAssessment, whole: pb.Assessment) -> Iterator[str]:
    control = one.control
    yield f"{control.paragraph} {control.title}" + (f" ({control.kind})" if control.kind else "")
    yield control.text
    if control.also:
        yield f"{whole.other_numbering}: {', '.join(control.also)}"
    yield f"applies when: {control.applies}"
    yield f"state: {_status(one.status) if control.checks else _state(one)}"
    yield from (
        f"{name}: {text}" for name, text in (("yours", control.yours), ("dwd provides", control.offered)) if text
    )
    for check in (check for check in whole.checks if check.check in control.checks):
        yield f"check {check.check}: {_status(check.status)}"
        yield f"  {check.promise}"
        if check.proof:
            yield f"  self-test at {when(check.tested_unix_ms)}: {check.proof}"
        yield f"  code: {', '.join(check.modules)}"
        yield f"  tests: {', '.join(check.tests)}"
    yield from (f"evidence {its.name}: `{its.command}`" for its in whole.evidence if its.name in control.evidence)


def _status(status: pb.ControlStatus) -> str:
    return state_words(status.state, status.since_unix_ms, status.why)


def _heading(found: pb.ComplianceReport) -> Iterator[str]:
    whole = found.assessment
    yield whole.standard
    yield f"from {when(found.period.from_unix_ms)} to {when(found.period.to_unix_ms)}; the scope is {whole.scope}"
    checked = [one for one in whole.controls if one.control.checks]
    for name, states in (
        ("at the end", Counter(one.status.state for one in checked)),
        ("over the period", Counter(one.course.state for one in checked)),
    ):
        counts = (f"{count} {state}" for state, count in states.most_common())
        yield f"{name}: {', '.join((*counts, f'{len(whole.controls) - len(checked)} yours'))}"
    if found.gaps:
        length = time_left(sum(gap.to_unix_ms - gap.from_unix_ms for gap in found.gaps) / 1000)
        gaps = counted(len(found.gaps) + found.gaps_omitted, "gap")
        yield f"the history has {gaps} totaling {'more than ' * bool(found.gaps_omitted)}{length}"
    yield found.notice


def _period_table(whole: pb.Assessment) -> Table:
    columns = (
        "control",
        Column(name="at the end", is_state=True),
        Column(name="period", is_state=True),
        Column(name="enforced", is_number=True),
        Column(name="violations", is_number=True, rank=1),
        Column(name="title", rank=2),
    )

    def course(one: pb.ControlAssessment) -> tuple[str, ...]:
        if not one.control.checks:
            return "-", "-", "-"
        return one.course.state, f"{percent_down(one.course.enforced_share, 2):g}%", str(one.course.violations)

    rows = ((one.control.paragraph, _state(one), *course(one), one.control.title) for one in whole.controls)
    return table("controls", columns, rows)


def _exceptions_table(whole: pb.Assessment) -> Table:
    lapses = sorted(
        (lapse.period.from_unix_ms, lapse.period.to_unix_ms, one.check, lapse.why)
        for one in whole.checks
        for lapse in one.exceptions
        if lapse.state == State.VIOLATED
    )
    rows = ((check, when(start), time_left((end - start) / 1000), why) for start, end, check, why in lapses)
    return table("violations", ("violated", "since", Column(name="for", is_number=True, rank=1), "why"), rows)
