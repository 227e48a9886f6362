"""Matches components against advisories, and decides the outcome of the scan.

Invariants:
* An incomplete scan (one with `doubts`) is never clean or tolerated.
* An incomplete scan keeps the earlier findings of components that are still there. A failed source fixes nothing.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime

from dwd.base.formats.advisories import Severity
from dwd.base.units import format_time
from dwd.features.vulnerabilities.core.ignores import Ignore
from dwd.features.vulnerabilities.core.ratings import worst
from dwd.features.vulnerabilities.core.values import (
    Advisory,
    AdvisorySet,
    Component,
    Scan,
    ScanOutcome,
    Vulnerability,
    sanitized,
    worst_first,
)
from dwd.features.vulnerabilities.core.versions import affects, fix_for, ordered

_PREFERRED = ("CVE-", "GHSA-")
"""A vulnerability takes the first of these kinds of name that it has as its id."""
_OPAQUE = frozenset({"grpcio", "pillow", "pyeclib"})
"""These packages carry native libraries that the inventory does not list."""


def day_of(unix_ms: int) -> date:
    return datetime.fromtimestamp(unix_ms / 1000, UTC).date()


def evaluate(
    components: Sequence[Component],
    knowledge: AdvisorySet,
    *,
    now_unix_ms: int,
    fail_on: Severity,
    ignores: Sequence[Ignore] = (),
    before: Scan | None = None,
) -> Scan:
    """Returns the scan of the components. `before` is the previous scan of the same target."""
    unordered = (one for one in components if ordered(one.version, one.subject) is None)
    doubts = (*knowledge.doubts, *(f"the version of {one} cannot be compared" for one in unordered))
    newest = max(knowledge.database_unix_ms, before.newest_database_unix_ms if before else 0)
    if 0 < knowledge.database_unix_ms < newest:
        doubts += (f"the database is older than the one used by an earlier scan ({format_time(newest)})",)
    found, earlier, today = (
        list(_findings(components, knowledge)),
        before.findings if before else (),
        day_of(now_unix_ms),
    )
    if doubts:
        present = {(one.subject, one.version): one for one in components}
        for one in earlier:
            if not _among(one, found) and (still := present.get((one.component.subject, one.component.version))):
                found.append(replace(one, component=still))
    holding = [one for one in ignores if one.until >= today]
    findings = [
        replace(_weighed(one, fail_on, holding), is_new=before is not None and not _among(one, earlier))
        for one in found
    ]
    findings.sort(key=worst_first)
    verdict = ScanOutcome.UNKNOWN if doubts else ScanOutcome.TOLERATED if findings else ScanOutcome.CLEAN
    return Scan(
        scanned_unix_ms=now_unix_ms,
        verdict=ScanOutcome.VULNERABLE if any(one.fails for one in findings) else verdict,
        fail_on=fail_on,
        components=tuple(components),
        findings=tuple(findings),
        gone=() if doubts else tuple(one for one in earlier if not _among(one, findings)),
        sources=knowledge.sources,
        doubts=doubts,
        notes=(*_about_ignores(ignores, findings, today, is_complete=not doubts), *_about_unlisted(components)),
        newest_database_unix_ms=newest,
    )


def _findings(components: Iterable[Component], knowledge: AdvisorySet) -> Iterator[Vulnerability]:
    about: dict[str, list[Advisory]] = defaultdict(list)
    for advisory in knowledge.advisories:
        about[advisory.subject].append(advisory)
    for component in components:
        if (version := ordered(component.version, component.subject)) is None:
            continue
        for names, alike in _by_aliases(about[component.subject]):
            if hits := [one for one in alike if affects(one, version)]:
                first, *aliases = sorted(names, key=lambda name: ([not name.startswith(p) for p in _PREFERRED], name))
                yield Vulnerability(
                    id=first,
                    aliases=tuple(aliases),
                    component=component,
                    summary=min((one.summary for one in hits if one.summary), key=len, default=""),
                    rating=worst(one.rating for one in alike),
                    fixed_in=fix_for(version, hits),
                )


def _by_aliases(advisories: Iterable[Advisory]) -> list[tuple[set[str], list[Advisory]]]:
    """Groups the advisories that share a name, also by way of a third one."""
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


def _among(finding: Vulnerability, others: Iterable[Vulnerability]) -> bool:
    """Returns whether `others` has the vulnerability. An update that keeps it has neither added nor removed it."""
    names, subject = {finding.id, *finding.aliases}, finding.component.subject
    return any(one.component.subject == subject and not names.isdisjoint((one.id, *one.aliases)) for one in others)


def _weighed(finding: Vulnerability, fail_on: Severity, ignores: Iterable[Ignore]) -> Vulnerability:
    ignored = next((f"until {one.until}: {sanitized(one.reason)}" for one in ignores if one.covers(finding)), "")
    return replace(finding, ignored=ignored, fails=not ignored and finding.reaches(fail_on))


def _about_unlisted(components: Iterable[Component]) -> Iterator[str]:
    if carriers := sorted(_OPAQUE.intersection(one.name for one in components)):
        yield f"the native libraries inside {', '.join(carriers)} were not checked, only the packages themselves"


def _about_ignores(
    ignores: Iterable[Ignore], findings: Sequence[Vulnerability], today: date, *, is_complete: bool
) -> Iterator[str]:
    for one in ignores:
        if not any(map(one.covers, findings)):
            if is_complete:
                yield f"{one.id} is ignored, but was not found"
        elif one.until < today:
            yield f"the ignore entry for {one.id} expired after {one.until}, so the finding counts again"
