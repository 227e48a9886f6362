"""Builds assessments and reports from a catalog of compliance controls and the history of their checks.

An assessment gives the state of each control at one moment, and a report gives it over a period.

Invariants: a control has the state of its worst check. The state over a period is the worst state at any moment in that
period. A moment without data counts as not assessed.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import takewhile

from dwd.base.formats.compliance import CheckId, Framework, State
from dwd.features.compliance.enforcement.core.catalogue import CHECKS
from dwd.features.compliance.enforcement.core.history import CheckStatus, StatePeriod
from dwd.features.compliance.reports.core.controls import Library
from dwd.features.compliance.reports.core.report import (
    Assessment,
    CheckResult,
    ControlResult,
    EvidenceResult,
    Lapse,
    Origin,
    Period,
    PeriodResult,
    Report,
    Sample,
    Status,
)

LISTED_MAX = 100
"""The most gaps that a report lists, and also the most exceptions that it lists for each check.

A gap is a period without a recorded result. An exception is a period in which a check was violated or could not be
assessed. An evidence package contains all gaps and exceptions.
"""
YOURS = Status(state=State.NOT_ASSESSED, why="yours")
_RANK = list(State).index
_LAPSED = (State.NOT_ASSESSED, State.VIOLATED)
_UNKNOWN = Status(state=State.NOT_ASSESSED, why="nothing was recorded")


def build_assessment(
    library: Library, framework: Framework, scope: str, standings: Iterable[CheckStatus]
) -> Assessment:
    """Returns the current status of the controls."""
    catalogue, statuses = library.catalogues[framework], {status.check: status for status in standings}
    used_checks = {check for control in catalogue.controls for check in control.checks}
    checks = {
        check: _build_check_result(library, check, statuses.get(check)) for check in CheckId if check in used_checks
    }
    used_evidence = {name for control in catalogue.controls for name in control.evidence}
    return Assessment(
        framework=framework,
        standard=catalogue.standard,
        other_numbering=catalogue.other_numbering,
        scope=scope,
        controls=tuple(
            ControlResult(control=control, status=_combine_statuses(control.checks, checks))
            for control in catalogue.controls
        ),
        checks=tuple(checks.values()),
        evidence=tuple(
            EvidenceResult(name=name, about=evidence.about, path=evidence.path, command=evidence.command)
            for name, evidence in library.evidence.items()
            if name in used_evidence
        ),
    )


def build_period_report(
    now: Assessment,
    history: Mapping[CheckId, Sequence[StatePeriod]],
    samples: Mapping[str, tuple[Sample, ...]],
    *,
    period: Period,
    origin: Origin,
) -> Report:
    """Builds a report for the period from the current assessment, the history of checks and samples of evidence."""
    spans = {result.check: list(clip_and_fill_gaps(history.get(result.check, ()), period)) for result in now.checks}
    checks = {result.check: _assess_over_period(result, spans[result.check], period) for result in now.checks}
    controls = tuple(
        replace(
            result,
            status=_combine_statuses(result.control.checks, checks),
            course=period_result([span for check in result.control.checks for span in spans[check]], period),
        )
        for result in now.controls
    )
    evidence = tuple(replace(result, samples=samples.get(result.name, ())) for result in now.evidence)
    gaps = merge_periods(span for check_spans in spans.values() for span in check_spans if span.gap)
    longest = sorted(gaps, key=lambda gap: gap.length_ms)[-LISTED_MAX:]
    return Report(
        origin=origin,
        period=period,
        gaps=tuple(sorted(longest, key=lambda gap: gap.from_unix_ms)),
        gaps_omitted=len(gaps) - len(longest),
        assessment=replace(now, controls=controls, checks=tuple(checks.values()), evidence=evidence),
    )


def _build_check_result(library: Library, check: CheckId, check_status: CheckStatus | None) -> CheckResult:
    implementation = library.checks[check]
    result = CheckResult(
        check=check,
        promise=CHECKS[check].promise,
        modules=implementation.modules,
        tests=implementation.tests,
        status=_UNKNOWN,
    )
    if check_status is None:
        return result
    status = Status(state=check_status.state, since_unix_ms=check_status.since_ms, why=check_status.why)
    return replace(result, status=status, proof=check_status.proof, tested_unix_ms=check_status.tested_ms)


def _assess_over_period(current: CheckResult, spans: Sequence[StatePeriod], period: Period) -> CheckResult:
    status = status_at_end(spans)
    is_older = 0 < current.status.since_unix_ms < period.from_unix_ms == status.since_unix_ms
    if is_older and status.state is current.status.state:
        status = replace(status, since_unix_ms=current.status.since_unix_ms)
    exceptions, omitted = list_lapses(spans)
    course = period_result(spans, period)
    return replace(current, status=status, course=course, exceptions=exceptions, exceptions_omitted=omitted)


def _combine_statuses(check_ids: Iterable[CheckId], checks: Mapping[CheckId, CheckResult]) -> Status:
    return status_of_control([checks[check].status for check in check_ids])


def clip_and_fill_gaps(spans: Iterable[StatePeriod], period: Period) -> Iterator[StatePeriod]:
    """Clips the sorted `spans` to `period` and yields them.

    For each time that no span covers, it yields a span that is marked as a gap.
    """
    reached = period.from_unix_ms
    for span in spans:
        start, end = max(span.from_ms, reached), min(span.to_ms, period.to_unix_ms)
        if start < end:
            yield from _fill_gap(reached, start)
            yield replace(span, from_ms=start, to_ms=end)
            reached = end
    yield from _fill_gap(reached, period.to_unix_ms)


def status_at_end(spans: Sequence[StatePeriod]) -> Status:
    last = spans[-1]
    *_, first = takewhile(lambda span: span.state is last.state, reversed(spans))
    return Status(state=last.state, since_unix_ms=first.from_ms, why=last.why)


def status_of_control(checks: Sequence[Status]) -> Status:
    """Returns the status of a control, which has the state of its worst check.

    For an enforced control, `since_unix_ms` is when the last of its checks became enforced. For a violated control, it
    is when the earliest of its current violations began.
    """
    if not checks:
        return YOURS
    state = max((status.state for status in checks), key=_RANK)
    worst = [status for status in checks if status.state is state]
    times = [status.since_unix_ms for status in worst]
    why = "; ".join(dict.fromkeys(status.why for status in worst if status.why))
    return Status(state=state, since_unix_ms=min(times) if state in _LAPSED else max(times), why=why)


def period_result(spans: Sequence[StatePeriod], period: Period) -> PeriodResult:
    """Summarizes the periods of one check, or of all checks of a control. Adjacent violations count as one."""
    lapsed = _sum_covered_ms(span for span in spans if span.state in _LAPSED)
    applied = _sum_covered_ms(span for span in spans if span.state is not State.NOT_APPLICABLE)
    return PeriodResult(
        state=max((span.state for span in spans), key=_RANK, default=State.NOT_ASSESSED),
        enforced_share=(applied - lapsed) / period.length_ms,
        violations=len(merge_periods(span for span in spans if span.state is State.VIOLATED)),
    )


def list_lapses(spans: Sequence[StatePeriod]) -> tuple[tuple[Lapse, ...], int]:
    """Returns the periods in which a check was violated or not assessed, oldest first, and the number omitted.

    If there are more than LISTED_MAX, violations take priority. Gaps, which have no recorded result, are excluded
    because a report lists them once for all checks.
    """
    lapsed = [span for span in spans if span.state in _LAPSED and not span.gap]
    listed = sorted(lapsed, key=lambda span: (_RANK(span.state), span.from_ms))[-LISTED_MAX:]
    lapses = (
        Lapse(period=Period(from_unix_ms=span.from_ms, to_unix_ms=span.to_ms), state=span.state, why=span.why)
        for span in sorted(listed, key=lambda span: span.from_ms)
    )
    return tuple(lapses), len(lapsed) - len(listed)


def merge_periods(spans: Iterable[StatePeriod]) -> list[Period]:
    """Returns the union of the periods, in order."""
    periods: list[Period] = []
    for span in sorted(spans, key=lambda span: span.from_ms):
        if periods and span.from_ms <= periods[-1].to_unix_ms:
            periods[-1] = replace(periods[-1], to_unix_ms=max(periods[-1].to_unix_ms, span.to_ms))
        else:
            periods.append(Period(from_unix_ms=span.from_ms, to_unix_ms=span.to_ms))
    return periods


def _sum_covered_ms(spans: Iterable[StatePeriod]) -> int:
    return sum(period.length_ms for period in merge_periods(spans))


def _fill_gap(start: int, end: int) -> Iterator[StatePeriod]:
    if start < end:
        yield StatePeriod(from_ms=start, to_ms=end, state=State.NOT_ASSESSED, why="nothing was recorded", gap=True)
