"""Defines the alert rules for known vulnerabilities in the nodes' software.

Nodes with the same software share one alert.
"""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, flag

RULES = (
    Rule(
        name="DependencyVulnerable",
        condition=Threshold(build_gauge_signal("dwd.advisories.failing"), Is.ABOVE, 0, "Findings on one node: {value}"),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=5 * MINUTE,
        summary="Nodes are running software with known vulnerabilities",
        meaning="A node's self-scan found a vulnerability that meets the severity threshold and is not ignored.",
        impact="The vulnerability is public. Whether it is exploitable depends on how dwd uses the component.",
        diagnosis="Review the findings, the affected nodes and the fixed versions.",
        command="dwctl security advisories status",
        mitigation="Update the component and restart the nodes, or ignore the finding with a reason and expiry date.",
        runbook="docs/security.md#scan-for-vulnerabilities",
    ),
    Rule(
        name="DependencyScanUnknown",
        condition=Threshold(flag("dwd.advisories.unknown"), says="A node's scan is incomplete or overdue"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="Vulnerability scans on nodes are incomplete",
        meaning="A node's advisory database is stale, corrupt or unsigned, or its online sources are failing.",
        impact="New vulnerabilities do not trigger an alert.",
        diagnosis="Check why the scan is incomplete on each node.",
        command="dwctl security advisories status",
        mitigation=(
            "Install a current database on the nodes, or fix their connection to the sources. The nodes retry "
            "automatically."
        ),
        runbook="docs/security.md#scan-offline",
    ),
)
SECTIONS = {"Dependencies": RULES}
