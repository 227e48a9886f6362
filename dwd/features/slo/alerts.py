"""Defines the alert rules for error budgets.

Source: the burn rates and their pairs of windows are those of "The Site Reliability Workbook", chapter 5.
"""

from dwd.features.alerting.core.conditions.limits import Is, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Inhibition, Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal
from dwd.runtime.observability.query import Combine

_LEFT = build_gauge_signal("dwd.slo.budget.left", "objective", unit=Unit.SHARE, combine=Combine.MIN, of_leader=True)
_EXPLAIN = "dwctl slo explain {objective}"
_DIAGNOSIS = (
    "Check which outages, nodes, buckets and errors consumed the budget, and which events occurred at that time."
)
_RUNBOOK = "docs/monitoring.md#explain-an-error-budget"


def _build_burn_threshold(pair: str, rate: float, windows: str) -> Threshold:
    signal = build_gauge_signal("dwd.slo.burn.sustained", "objective", of_leader=True, pair=pair)
    return Threshold(signal, Is.ABOVE, rate, f"The burn rate is at least {{value}} over {windows}")


def _inhibit_same_objective(*rules: str) -> tuple[Inhibition, ...]:
    return tuple(Inhibition(rule=name, equal=("objective",)) for name in rules)


RULES = (
    Rule(
        name="SloFastBurn",
        condition=_build_burn_threshold("fast", 14.4, "both the last hour and the last 5 minutes"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The error budget of {objective} is burning fast",
        meaning="More than 2 % of the 30-day error budget was consumed in the last hour, and the burn continues.",
        impact="At this rate, the entire budget is exhausted in two days.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Fix the cause now. If the burn started with a recent change, roll it back.",
        runbook=_RUNBOOK,
        inhibits=_inhibit_same_objective("SloMediumBurn", "SloSlowBurn"),
    ),
    Rule(
        name="SloMediumBurn",
        condition=_build_burn_threshold("medium", 6, "both the last 6 hours and the last 30 minutes"),
        severity=Severity.CRITICAL,
        for_seconds=5 * MINUTE,
        clear_seconds=5 * MINUTE,
        summary="The error budget of {objective} has been burning for hours",
        meaning="More than 5 % of the 30-day error budget was consumed in the last six hours, and the burn continues.",
        impact="At this rate, the entire budget is exhausted in five days.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Fix the cause today.",
        runbook=_RUNBOOK,
        inhibits=_inhibit_same_objective("SloSlowBurn"),
    ),
    Rule(
        name="SloSlowBurn",
        condition=_build_burn_threshold("slow", 1, "both the last 3 days and the last 6 hours"),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=30 * MINUTE,
        summary="The error budget of {objective} is on track to run out",
        meaning=(
            "More than 10 % of the 30-day error budget was consumed in the last three days, and the burn continues."
        ),
        impact="At this rate, the objective will be missed.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Schedule work to fix the cause.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="ErrorBudgetLow",
        condition=Threshold(_LEFT, Is.BELOW, 0.1, "{value} of the budget is left"),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="The error budget of {objective} is nearly exhausted",
        meaning="Almost all of the error budget for the last 30 days has been consumed.",
        impact=(
            "One more incident will miss the objective. Risky jobs wait if job admission is tied to the error budget."
        ),
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Postpone risky changes. The budget recovers as the bad days leave the 30-day window.",
        runbook=_RUNBOOK,
    ),
    Rule(
        name="ErrorBudgetExhausted",
        condition=Threshold(_LEFT, Is.AT_MOST, 0, "The remaining budget is {value}"),
        severity=Severity.WARNING,
        for_seconds=5 * MINUTE,
        clear_seconds=30 * MINUTE,
        summary="The error budget of {objective} is exhausted",
        meaning="There were more errors in the last 30 days than the objective allows.",
        impact="The service level promised to users was not met.",
        diagnosis=_DIAGNOSIS,
        command=_EXPLAIN,
        mitigation="Make only changes that improve reliability, and notify the stakeholders of the objective.",
        runbook=_RUNBOOK,
        inhibits=_inhibit_same_objective("ErrorBudgetLow"),
    ),
)
SECTIONS = {"SLOs and alert delivery": RULES}
