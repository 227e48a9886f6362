"""Runs all checks over the facts.

Invariant: a check passes only if all the facts it needs were there.
"""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.frozen import frozen
from dwd.features.diagnosis.core.check import Check, DoctorFinding, FeatureChecks
from dwd.features.diagnosis.core.checks import data, disks, fast_paths, nodes, quorums, resources, security
from dwd.features.diagnosis.core.facts import Facts

_BUILT_IN: tuple[Check, ...] = tuple(
    one for part in (nodes, quorums, resources, disks, fast_paths, data, security) for one in part.CHECKS
)
FINDINGS_MAX = 100
"""The most that are kept of one check."""


@frozen
class Result:
    """`findings` has the gravest first, and `more` counts those left out. `missing` says what was not looked at."""

    check: Check
    findings: tuple[DoctorFinding, ...]
    more: int
    missing: tuple[str, ...]

    @property
    def state(self) -> str:
        if self.findings:
            return self.findings[0].severity.name.lower()
        return "incomplete" if self.missing else "passed"


def all_checks(added: Iterable[FeatureChecks]) -> list[Check]:
    """Returns the built-in checks and those of the features, in the order in which they are listed."""
    checks = list(_BUILT_IN)
    for feature in added:
        at = next((index for index, check in enumerate(checks, 1) if check.name == feature.after), len(checks))
        checks[at:at] = feature.checks
    return checks


def examine(facts: Facts, checks: Iterable[Check]) -> list[Result]:
    """Returns a result for each check, the gravest first."""
    results = [_run(check, facts) for check in checks]
    return sorted(results, key=lambda result: -result.findings[0].severity if result.findings else 0)


def _run(check: Check, facts: Facts) -> Result:
    found = sorted(check.look(facts), key=lambda finding: -finding.severity)
    return Result(
        check=check,
        findings=tuple(found[:FINDINGS_MAX]),
        more=max(0, len(found) - FINDINGS_MAX),
        missing=tuple(dict.fromkeys(facts.missing[source] for source in check.needs if source in facts.missing)),
    )
