"""Builds assessments and reports from a catalogue of compliance controls and the history of their checks."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from dwd.base.formats.compliance import CheckId, Framework, State
from dwd.features.compliance.enforcement.core.catalogue import CHECKS
from dwd.features.compliance.enforcement.core.history import CheckStatus, StatePeriod
from dwd.features.compliance.reports.core import control_status
from dwd.features.compliance.reports.core.controls import Library
from dwd.features.compliance.reports.core.report import (
    Assessment,
    CheckResult,
    ControlResult,
    EvidenceResult,
    Origin,
    Period,
    Report,
    Sample,
    Status,
)

_UNKNOWN = Status(state=State.NOT_ASSESSED, why="nothing was recorded")


def assessment_of(library: Library, framework: Framework, scope: str, standings: Iterable[CheckStatus]) -> Assessment:
    """Returns the current status of the controls."""
    catalogue, known = library.catalogues[framework], {one.check: one for one in standings}
    named = {check for control in catalogue.controls for check in control.checks}
    checks = {check: _check(library, check, known.get(check)) for check in CheckId if check in named}
    wanted = {name for control in catalogue.controls for name in control.evidence}
    return Assessment(
        framework=framework,
        standard=catalogue.standard,
        other_numbering=catalogue.other_numbering,
        scope=scope,
        controls=tuple(ControlResult(control=one, status=_status(one.checks, checks)) for one in catalogue.controls),
        checks=tuple(checks.values()),
        evidence=tuple(
            EvidenceResult(name=name, about=one.about, path=one.path, command=one.command)
            for name, one in library.evidence.items()
            if name in wanted
        ),
    )


def report_of(
    now: Assessment,
    history: Mapping[CheckId, Sequence[StatePeriod]],
    samples: Mapping[str, tuple[Sample, ...]],
    *,
    period: Period,
    origin: Origin,
) -> Report:
    """Returns the results of the controls over the period."""
    spans = {one.check: list(control_status.covering(history.get(one.check, ()), period)) for one in now.checks}
    checks = {one.check: _over(one, spans[one.check], period) for one in now.checks}
    controls = tuple(
        replace(
            one,
            status=_status(one.control.checks, checks),
            course=control_status.period_result(
                [span for check in one.control.checks for span in spans[check]], period
            ),
        )
        for one in now.controls
    )
    evidence = tuple(replace(one, samples=samples.get(one.name, ())) for one in now.evidence)
    gaps = control_status.joined(span for some in spans.values() for span in some if span.gap)
    longest = sorted(gaps, key=lambda gap: gap.length_ms)[-control_status.LISTED_MAX :]
    return Report(
        origin=origin,
        period=period,
        gaps=tuple(sorted(longest, key=lambda gap: gap.from_unix_ms)),
        gaps_omitted=len(gaps) - len(longest),
        assessment=replace(now, controls=controls, checks=tuple(checks.values()), evidence=evidence),
    )


def _check(library: Library, check: CheckId, check_status: CheckStatus | None) -> CheckResult:
    where = library.checks[check]
    made = CheckResult(
        check=check, promise=CHECKS[check].promise, modules=where.modules, tests=where.tests, status=_UNKNOWN
    )
    if check_status is None:
        return made
    status = Status(state=check_status.state, since_unix_ms=check_status.since_ms, why=check_status.why)
    return replace(made, status=status, proof=check_status.proof, tested_unix_ms=check_status.tested_ms)


def _over(now: CheckResult, spans: Sequence[StatePeriod], period: Period) -> CheckResult:
    status = control_status.status_at_end(spans)
    is_older = 0 < now.status.since_unix_ms < period.from_unix_ms == status.since_unix_ms
    if is_older and status.state is now.status.state:
        status = replace(status, since_unix_ms=now.status.since_unix_ms)
    exceptions, omitted = control_status.exceptions_of(spans)
    course = control_status.period_result(spans, period)
    return replace(now, status=status, course=course, exceptions=exceptions, exceptions_omitted=omitted)


def _status(wanted: Iterable[CheckId], checks: Mapping[CheckId, CheckResult]) -> Status:
    return control_status.status_of_control([checks[check].status for check in wanted])
