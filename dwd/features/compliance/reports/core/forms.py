"""Lays out a report in the format that is customary for its compliance framework.

A HIPAA report is a list of safeguards. A PCI-DSS report follows the attestation of compliance (AoC). A SOC 2 report
follows the Type II format, and an ISO 27001 report follows the statement of applicability (SoA). All of them end with
the same appendices.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from itertools import groupby

from dwd.base.formats.compliance import Framework, State, format_check_state
from dwd.base.frozen import frozen
from dwd.base.reports.sheet import Section, Sheet
from dwd.base.units import counted, floor_percent, format_time, format_time_left
from dwd.features.compliance.reports.core.report import (
    CheckResult,
    ControlResult,
    Period,
    PeriodResult,
    Report,
    Sample,
)

_STATES = {state: state.value for state in State}
_FINDINGS = _STATES | {State.ENFORCED: "in place", State.VIOLATED: "not in place", State.NOT_ASSESSED: "not tested"}
_YOURS = "not assessed, yours"
_MEANING = (
    "A check is enforced when its probe finds no problem and its self-test, an attempt at the forbidden "
    "action, was rejected. A control takes the state of its worst check, and a period takes its worst state "
    "at any time. States cover only dwd's part of a control. Your responsibilities are marked as yours."
)


@frozen
class _Form:
    """The layout of a report. `head` has the column titles, and `to_complete` the lines filled in by hand."""

    title: str
    head: tuple[str, ...]
    words: dict[State, str]
    opening: Callable[[Report], Iterable[Section]] = lambda _: ()
    to_complete: tuple[str, ...]


def lay_out_report(report: Report, signer: str) -> Sheet:
    assessment = report.assessment
    form = _FORMS[assessment.framework]
    return Sheet(
        title=form.title,
        verdict=_format_verdict(report),
        summary=f"{report.notice} {_MEANING}",
        sections=(
            _render_scope(report, signer),
            _render_summary(report, form),
            *form.opening(report),
            _render_exceptions(report),
            _render_gaps(report),
            *(_render_controls(title, results, form, report) for title, results in _group_controls(report)),
            _render_checks(report),
            _render_evidence(report),
            _render_manual_fields(form),
        ),
        footer=f"{assessment.framework.label}, {report.period}. Input for an assessor; not an attestation.",
    )


def _format_verdict(report: Report) -> str:
    """Describes the worst state of the period, without claiming compliance."""
    states = Counter(
        result.course.state for result in report.assessment.controls if result.course and result.control.checks
    )
    if states[State.VIOLATED]:
        return f"{counted(states[State.VIOLATED], 'control')} violated"
    if states[State.NOT_ASSESSED]:
        partly_enforced = any(result.course and result.course.enforced_share for result in report.assessment.checks)
        return "assessed in part" if partly_enforced else "not assessed"
    return "no exceptions"


def _render_scope(report: Report, signer: str) -> Section:
    assessment, origin = report.assessment, report.origin
    rows = (
        ("Standard", assessment.standard),
        ("Period", f"{report.period} ({_format_length(report.period)})"),
        ("System", f"Storage cluster {origin.cluster}, running dwd {origin.version}"),
        ("Current scope", assessment.scope),
        ("Applies when", _find_usual_applicability(report)),
        ("Generated", f"{format_time(origin.made_unix_ms)} for {origin.by}"),
        ("Signed by", signer),
    )
    return Section("Scope", (16, 84), (), rows)


def _render_summary(report: Report, form: _Form) -> Section:
    controls = report.assessment.controls
    checked = [result for result in controls if result.control.checks]
    at_end = Counter(result.status.state for result in checked)
    over_period = Counter(result.course.state for result in checked if result.course)
    rows = [(form.words[state], str(at_end[state]), str(over_period[state])) for state in reversed(State)]
    yours = str(len(controls) - len(checked))
    rows.append((_YOURS, yours, yours))
    return Section("Summary", (30, 35, 35), ("Controls", "At the end of the period", "Over the whole period"), rows)


def _render_requirements(report: Report) -> Iterator[Section]:
    """Yields the table of the twelve PCI-DSS requirements.

    No requirement is reported as fully in place, because each has parts that are left to the user.
    """
    states = (State.ENFORCED, State.VIOLATED, State.NOT_APPLICABLE, State.NOT_ASSESSED)
    rows = []
    for title, results in _group_controls(report):
        counts = Counter(result.status.state for result in results)
        rows.append((title, *(str(counts[state] or "-") for state in states)))
    head = ("Requirement", *(_FINDINGS[state].capitalize() for state in states))
    note = 'The figures count sections at the end of the period. "In place" applies only to dwd\'s part.'
    yield Section("Findings by requirement", (40, 15, 15, 15, 15), head, rows, note=note)


def _render_exceptions(report: Report) -> Section:
    assessment = report.assessment
    lapses = [(lapse, result.check) for result in assessment.checks for lapse in result.exceptions]
    checks_by_lapse: dict[tuple[bool, int, int, State, str], list[str]] = {}
    for lapse, check in lapses:
        key = lapse.state is not State.VIOLATED, lapse.period.from_unix_ms, lapse.period.to_unix_ms
        checks_by_lapse.setdefault((*key, lapse.state, lapse.why), []).append(check)
    rows = [
        (
            state,
            _format_times(Period(from_unix_ms=start, to_unix_ms=end), report),
            _format_affected(checks, report),
            why,
        )
        for (_, start, end, state, why), checks in sorted(checks_by_lapse.items())
    ]
    omitted = sum(result.exceptions_omitted for result in assessment.checks)
    note = "Periods in which a check was violated or could not be assessed." + _format_omitted(omitted)
    head = ("State", "When", "Checks and controls", "Reason")
    return Section("Exceptions", (13, 23, 29, 35), head, rows or [("none", "", "", "")], note=note)


def _format_affected(checks: list[str], report: Report) -> str:
    assessment = report.assessment
    if len(checks) == len(assessment.checks):
        return "all"
    paragraphs = (
        result.control.paragraph for result in assessment.controls if set(checks) & set(result.control.checks)
    )
    return f"{', '.join(checks)}\n{', '.join(paragraphs)}"


def _render_gaps(report: Report) -> Section:
    rows = [(format_time(gap.from_unix_ms), format_time(gap.to_unix_ms), _format_length(gap)) for gap in report.gaps]
    note = "No results were recorded for one or more checks in these periods. They count as not assessed."
    return Section(
        "Gaps", (35, 35, 30), ("From", "To", "Length"), rows, note=note + _format_omitted(report.gaps_omitted)
    )


def _find_usual_applicability(report: Report) -> str:
    return Counter(result.control.applies for result in report.assessment.controls).most_common(1)[0][0]


def _group_controls(report: Report) -> Iterator[tuple[str, list[ControlResult]]]:
    for title, results in groupby(report.assessment.controls, key=lambda result: result.control.group):
        yield title, list(results)


def _render_controls(title: str, results: list[ControlResult], form: _Form, report: Report) -> Section:
    usual, rows = _find_usual_applicability(report), []
    for result in results:
        control = result.control
        kind = control.kind and f" ({control.kind})"
        also = ", ".join(control.also) and f"{report.assessment.other_numbering}: {', '.join(control.also)}"
        applies = f"Applies when: {control.applies}" if control.applies != usual else ""
        text = _join_lines(f"{control.title}{kind}. {control.text}", applies, also)
        rows.append((control.paragraph, text, *_format_finding(result, form, report.assessment.framework)))
    wide = max(len(result.control.paragraph) for result in report.assessment.controls) > len("12.10.10")
    return Section(title, (18, 30, 14, 38) if wide else (9, 34, 14, 43), form.head, rows)


def _format_finding(result: ControlResult, form: _Form, framework: Framework) -> tuple[str, str]:
    """Returns a control's state and the basis for it. A SOC 2 Type II report uses the state over the whole period."""
    control = result.control
    evidence = ", ".join(control.evidence) and f"Evidence: {', '.join(control.evidence)}."
    if not control.checks or result.course is None:
        return _YOURS, _join_lines(control.offered.replace("`", ""), evidence)
    state = result.course.state if framework is Framework.SOC2 else result.status.state
    return form.words[state], _join_lines(
        f"At the end: {format_check_state(result.status.state, result.status.since_unix_ms, result.status.why)}.",
        f"Over the period: {_describe_period_result(result.course)}.",
        f"Checks: {', '.join(control.checks)}.",
        evidence,
        f"Your responsibility: {control.yours}",
    )


