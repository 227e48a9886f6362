"""Rules about the checks of compliance, and about emergency access."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import level

RULES = (
    Rule(
        name="ComplianceViolated",
        condition=Threshold(
            level("dwd.compliance.violated", "framework", of_leader=True), Is.ABOVE, 0, "Checks: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=0,
        summary="A check of {framework} is violated",
        meaning="Something that an enabled framework demands does not hold, or a self-test was not refused.",
        impact="Every report over this time shows the violation, from when it was found until it is mended.",
        diagnosis="See which check it is, since when, and why.",
        command="dwctl compliance status",
        mitigation="Take the step that the status names, then run `dwctl compliance test`.",
        runbook="docs/how-to/compliance.md#enforce-a-framework",
    ),
    Rule(
        name="BreakGlassUsed",
        condition=Threshold(
            level("dwd.compliance.break_glass.unreviewed", of_leader=True), Is.ABOVE, 0, "Uses: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=0,
        summary="Emergency access to health information was opened",
        meaning="Somebody got access without a grant, and nobody else has reviewed it yet.",
        impact="Three days after its end, a use without a review violates HIPAA's check of emergency access.",
        diagnosis="See who it was, and why. The audit trail has what they did.",
        command="dwctl compliance break-glass list",
        mitigation="Have another admin or an auditor review it. That also ends it.",
        runbook="docs/how-to/compliance.md#give-emergency-access",
    ),
)
SECTIONS = {"Compliance": RULES}
