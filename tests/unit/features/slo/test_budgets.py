"""Budgets, burn rates, periods and episodes as arithmetic."""

from typing import Any

import pytest

from dwd.base.errors import InvalidArgument
from dwd.base.policy import TIERS
from dwd.base.slo.objectives import Indicator, Objective, default_objectives
from dwd.features.slo.core.budgets import BudgetStatus, State, budget_status, describe_below_target
from dwd.features.slo.core.explanation import Episode, explain_budget, with_event
from dwd.features.slo.core.periods import calendar_month, parse_month, rolling_period
from dwd.features.slo.core.slo_settings import TIME_ZONE
from dwd.meta.core.control.events.commands import EventRow, Severity
from dwd.meta.core.control.slo_counters.commands import QUARTER, SeriesSums, TallyRow, TallyRowsAnswer, TallySum
from tests.unit.features.slo.site import at

NOW = at("2023-11-15T12:00Z")
AVAILABILITY = Objective(name="a", indicator=Indicator.AVAILABILITY, target=0.999)


def stands(whole: tuple[int, int], *recent: tuple[int, int], since: int = 1, **changes: Any) -> BudgetStatus:
    """Each pair is (total, bad); `recent` are the windows, shortest first."""
    pairs = (whole, *recent, *[(0, 0)] * (5 - len(recent)))
    found = SeriesSums(since=since, sums=tuple(TallySum(total=total, bad=bad) for total, bad in pairs))
    return budget_status(changes.get("objective", AVAILABILITY), found, rolling_period(NOW, "UTC"), NOW)


def test_tiers_promise_what_they_are_sold_with() -> None:
    found = {
        name: (default_objectives(tier)[0].target, default_objectives(tier)[1].bound_seconds)
        for name, tier in TIERS.items()
    }
    assert found == {
        "individual": (0.99, 0.5),
        "smb": (0.995, 0.2),
        "enterprise": (0.999, 0.1),
        "high-stakes": (0.9995, 0.05),
        "hyperscale": (0.9999, 0.02),
    }


def test_budget_follows_the_share_of_failures_once_30_days_are_counted() -> None:
    found = [stands((total, bad)) for total, bad in ((0, 0), (10**6, 0), (10**6, 500), (10**6, 950), (10**6, 2_000))]
    assert [one.state for one in found] == [State.NO_DATA, State.OK, State.OK, State.LOW, State.EXHAUSTED]
    assert (found[0].attained, found[0].seconds_left, found[0].burn) == (None, None, {})
    assert [one.seconds_left / 60 for one in found[1:]] == pytest.approx([43.2, 21.6, 2.16, -43.2], abs=0.05)


def test_young_cluster_spends_no_more_than_the_time_it_has_run() -> None:
    found = stands(*[(1, 1)] * 6, since=NOW - 30)
    assert (found.seconds_left, found.burning) == (pytest.approx(43.2 * 60 - 30), ())
    assert "within budget: a." in describe_below_target([found])
    assert describe_below_target([stands((0, 0)), stands((10**6, 500)), stands((10**6, 2_000))]) == ""


@pytest.mark.parametrize(
    ("bad", "burning"),
    [
        ((15, 0, 15, 0, 0), ("fast",)),
        ((14, 0, 900, 0, 0), ()),
        ((900, 0, 14, 0, 0), ()),
        ((0, 7, 0, 7, 0), ("medium",)),
        ((0, 0, 0, 2, 2), ("slow",)),
    ],
)
def test_budget_burns_only_while_both_windows_of_a_pair_do(bad: tuple[int, ...], burning: tuple[str, ...]) -> None:
    found = stands((10**9, 0), *((1_000, one) for one in bad))
    assert (found.burning, found.state) == (burning, State.BURNING if burning else State.OK)


def test_month_that_is_over_has_budget_left_exactly_where_it_met_its_target() -> None:
    period = calendar_month("2023-10", "UTC")
    sums = (SeriesSums(since=period.end - 600, sums=(TallySum(total=1_000, bad=bad),)) for bad in (1, 2))
    assert [budget_status(AVAILABILITY, one, period, NOW).budget_left for one in sums] == [0, -1]


def test_days_and_months_follow_the_calendar_of_their_zone() -> None:
    starts = calendar_month("2023-10", "Europe/Berlin").day_starts()
    assert (len(starts), starts[0], starts[29] - starts[28]) == (31, at("2023-09-30T22:00Z"), 25 * 3_600)
    assert len(calendar_month("2024-02", "UTC").day_starts()) == 29
    new_year = at("2023-12-31T23:30Z")
    assert [parse_month("last", new_year, zone) for zone in ("UTC", "Europe/Berlin")] == ["2023-11", "2023-12"]


@pytest.mark.parametrize("text", ["", "2023-13", "2023-1", "0000-01", "../etc", "Europe", "Mars/Olympus"])
def test_what_is_no_month_and_no_zone_is_refused(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_month(text, NOW, "UTC")
    with pytest.raises(InvalidArgument):
        TIME_ZONE.parse(text)


def test_episodes_join_bad_quarters_and_leave_out_the_trickle() -> None:
    rows = tuple(
        TallyRow(start=(start := NOW - (9 - n) * QUARTER), total=10_000, bad=bad, first_bad=start, last_bad=start + 840)
        for n, bad in enumerate((1, 50, 70, 1, 1, 500))
    )
    found = explain_budget(stands((60_000, 623)), TallyRowsAnswer(rows=rows), rolling_period(NOW, "UTC"), NOW)
    assert [(one.bad, one.end - one.start) for one in found.episodes] == [(500, QUARTER), (120, 2 * QUARTER)]
    assert [day.bad for day in found.days] == [0] * 30 + [623]


def test_event_beside_an_episode_is_the_nearest_warning_that_is_no_alert() -> None:
    def event(number: int, seconds: int, kind: str, severity: Severity = Severity.WARNING) -> EventRow:
        at_ms = (NOW + seconds) * 1000
        return EventRow(event=number, unix_ms=at_ms, kind=kind, text=kind, about=(), severity=severity, cause=0, by="")

    episode = Episode(start=NOW, end=NOW + 3_600, bad=1)
    far, alert = event(1, -400, "device.failed"), event(5, 10, "alert.firing")
    near = [event(2, -200, "job.failed"), event(3, -20, "node.down"), event(4, 5, "group.led", Severity.INFO)]
    assert with_event(episode, [far, *near, alert]).event == "e3"
    assert with_event(episode, [far, alert]) == episode
