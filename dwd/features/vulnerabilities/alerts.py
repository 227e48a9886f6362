"""Rules about known vulnerabilities in what the nodes run. Nodes with the same software share one alert."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, flag, level

RULES = (
    Rule(
        name="DependencyVulnerable",
        condition=Threshold(level("dwd.advisories.failing"), Is.ABOVE, 0, "Findings on one node: {value}"),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Nodes run software with known vulnerabilities",
        meaning="A node's scan of itself has a finding that reaches its threshold, and that nobody has ignored.",
        impact="The flaw is public. Whether an attacker can reach it depends on how dwd uses the component.",
        diagnosis="See the findings, their nodes, and the versions that fix them.",
        command="dwctl security advisories status",
        mitigation="Update the component and restart the nodes, or ignore the finding with a reason and a last day.",
        runbook="docs/how-to/vulnerabilities.md#scan-for-vulnerabilities",
    ),
    Rule(
        name="DependencyScanUnknown",
        condition=Threshold(flag("dwd.advisories.unknown")),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Nodes cannot scan themselves for vulnerabilities",
        meaning="A node's database of advisories is stale, damaged or unsigned, or its online sources fail.",
        impact="New vulnerabilities raise no alert.",
        diagnosis="Read the doubts of each node.",
        command="dwctl security advisories status",
        mitigation="Give the nodes a fresh database, or mend their way to the sources. They try again by themselves.",
        runbook="docs/how-to/vulnerabilities.md#scan-offline",
    ),
)
SECTIONS = {"Dependencies": RULES}
