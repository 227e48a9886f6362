"""Renders the result of a vulnerability scan as a summary sentence, as HTML or as SARIF.

Source: OASIS, "Static Analysis Results Interchange Format" 2.1.0.
"""

import json
from collections import Counter
from collections.abc import Iterable
from typing import Any
from urllib.parse import quote

from dwd.base.formats.advisories import Severity
from dwd.base.reports.html_form import as_html
from dwd.base.reports.sheet import Section, Sheet
from dwd.base.units import counted, format_time, join_first_few
from dwd.base.version import VERSION
from dwd.features.vulnerabilities.core.values import Scan, Vulnerability

YANKED = "YANKED-"
"""The id prefix of findings about releases that were yanked from the package index."""
_SCORES = {Severity.LOW: 2.0, Severity.MEDIUM: 5.5, Severity.HIGH: 8.0, Severity.CRITICAL: 9.5}
"""The score to report for a finding that has a severity but no CVSS score. GitHub sorts findings by score."""


def format_severity_counts(findings: Iterable[Vulnerability]) -> str:
    """Returns the number of findings per severity, such as "1 critical, 2 low, 1 ignored"."""
    counts = Counter("ignored" if finding.ignored else finding.severity for finding in findings)
    return ", ".join(f"{count} {kind}" for kind, count in counts.items())


def summarize_scan(scan: Scan) -> str:
    findings_text = (
        f"{counted(len(scan.findings), 'finding')} ({format_severity_counts(scan.findings)})"
        if scan.findings
        else "no findings"
    )
    components = counted(len(scan.components), "component")
    if scan.doubts:
        return f"{findings_text} so far, but some of the {components} could not be checked"
    return f"{findings_text} in {components}"


def format_score(finding: Vulnerability) -> str:
    return f"{finding.rating.score:.1f}" if finding.rating and finding.rating.score is not None else "-"


def render_scan_html(scan: Scan) -> bytes:
    findings = [
        (
            " ".join((finding.id, *finding.aliases)),
            f"{finding.severity} {format_score(finding)}".removesuffix(" -"),
            str(finding.component),
            finding.fixed_in or "-",
            " ".join(filter(None, ("new," * finding.is_new, finding.state, finding.ignored))),
            finding.summary,
        )
        for finding in scan.findings
    ]
    head = ("Advisory", "Severity", "Component", "Fixed in", "State", "Summary")
    components = [
        (component.name, component.version, component.licence, join_first_few(component.places))
        for component in scan.components
    ]
    sections = (
        Section("Why the scan is incomplete", (100,), (), [(reason,) for reason in scan.doubts]),
        Section("Findings", (23, 10, 15, 9, 13, 30), head, findings),
        Section(
            "Resolved since the last scan",
            (50, 50),
            (),
            [(finding.id, str(finding.component)) for finding in scan.gone],
        ),
        Section("Notes", (100,), (), [(note,) for note in scan.notes]),
        Section("Sources", (100,), (), [(source,) for source in scan.sources]),
        Section("Components", (28, 14, 22, 36), ("Name", "Version", "License", "Found in"), components),
    )
    text = (
        f"{format_time(scan.scanned_unix_ms)}: {summarize_scan(scan)}. Findings of severity {scan.fail_on} or higher "
        "fail the scan."
    )
    return as_html(Sheet(title="Dependency scan", verdict=scan.verdict, summary=text, sections=sections))


def render_sarif(scan: Scan) -> bytes:
    """Renders the scan as SARIF.

    An incomplete scan is marked as failed, so that tools do not close existing alerts that are missing from the
    results. Ignored findings are left out of the results, because GitHub opens alerts even for suppressed findings.
    """
    rules = list({finding.id: _build_rule(finding) for finding in scan.findings}.values())
    doubts = [{"level": "error", "message": {"text": reason}} for reason in scan.doubts]
    notes = [{"level": "note", "message": {"text": note}} for note in scan.notes]
    run = {
        "tool": {"driver": {"name": "dwctl security scan", "version": VERSION, "rules": rules}},
        "invocations": [{"executionSuccessful": not doubts, "toolExecutionNotifications": doubts + notes}],
        "results": [_build_result(finding) for finding in scan.findings if not finding.ignored],
        "properties": {"ignored": [_build_result(finding) for finding in scan.findings if finding.ignored]},
    }
    return json.dumps({"version": "2.1.0", "runs": [run]}, indent=1).encode()


def _build_rule(finding: Vulnerability) -> dict[str, Any]:
    rating = finding.rating
    number = _SCORES[Severity.HIGH] if rating is None else rating.score or _SCORES[rating.severity]
    site = "nvd.nist.gov/vuln/detail" if finding.id.startswith("CVE-") else "osv.dev/vulnerability"
    return {
        "id": finding.id,
        "shortDescription": {"text": finding.summary or finding.id},
        **({} if finding.id.startswith(YANKED) else {"helpUri": f"https://{site}/{quote(finding.id, safe='')}"}),
        "properties": {"security-severity": f"{number:.1f}", "tags": ["security"], "aliases": finding.aliases},
    }


def _build_result(finding: Vulnerability) -> dict[str, Any]:
    fix = f"Fixed in version {finding.fixed_in}." if finding.fixed_in else "No fix is known."
    # Readers show the first location, and can do so only for the line of a file.
    places = sorted(finding.component.places, key=lambda place: ":" not in place)
    return {
        "ruleId": finding.id,
        "level": "error" if finding.fails else "warning",
        "message": {"text": f"{finding.component} is affected by {finding.id} ({finding.severity}). {fix}"},
        "locations": [_build_location(place) for place in places[:10]],
        "partialFingerprints": {"advisory/v1": f"{finding.component.subject}@{finding.component.version}/{finding.id}"},
        "suppressions": [{"kind": "external", "justification": finding.ignored}] if finding.ignored else [],
    }


def _build_location(place: str) -> dict[str, Any]:
    file, _, line = place.rpartition(":")
    where = {"artifactLocation": {"uri": quote(file or place)}, "region": {"startLine": int(line) if file else 1}}
    return {"physicalLocation": where}
