"""Computes error budgets and burn rates from counts of total and bad events.

A budget is measured in time: it is the fraction of the period that may be bad. For requests, the time consumed is the
failure rate multiplied by the time over which requests were counted.

This keeps one early failure from using up a 30-day budget. A new cluster has few requests, so its failure rate can be
high, but that rate is multiplied by only a short time.

An availability objective also pays for downtime, second for second. Requests that fail during an outage must not be
paid for twice, so the quarter hours of an outage cost the larger of the two amounts.

Source: The Site Reliability Workbook, chapter 5, "Multiwindow, multi-burn-rate alerts".
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field, replace
from enum import StrEnum
from typing import NamedTuple

from dwd.base.frozen import frozen
from dwd.base.slo.objectives import Objective, Unit
from dwd.base.units import DAY_SECONDS, format_duration, join_first_few
from dwd.features.slo.core.downtime import Downtime, describe_downtime
from dwd.features.slo.core.periods import Period
from dwd.features.slo.core.spans import clip, count_seconds
from dwd.meta.core.control.slo_counters.commands import MINUTE, QUARTER, SeriesSums, TallySpan, TallySum
from dwd.meta.core.control.slo_counters.table import MINUTES_KEPT_SECONDS

LOW = 0.1
WINDOWS = {"5m": 300, "30m": 1_800, "1h": 3_600, "6h": 21_600, "3d": 3 * DAY_SECONDS}
_HEARD_WINDOW = "6h"


class Pair(NamedTuple):
    """A long and a short time window. A budget is burning while its burn rate exceeds `rate` in both windows.

    The short window ends the alert soon after recovery.
    """

    long: str
    short: str
    rate: float


PAIRS = {"fast": Pair("1h", "5m", 14.4), "medium": Pair("6h", "30m", 6.0), "slow": Pair("3d", "6h", 1.0)}


class State(StrEnum):
    NO_DATA = "no data"
    OK = "ok"
    BURNING = "burning"
    LOW = "low"
    EXHAUSTED = "exhausted"


@frozen
class BudgetStatus:
    """The status of one objective in a period.

    A `budget_left` of None means that the period has no data. `burn` maps each window to its burn rate, and omits
    windows without data.
    """

    objective: Objective
    counts: TallySum
    budget_left: float | None = None
    """The remaining fraction of the budget. It is negative if the budget is overspent."""
    budget_seconds: float | None = None
    """The total budget. It is None for drills, whose budget is not measured in time."""
    burn: dict[str, float] = field(default_factory=dict)
    unmeasured_seconds: int = 0
    """The seconds of the period for which no node reported data.

    It is set only for the exposure objective, which tracks time with reduced redundancy. Every running node measures
    that objective, so a gap in its data means that no node reported.
    """
    downtime: Downtime | None = None
    """The time in which no node served. Only availability objectives have it, once the cluster measures it."""

    @property
    def attained(self) -> float | None:
        return 1 - self.counts.bad / self.counts.total if self.counts.total else None

    @property
    def seconds_left(self) -> float | None:
        return (
            None if self.budget_left is None or self.budget_seconds is None else self.budget_left * self.budget_seconds
        )

    @property
    def sustained_rates(self) -> Mapping[str, float]:
        """For each pair of windows that both have data, the lower of the two burn rates."""
        pairs = {name: pair for name, pair in PAIRS.items() if pair.long in self.burn and pair.short in self.burn}
        return {name: min(self.burn[pair.long], self.burn[pair.short]) for name, pair in pairs.items()}

    @property
    def burning(self) -> tuple[str, ...]:
        """The names of the window pairs whose burn rate exceeds their threshold."""
        return tuple(name for name, rate in self.sustained_rates.items() if rate > PAIRS[name].rate)

    @property
    def state(self) -> State:
        if self.budget_left is None:
            return State.NO_DATA
        if self.budget_left < LOW:
            return State.LOW if self.budget_left > 0 else State.EXHAUSTED
        return State.BURNING if self.burning else State.OK


def describe_below_target(standings: Iterable[BudgetStatus]) -> str:
    """Explains why some objectives are below target but still have budget left. Returns "" if there are none."""
    names = [
        status.objective.name
        for status in standings
        if status.attained is not None and status.attained < status.objective.target and (status.budget_left or 0) > 0
    ]
    why = "The budget covers the whole period, and only part of the period has been measured."
    return f"Below target so far, but within budget: {join_first_few(names)}. {why}" if names else ""


def describe_unmeasured(standings: Iterable[BudgetStatus]) -> str:
    """Describes how much time has no data. Returns "" if the gap is so short that a restart could explain it."""
    statuses = tuple(standings)
    seconds = max((status.unmeasured_seconds for status in statuses), default=0)
    why = "All nodes were down, or their counts were lost. The figures do not include any outage during that time."
    if find_downtime(statuses) is not None:
        why = "All nodes were down, or their counts were lost. Outages are measured separately, as downtime."
    return f"No data for {format_duration(seconds)} of this period. {why}" if seconds > 2 * MINUTE else ""


def find_downtime(standings: Iterable[BudgetStatus]) -> Downtime | None:
    """Returns the cluster's downtime, which is that of the objective that has been measured for the longest time."""
    measured = (status.downtime for status in standings if status.downtime is not None)
    return max(measured, key=lambda downtime: downtime.measured_seconds + downtime.unknown_seconds, default=None)


