"""Alert rules for drills."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, flag

RULES = (
    Rule(
        name="DrillFailed",
        condition=Threshold(
            flag("dwd.drills.failed", "scenario", of_leader=True), says="The last run failed or timed out"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Drill {scenario} failed",
        meaning="The last drill of this scenario failed, or missed its RTO or RPO.",
        impact="A real recovery would probably have the same problem.",
        diagnosis="Read the report, which lists each failed check.",
        command="dwctl drill report {scenario}",
        mitigation="Fix the cause and run the drill again. The alert resolves when the drill passes.",
        runbook="docs/drills.md#run-a-drill",
    ),
    Rule(
        name="DrillOverdue",
        condition=Threshold(
            build_gauge_signal("dwd.drills.overdue", "scenario", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            12 * HOUR,
            "Overdue by {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="Drill {scenario} is overdue",
        meaning="The scheduled drill has not completed since it became due.",
        impact="It is unknown whether this recovery procedure still works.",
        diagnosis="Check why the drill did not start, or what stopped it.",
        command="dwctl drill list",
        mitigation="Fix the cause and run the drill with `dwctl drill run`.",
        runbook="docs/drills.md#run-a-drill",
    ),
)
SECTIONS = {"Drills": RULES}
