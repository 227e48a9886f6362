"""Alert rules for drills."""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, flag, level

RULES = (
    Rule(
        name="DrillFailed",
        condition=Threshold(
            flag("dwd.drills.failed", "scenario", of_leader=True), says="Its last run failed or timed out"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="The drill {scenario} has failed",
        meaning="The last rehearsal of this recovery did not work, or missed its RTO or RPO.",
        impact="The real recovery would probably go the same way.",
        diagnosis="Read the report, which names each check that did not hold.",
        command="dwctl drill report {scenario}",
        mitigation="Mend that, and run the drill again. The alert ends when it passes.",
        runbook="docs/how-to/drills.md#run-a-drill",
    ),
    Rule(
        name="DrillOverdue",
        condition=Threshold(
            level("dwd.drills.overdue", "scenario", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            12 * HOUR,
            "It was due {value} ago",
        ),
        severity=Severity.WARNING,
        for_seconds=10 * MINUTE,
        clear_seconds=MINUTE,
        summary="The drill {scenario} is overdue",
        meaning="The drill has a schedule, and has not run to its end since it was due.",
        impact="Nobody knows whether this recovery still works.",
        diagnosis="See why it was not started, or what stopped it.",
        command="dwctl drill list",
        mitigation="Remove the cause, and run it with `dwctl drill run`.",
        runbook="docs/how-to/drills.md#run-a-drill",
    ),
)
SECTIONS = {"Drills": RULES}
