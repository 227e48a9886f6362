"""Alert rules for runbooks."""

from dwd.features.alerting.core.conditions.limits import Threshold
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import MINUTE, flag

RULES = (
    Rule(
        name="RunbookBroken",
        condition=Threshold(
            flag("dwd.runbooks.broken", "runbook", of_leader=True), says="The last dry run found a problem"
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Runbook {runbook} would no longer work",
        meaning="The stored runbook is invalid, or names something that is gone, such as a region, bucket or webhook.",
        impact="The runbook would fail when it is needed.",
        diagnosis="Read the problems that its last dry run found.",
        command="dwctl runbook show {runbook}",
        mitigation="Correct or remove the runbook, or bring back what it names. It is checked again within 5 minutes.",
        runbook="docs/drills.md#scheduled-dry-runs",
    ),
)
SECTIONS = {"Runbooks": RULES}
