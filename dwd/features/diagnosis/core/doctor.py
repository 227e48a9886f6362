"""Runs the checks of `dwctl doctor` on the facts that were gathered about the cluster.

Invariant: a check never passes if some of the facts that it needs could not be gathered.
"""

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.features.diagnosis.core.check import Check, DoctorFinding, FeatureChecks, Severity
from dwd.features.diagnosis.core.checks import data, disks, fast_paths, nodes, quorums, resources, security, sizing
from dwd.features.diagnosis.core.facts import Facts

_BUILT_IN: tuple[Check, ...] = tuple(
    check
    for module in (nodes, quorums, resources, disks, sizing, fast_paths, data, security)
    for check in module.CHECKS
)
FINDINGS_MAX = 100
"""The most findings that are kept for each check."""


@frozen
class Result:
    """The result of one check, with the most severe findings first.

    `more` counts the omitted findings, and `missing` names the facts that were unavailable.
    """

    check: Check
    findings: tuple[DoctorFinding, ...]
    more: int
    missing: tuple[str, ...]

    @property
    def fault(self) -> str:
        return next((finding.headline for finding in self.findings if finding.headline), self.check.fault)

    @property
    def state(self) -> str:
        if self.findings:
            return self.findings[0].severity.name.lower()
        return "incomplete" if self.missing else "passed"


def all_checks(added: Iterable[FeatureChecks]) -> list[Check]:
    """Returns the built-in checks, with each feature's checks inserted at the position given by its `after` field."""
    checks = list(_BUILT_IN)
    for feature in added:
        position = next((index for index, check in enumerate(checks, 1) if check.name == feature.after), len(checks))
        checks[position:position] = feature.checks
    return checks


def evaluate_checks(facts: Facts, checks: Iterable[Check]) -> list[Result]:
    """Returns a result for each check, the most severe first."""
    results = [_run(check, facts) for check in checks]
    return sorted(results, key=lambda result: max(map(_rank, result.findings), default=()), reverse=True)


def _rank(finding: DoctorFinding) -> tuple[bool, bool, Severity]:
    return finding.severity is Severity.CRITICAL, bool(finding.headline), finding.severity


def _run(check: Check, facts: Facts) -> Result:
    findings = sorted(check.look(facts), key=lambda finding: -finding.severity)
    return Result(
        check=check,
        findings=tuple(findings[:FINDINGS_MAX]),
        more=max(0, len(findings) - FINDINGS_MAX),
        missing=tuple(dict.fromkeys(facts.missing[source] for source in check.needs if source in facts.missing)),
    )