def _render_checks(report: Report) -> Section:
    rows = [(result.check, result.status.state, _describe_check(result)) for result in report.assessment.checks]
    note = (
        "The last self-test may be later than the period. Checks are probed every 30 seconds, and a gap of less than "
        "2 minutes (15 minutes before release 1.2) may be missing. The states come from the cluster's metadata, which "
        "is not authenticated. They were compared with the audit log, except as noted on the first page, and "
        "differences are listed as exceptions. The comparison does not cover the current scope, the last self-test, "
        "the stored reasons, or when a gap or a period without the framework started."
    )
    return Section("Checks", (25, 14, 61), ("Check", "At the end", "Description and implementation"), rows, note=note)


def _describe_check(result: CheckResult) -> str:
    tested = (
        f"Last self-test, {format_time(result.tested_unix_ms)}: {result.proof}."
        if result.proof
        else "No self-test passed."
    )
    course = f"Over the period: {_describe_period_result(result.course)}." if result.course else ""
    return _join_lines(
        result.promise, course, tested, f"Code: {', '.join(result.modules)}", f"Tests: {', '.join(result.tests)}"
    )


def _render_evidence(report: Report) -> Section:
    rows = [
        (
            evidence.name,
            _join_lines(evidence.about, f"Path in the package: {evidence.path}", evidence.command),
            _join_lines(*map(_format_sample, evidence.samples)) or "None.",
        )
        for evidence in report.assessment.evidence
    ]
    note = (
        "Samples are the most recent in the period, not a random selection. Events from a canary are the "
        "cluster's self-tests. An evidence package contains the complete data."
    )
    return Section("Evidence", (15, 35, 50), ("Name", "Description", "Samples"), rows, note=note)


