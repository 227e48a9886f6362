"""Rules about error budgets.

Source: the burn rates and their pairs of windows are those of "The Site Reliability Workbook", chapter 5.
"""

from __future__ import annotations

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, level
from dwd.runtime.observability.query import Combine

_LEFT = level("dwd.slo.budget.left", "objective", unit=Unit.SHARE, combine=Combine.MIN, of_leader=True)
_EXPLAIN = "dwctl slo explain {objective}"
_DIAGNOSIS = "See which nodes, buckets and errors used the budget, and what happened at that time."
_RUNBOOK = "docs/how-to/slos.md#explain-an-error-budget"


def _burns(pair: str, rate: float, windows: str) -> Threshold:
    signal = level("dwd.slo.burn.sustained", "objective", of_leader=True, pair=pair)
    return Threshold(signal, Is.ABOVE, rate, f"The burn rate is at least {{value}} over {windows}")


def _of_the_objective(*rules: str) -> tuple[Inhibition, ...]:
    return tuple(Inhibition(rule=name, equal=("objective",)) for name in rules)


RULES = (
    Rule(
        name="SloFastBurn",
        condition=_burns("fast", 14.4, "both the last hour and the last 5 minutes"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The error budget of {objective} burns fast",
        meaning="The last hour used more than 2 % of the 30-day budget, and it goes on.",
        impact="At this pace a whole budget is gone in two days.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Remove that cause now. Undo the last change if it began with one.",
        runbook=_RUNBOOK,
        inhibits=_of_the_objective("SloMediumBurn", "SloSlowBurn"),
    ),
    Rule(
        name="SloMediumBurn",
        condition=_burns("medium", 6, "both the last 6 hours and the last 30 minutes"),
        severity=Severity.CRITICAL,
        for_seconds=5 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The error budget of {objective} has been burning for hours",
        meaning="The last six hours used more than 5 % of the 30-day budget, and it goes on.",
        impact="At this pace a whole budget is gone in five days.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Remove that cause today.",
        runbook=_RUNBOOK,
        inhibits=_of_the_objective("SloSlowBurn"),
    ),
    Rule(
        name="SloSlowBurn",
        condition=_burns("slow", 1, "both the last 3 days and the last 6 hours"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=30 * MINUTE,
        summary="The error budget of {objective} will not last",
        meaning="The last three days used more than 10 % of the 30-day budget, and it goes on.",
        impact="At this pace the objective is missed.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Plan the work that removes the cause.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="ErrorBudgetLow",
        condition=Threshold(_LEFT, Is.BELOW, 0.1, "{value} of the budget is left"),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="The error budget of {objective} is nearly spent",
        meaning="The last 30 days have used nearly all that the objective allows to go wrong.",
        impact="One more incident misses the objective. Risky jobs wait, where admission is bound to the budget.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Put off risky changes. The budget returns as the bad days leave the window.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="ErrorBudgetExhausted",
        condition=Threshold(_LEFT, Is.AT_MOST, 0, "The budget stands at {value}"),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="The objective {objective} is missed",
        meaning="More went wrong in the last 30 days than the objective allows.",
        impact="Users got less than they were promised.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Make only changes that add reliability, and tell those to whom the promise was made.",
        runbook=_RUNBOOK,
        inhibits=_of_the_objective("ErrorBudgetLow"),
    ),
)
SECTIONS = {"Objectives and alerts": RULES}
