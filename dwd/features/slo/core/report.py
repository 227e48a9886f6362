"""Defines the monthly SLO report, and decides whether its objectives were met."""

from dwd.base.frozen import frozen
from dwd.features.slo.core.budgets import BudgetStatus
from dwd.features.slo.core.explanation import Explanation
from dwd.features.slo.core.periods import Exclusion, Period

MET, MISSED, NO_DATA = "met", "missed", "no data"
IN_BUDGET = "in budget"
"""The verdict that is shown instead of MET while the month has not ended."""


@frozen
class Report:
    """A monthly SLO report. `made` is the time at which it was generated, in Unix seconds.

    `edition` is 0 until the report is stored. It increases when counts that arrive late change the report.
    """

    cluster: str
    period: Period
    made: int
    explanations: tuple[Explanation, ...]
    maintenance: tuple[Exclusion, ...] = ()
    edition: int = 0
    sent: bool = False

    @property
    def standings(self) -> tuple[BudgetStatus, ...]:
        return tuple(explanation.standing for explanation in self.explanations)

    @property
    def verdict(self) -> str:
        verdicts = set(map(verdict_of, self.standings))
        if MISSED in verdicts:
            return MISSED
        is_unconfirmed = any(map(lacks_downtime, self.standings))
        return self.format_verdict(MET if MET in verdicts and not is_unconfirmed else NO_DATA)

    @property
    def is_month_unfinished(self) -> bool:
        return self.made < self.period.end

    def format_verdict(self, verdict: str) -> str:
        return IN_BUDGET if verdict == MET and self.is_month_unfinished else verdict

    @property
    def title(self) -> str:
        running = ", so far" if self.is_month_unfinished else ""
        return f"Service levels for {self.period.name}{running}" + (", amended" if self.edition > 1 else "")


def verdict_of(standing: BudgetStatus) -> str:
    if standing.budget_left is None:
        return NO_DATA
    return MISSED if standing.budget_left < 0 else NO_DATA if lacks_downtime(standing) else MET


def lacks_downtime(standing: BudgetStatus) -> bool:
    """Returns whether downtime may still be added to the status, or unknown time could have used up its budget."""
    return standing.downtime is not None and (standing.downtime.is_incomplete or is_budget_in_doubt(standing))


def is_budget_in_doubt(standing: BudgetStatus) -> bool:
    """Returns whether the time for which downtime is unknown exceeds what is left of the error budget."""
    if standing.downtime is None or standing.budget_left is None:
        return False
    return standing.downtime.doubtful_seconds > max(0.0, standing.budget_left * (standing.budget_seconds or 0.0))