def list_downtime_notes(standings: Iterable[BudgetStatus], period: Period) -> list[str]:
    downtime = find_downtime(standings)
    return [] if downtime is None else list(describe_downtime(downtime, period))


def budget_query_spans(period: Period, now: int) -> tuple[TallySpan, ...]:
    """Returns the time spans that `budget_status` needs: the period, plus the burn rate windows if it is ongoing."""
    whole = TallySpan(width=QUARTER, start=period.start, end=period.end)
    return (whole,) if period.end <= now else (whole, *(_build_window(seconds, now) for seconds in WINDOWS.values()))


def budget_status(objective: Objective, found: SeriesSums, period: Period, now: int) -> BudgetStatus:
    """Computes an objective's remaining budget and burn rates.

    `found` holds the sums over the time spans that `budget_query_spans(period, now)` returns.
    """
    counts, *recent = found.sums
    burn = _compute_burn_rates(objective, dict(zip(WINDOWS, recent, strict=False)), found.since, now)
    if not counts.total:
        return BudgetStatus(objective=objective, counts=counts, burn=burn)
    share = counts.bad / counts.total
    if objective.unit is Unit.DRILLS:
        return BudgetStatus(
            objective=objective, counts=counts, budget_left=round(1 - share / objective.error_budget, 9)
        )
    measured = counts.total
    if objective.unit is Unit.REQUESTS:
        measured = max(1, min(now, period.end) - max(period.start, found.since))
    # A finished month's budget covers only its measured time, so that the budget and the target agree.
    budget = objective.error_budget * (measured if period.end <= now else period.end - period.start)
    left = round(1 - share * measured / budget, 9)
    return BudgetStatus(objective=objective, counts=counts, budget_left=left, budget_seconds=budget, burn=burn)


def charge_downtime(
    status: BudgetStatus, downtime: Downtime, during: Sequence[TallySum], *, since: int, period: Period, now: int
) -> BudgetStatus:
    """Returns the status of an availability objective, with the downtime taken from its budget.

    `during` holds the request counts of `downtime.list_quarters()`. `since` is the time of the first request, or 0.
    """
    if not downtime.outages:
        return replace(status, downtime=downtime)
    allowed, counts = status.objective.error_budget, status.counts
    counted_seconds = max(1, min(now, period.end) - max(period.start, since)) if counts.total else 0
    seconds_per_failure = counted_seconds / max(1, counts.total)
    consumed = counts.bad * seconds_per_failure
    for quarters, requests in zip(downtime.list_quarters(), during, strict=True):
        down = count_seconds(clip(downtime.outages, quarters.start, quarters.end))
        consumed += max(0.0, down - requests.bad * seconds_per_failure)
    is_over, burn = period.end <= now, dict(status.burn)
    budget = allowed * (max(counted_seconds, downtime.measured_seconds) if is_over else period.end - period.start)
    for name, seconds in () if is_over else WINDOWS.items():
        if down := count_seconds(clip(downtime.outages, now - seconds, now)):
            burn[name] = max(burn.get(name, 0.0), down / seconds / allowed)
    left = round(1 - consumed / budget, 9)
    return replace(status, downtime=downtime, budget_left=left, budget_seconds=budget, burn=burn)


def _build_window(seconds: int, now: int) -> TallySpan:
    width = MINUTE if seconds < MINUTES_KEPT_SECONDS else QUARTER
    return TallySpan(width=width, start=(now - seconds) // width * width, end=now + 2 * MINUTE)


def _compute_burn_rates(objective: Objective, recent: Mapping[str, TallySum], since: int, now: int) -> dict[str, float]:
    if objective.unit is Unit.DRILLS:
        return {}
    rates = {}
    for name, counts in recent.items():
        length = now - _build_window(WINDOWS[name], now).start
        if objective.unit is Unit.SECONDS:
            # Nodes report bad seconds at once and good ones hourly, so a short window without data was good.
            if counts.total or recent[_HEARD_WINDOW].total:
                rates[name] = counts.bad / length / objective.error_budget
        elif counts.total:
            rates[name] = counts.bad / counts.total * min(1, max(1, now - since) / length) / objective.error_budget
    return rates