def _format_sample(sample: Sample) -> str:
    return f"{format_time(sample.unix_ms)} {sample.text}" if sample.unix_ms else f"({sample.text})"


def _render_manual_fields(form: _Form) -> Section:
    rows = [(line, "") for line in form.to_complete]
    return Section("To be completed manually", (55, 45), (), rows, note="dwd cannot provide these statements.")


def _describe_period_result(course: PeriodResult) -> str:
    if course.state is State.NOT_APPLICABLE:
        return course.state
    if course.enforced_share == 1:
        return "enforced throughout"
    violated = f", violated {counted(course.violations, 'time')}" if course.violations else ""
    return f"enforced for {floor_percent(course.enforced_share, 2):g}% of the time{violated}"


def _format_times(period: Period, report: Report) -> str:
    end = "the end" if period.to_unix_ms == report.period.to_unix_ms else format_time(period.to_unix_ms)
    return f"{format_time(period.from_unix_ms)}\nto {end}\n{_format_length(period)}"


def _format_length(period: Period) -> str:
    return format_time_left(period.length_ms / 1000)


def _format_omitted(count: int) -> str:
    return f" {count:,} more are omitted here and included in an evidence package." if count else ""


def _join_lines(*lines: str) -> str:
    return "\n".join(filter(None, lines))


_FORMS = {
    Framework.HIPAA: _Form(
        title="HIPAA safeguards",
        head=("Paragraph", "Safeguard", "State", "Basis"),
        words=_STATES,
        to_complete=(
            "Covered entity or business associate",
            "Decisions on addressable specifications",
            "Security official, date and signature",
        ),
    ),
    Framework.PCI: _Form(
        title="PCI-DSS, in AoC format",
        head=("Section", "Requirement", "Finding", "Basis"),
        words=_FINDINGS,
        opening=_render_requirements,
        to_complete=(
            "Assessed entity and its business",
            "Cardholder data environment and its sites",
            "Third-party service providers",
            "Result of the assessment",
            "Action plan for requirements not in place",
            "Executive officer, date and signature",
            "Assessor, date and signature",
        ),
    ),
    Framework.SOC2: _Form(
        title="SOC 2, in Type II format",
        head=("Criterion", "Requirement", "Whole period", "Tests and results"),
        words=_STATES,
        to_complete=(
            "Service organization",
            "System description",
            "Management's assertion",
            "Service auditor's opinion",
        ),
    ),
    Framework.ISO27001: _Form(
        title="ISO 27001, in SoA format",
        head=("Control", "Requirement", "State", "Implementation"),
        words=_STATES,
        to_complete=(
            "Organization and ISMS scope",
            "Justification for included controls, based on risk treatment",
            "Excluded controls, with justification (dwd excludes none)",
            "Approval, date and version",
        ),
    ),
}
