"""The laws of retention."""

from dataclasses import replace
from datetime import datetime

from hypothesis import given
from hypothesis import strategies as st

from dwd.base.units import DAY_MS
from dwd.features.backup.core.retention import Retention, plan_retention

NOW = 1_800_000_000_000
COUNTS = ("last", "daily", "weekly", "monthly", "yearly", "point_in_time_days")
AGES = st.integers(-24, 200) | st.integers(0, 30_000)
CUTS = st.dictionaries(st.integers(1, 40), AGES.map(lambda hours: NOW - hours * 3_600_000), min_size=1, max_size=20)
RULES = st.builds(
    Retention, zone=st.sampled_from(["UTC", "Pacific/Chatham"]), **dict.fromkeys(COUNTS, st.integers(0, 3))
)


@given(CUTS, RULES, st.sets(st.integers(1, 40), max_size=3))
def test_promises_hold_and_a_second_prune_removes_nothing(
    cuts: dict[int, int], rule: Retention, held: set[int]
) -> None:
    pinned = dict.fromkeys(held, "held")
    kept = plan_retention(cuts, rule, NOW, pinned)
    assert (held & cuts.keys()) | kept.bases <= kept.reasons.keys() <= cuts.keys()
    assert max(cuts) in kept.bases
    assert plan_retention({number: cuts[number] for number in kept.reasons}, rule, NOW, pinned) == kept
    since = NOW - rule.point_in_time_days * DAY_MS
    for moment in (since, *(cut for cut in cuts.values() if cut > since)) if rule.point_in_time_days else ():
        before = [(cut, number) for number, cut in cuts.items() if cut <= moment]
        assert not before or max(before)[1] in kept.bases


@given(CUTS, RULES.filter(lambda rule: not rule.keeps_all), st.sampled_from(COUNTS))
def test_no_less_is_kept_when_a_rule_grows(cuts: dict[int, int], rule: Retention, count: str) -> None:
    longer = replace(rule, **{count: getattr(rule, count) + 1})
    assert plan_retention(cuts, rule, NOW, {}).reasons.keys() <= plan_retention(cuts, longer, NOW, {}).reasons.keys()


def test_periods_follow_the_calendar_of_the_zone() -> None:
    times = ("2025-06-01T12", "2026-12-27T12", "2026-12-31T12", "2026-12-31T23", "2027-01-01T12")
    cuts = {at: int(datetime.fromisoformat(f"{time}:30Z").timestamp()) * 1000 for at, time in enumerate(times, 1)}
    for rule, wanted in {
        Retention(): {1, 2, 3, 4, 5},
        Retention(last=2): {4, 5},
        Retention(daily=2, zone="Europe/Berlin"): {3, 5},
        Retention(weekly=2): {2, 5},
        Retention(monthly=2): {4, 5},
        Retention(yearly=3): {1, 4, 5},
    }.items():
        assert plan_retention(cuts, rule, NOW, {}).reasons.keys() == wanted
