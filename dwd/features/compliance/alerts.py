"""Alert rules for compliance checks and for emergency (break-glass) access."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import build_gauge_signal

RULES = (
    Rule(
        name="ComplianceViolated",
        condition=Threshold(
            build_gauge_signal("dwd.compliance.violated", "framework", of_leader=True),
            Is.ABOVE,
            0,
            "Violated checks: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=0,
        summary="A {framework} compliance check is violated",
        meaning="A requirement of an enabled framework is not met, or a forbidden self-test request was not rejected.",
        impact="Every report that covers this period shows the violation, from its detection until it is fixed.",
        diagnosis="Find the violated check, the reason and the start time.",
        command="dwctl compliance status",
        mitigation="Follow the hint in the status output, then run `dwctl compliance test`.",
        runbook="docs/compliance.md#enforce-a-framework",
    ),
    Rule(
        name="BreakGlassUsed",
        condition=Threshold(
            build_gauge_signal("dwd.compliance.break_glass.unreviewed", of_leader=True),
            Is.ABOVE,
            0,
            "Unreviewed uses: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=0,
        summary="Emergency access to health information was opened",
        meaning="Someone used break-glass access instead of a grant, and no one else has reviewed it yet.",
        impact=(
            "If the access is not reviewed within three days after it ends, the HIPAA emergency access check is "
            "violated."
        ),
        diagnosis="Check who used the access and why. The audit log shows what they did.",
        command="dwctl compliance break-glass list",
        mitigation="Ask another admin or an auditor to review it. The review also ends the access.",
        runbook="docs/compliance.md#give-emergency-access",
    ),
)
SECTIONS = {"Compliance": RULES}
