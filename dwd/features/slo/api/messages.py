"""Objectives, budgets and explanations as messages."""

from __future__ import annotations

from collections.abc import Iterable

from dwd.base.slo.objectives import Objective, Unit
from dwd.features.slo.core.budgets import WINDOWS, BudgetStatus
from dwd.features.slo.core.explanation import Consumer, Explanation
from dwd.features.slo.core.periods import Exclusion, Period
from dwd.pb.admin.v1 import slos_pb2 as pb


def objective_message(objective: Objective) -> pb.Objective:
    return pb.Objective(
        name=objective.name,
        indicator=objective.indicator,
        bucket=objective.bucket,
        request_class=objective.request_class or "",
        target=objective.target,
        bound_seconds=objective.bound_seconds,
        source=objective.source,
        promise=objective.promise,
        unit=objective.unit,
    )


def status_message(standing: BudgetStatus, *, running: bool) -> pb.ObjectiveStanding:
    counts, budget, left = standing.counts, standing.budget_seconds, standing.seconds_left
    windows = WINDOWS if running and standing.objective.unit is not Unit.DRILLS else ()
    return pb.ObjectiveStanding(
        objective=objective_message(standing.objective),
        state=standing.state,
        total=counts.total,
        bad=counts.bad,
        excluded_total=counts.excluded_total,
        excluded_bad=counts.excluded_bad,
        attained=standing.attained,
        budget_left=standing.budget_left,
        budget_minutes=None if budget is None else round(budget / 60, 4),
        minutes_left=None if left is None else round(left / 60, 4),
        burn=[pb.BurnRate(window=window, rate=standing.burn.get(window)) for window in windows],
    )


def period_message(period: Period) -> pb.SloPeriod:
    return pb.SloPeriod(
        name=period.name, from_unix_ms=period.start * 1000, to_unix_ms=period.end * 1000, zone=period.zone
    )


def excluded_messages(windows: Iterable[Exclusion]) -> list[pb.ExcludedSpan]:
    return [pb.ExcludedSpan(from_unix_ms=one.start * 1000, to_unix_ms=one.end * 1000, why=one.why) for one in windows]


def explanation_message(found: Explanation, period: Period, *, running: bool) -> pb.ObjectiveExplanation:
    def consumers(some: Iterable[Consumer]) -> list[pb.BudgetConsumer]:
        return [pb.BudgetConsumer(name=one.name, bad=one.bad, share=found.share(one.bad)) for one in some]

    episodes = (
        pb.BudgetEpisode(
            from_unix_ms=one.start * 1000,
            to_unix_ms=one.end * 1000,
            bad=one.bad,
            share=found.share(one.bad),
            event=one.event,
            event_text=one.event_text,
        )
        for one in found.episodes
    )
    return pb.ObjectiveExplanation(
        period=period_message(period),
        standing=status_message(found.standing, running=running),
        nodes=consumers(found.nodes),
        buckets=consumers(found.buckets),
        codes=consumers(found.codes),
        episodes=episodes,
        days=[pb.SloDay(from_unix_ms=day.start * 1000, total=day.total, bad=day.bad) for day in found.days],
    )
