"""Matches software components against vulnerability advisories, and decides the outcome of the scan.

A scan is incomplete if advisories may be missing, for example because a source failed. `Scan.doubts` gives the reasons.

Invariants:
* An incomplete scan never has the outcome CLEAN or TOLERATED.
* An incomplete scan keeps the earlier findings of components that are still installed. Otherwise a failed source would
  make those vulnerabilities look fixed.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime

from dwd.base.formats.advisories import Severity
from dwd.base.units import format_time
from dwd.features.vulnerabilities.core.ignores import Ignore
from dwd.features.vulnerabilities.core.ratings import worst_rating
from dwd.features.vulnerabilities.core.values import (
    Advisory,
    AdvisorySet,
    Component,
    Scan,
    ScanOutcome,
    Vulnerability,
    sanitize_text,
    severity_sort_key,
)
from dwd.features.vulnerabilities.core.versions import affects, find_fixed_version, parse_comparable_version

_PREFERRED = ("CVE-", "GHSA-")
"""The prefixes of names to use as a vulnerability's id, in order of preference."""
_OPAQUE = frozenset({"grpcio", "pillow", "pyeclib"})
"""These packages carry native libraries that the inventory does not list."""


def to_utc_date(unix_ms: int) -> date:
    return datetime.fromtimestamp(unix_ms / 1000, UTC).date()


def evaluate_components(
    components: Sequence[Component],
    knowledge: AdvisorySet,
    *,
    now_unix_ms: int,
    fail_on: Severity,
    ignores: Sequence[Ignore] = (),
    before: Scan | None = None,
) -> Scan:
    """Matches the components against the advisories in `knowledge`, and returns the scan result.

    `before` is the previous scan of the same target.
    """
    unordered = (
        component for component in components if parse_comparable_version(component.version, component.subject) is None
    )
    doubts = (*knowledge.doubts, *(f"the version of {component} cannot be compared" for component in unordered))
    newest = max(knowledge.database_unix_ms, before.newest_database_unix_ms if before else 0)
    if 0 < knowledge.database_unix_ms < newest:
        doubts += (f"the database is older than the one used by an earlier scan ({format_time(newest)})",)
    matches, earlier, today = (
        list(_match_advisories(components, knowledge)),
        before.findings if before else (),
        to_utc_date(now_unix_ms),
    )
    if doubts:
        present = {(component.subject, component.version): component for component in components}
        for previous in earlier:
            if not _has_same_vulnerability(previous, matches) and (
                still := present.get((previous.component.subject, previous.component.version))
            ):
                matches.append(replace(previous, component=still))
    active_ignores = [ignore for ignore in ignores if ignore.until >= today]
    findings = [
        replace(
            _apply_policy(finding, fail_on, active_ignores),
            is_new=before is not None and not _has_same_vulnerability(finding, earlier),
        )
        for finding in matches
    ]
    findings.sort(key=severity_sort_key)
    verdict = ScanOutcome.UNKNOWN if doubts else ScanOutcome.TOLERATED if findings else ScanOutcome.CLEAN
    return Scan(
        scanned_unix_ms=now_unix_ms,
        verdict=ScanOutcome.VULNERABLE if any(finding.fails for finding in findings) else verdict,
        fail_on=fail_on,
        components=tuple(components),
        findings=tuple(findings),
        gone=() if doubts else tuple(finding for finding in earlier if not _has_same_vulnerability(finding, findings)),
        sources=knowledge.sources,
        doubts=doubts,
        notes=(
            *_describe_stale_ignores(ignores, findings, today, is_complete=not doubts),
            *_describe_unchecked_libs(components),
        ),
        newest_database_unix_ms=newest,
    )


def _match_advisories(components: Iterable[Component], knowledge: AdvisorySet) -> Iterator[Vulnerability]:
    by_subject: dict[str, list[Advisory]] = defaultdict(list)
    for advisory in knowledge.advisories:
        by_subject[advisory.subject].append(advisory)
    for component in components:
        if (version := parse_comparable_version(component.version, component.subject)) is None:
            continue
        for names, related in _group_by_aliases(by_subject[component.subject]):
            if hits := [entry for entry in related if affects(entry, version)]:
                first, *aliases = sorted(names, key=lambda name: ([not name.startswith(p) for p in _PREFERRED], name))
                yield Vulnerability(
                    id=first,
                    aliases=tuple(aliases),
                    component=component,
                    summary=min((entry.summary for entry in hits if entry.summary), key=len, default=""),
                    rating=worst_rating(entry.rating for entry in related),
                    fixed_in=find_fixed_version(version, hits),
                )


def _group_by_aliases(advisories: Iterable[Advisory]) -> list[tuple[set[str], list[Advisory]]]:
    """Groups the advisories that share an ID or alias, directly or through other advisories."""
    groups: list[tuple[set[str], list[Advisory]]] = []
    for advisory in advisories:
        names, alike, apart = {advisory.id, *advisory.aliases}, [advisory], []
        for group in groups:
            if names.isdisjoint(group[0]):
                apart.append(group)
            else:
                names, alike = names | group[0], group[1] + alike
        groups = [*apart, (names, alike)]
    return groups


def _has_same_vulnerability(finding: Vulnerability, others: Iterable[Vulnerability]) -> bool:
    """Returns whether `others` has the same vulnerability in any version of the component.

    Versions are ignored so that an update without the fix neither adds nor resolves a finding.
    """
    names, subject = {finding.id, *finding.aliases}, finding.component.subject
    return any(
        candidate.component.subject == subject and not names.isdisjoint((candidate.id, *candidate.aliases))
        for candidate in others
    )


def _apply_policy(finding: Vulnerability, fail_on: Severity, ignores: Iterable[Ignore]) -> Vulnerability:
    ignored = next(
        (f"until {ignore.until}: {sanitize_text(ignore.reason)}" for ignore in ignores if ignore.covers(finding)), ""
    )
    return replace(finding, ignored=ignored, fails=not ignored and finding.meets_severity(fail_on))


def _describe_unchecked_libs(components: Iterable[Component]) -> Iterator[str]:
    if carriers := sorted(_OPAQUE.intersection(component.name for component in components)):
        yield f"the native libraries inside {', '.join(carriers)} were not checked, only the packages themselves"


def _describe_stale_ignores(
    ignores: Iterable[Ignore], findings: Sequence[Vulnerability], today: date, *, is_complete: bool
) -> Iterator[str]:
    for ignore in ignores:
        if not any(map(ignore.covers, findings)):
            if is_complete:
                yield f"{ignore.id} is ignored, but was not found"
        elif ignore.until < today:
            yield f"the ignore entry for {ignore.id} expired after {ignore.until}, so the finding counts again"
