"""What the forecaster learns, and what it says of its own errors."""

from collections.abc import Callable

import pytest

from dwd.base.json_form import from_json, to_json
from dwd.cluster.sharding.core.forecast import HORIZON, Forecaster, Seasons
from tests.support.fakes.virtual_time import SeededRng

MINUTE_MS, DAY = 60_000, 1_440


def taught(load: Callable[[int], float], minutes: range, forecaster: Forecaster | None = None) -> Forecaster:
    forecaster = forecaster or Forecaster(Seasons(), 60 * minutes.step)
    for minute in minutes:
        forecaster.observe(load(minute), minute * MINUTE_MS)
    return forecaster


def office(minute: int) -> float:
    """It is busy from nine to five, on five days of seven."""
    return 1_000 if 9 * 60 <= minute % DAY < 17 * 60 and minute // DAY % 7 < 5 else 100


def test_trend_is_followed_through_noise() -> None:
    rng = SeededRng(3)
    forecaster = taught(lambda minute: 10 * minute + rng.uniform(-8, 8), range(61))
    assert forecaster.forecast(HORIZON) == pytest.approx(700, rel=0.05)
    assert forecaster.is_accurate


def test_error_is_that_of_forecasts_made_one_horizon_earlier() -> None:
    forecaster = taught(lambda minute: 100 if minute < 10 else 200, range(14))
    assert forecaster.error is None
    taught(lambda _: 200, range(14, 15), forecaster)
    assert forecaster.error == pytest.approx(0.5)
    assert not forecaster.is_accurate
    assert taught(lambda _: 200, range(15, 60), forecaster).is_accurate


def test_morning_is_foreseen_on_the_second_day() -> None:
    forecaster = taught(office, range(DAY + 9 * 60 - 4))
    assert (forecaster.load, forecaster.predict_windows_to_limit(900), forecaster.is_accurate) == (100, 5, True)


def test_weekend_is_told_from_weekdays_after_some_weeks() -> None:
    seasons = taught(office, range(0, 28 * DAY, 15)).seasons
    monday, saturday = (seasons.predict_load((day * DAY + 12 * 60) // 15) or 0 for day in (28, 33))
    assert (monday, saturday) == pytest.approx((1_000, 100), rel=0.25)
    assert from_json(Seasons, to_json(seasons)) == seasons
    assert len(to_json(seasons)) < 2_500


def test_half_of_a_shard_expects_half_of_its_morning() -> None:
    seasons = taught(office, range(0, DAY + 60, 15)).seasons.without_base_level()
    half = taught(lambda minute: office(minute) / 2, range(DAY + 8 * 60, DAY + 9 * 60 - 4), Forecaster(seasons, 60))
    assert half.forecast(HORIZON) == pytest.approx(500, rel=0.05)


def test_idle_shard_has_nothing_to_keep() -> None:
    assert not taught(lambda _: 0, range(0, 2 * DAY, 15)).seasons.has_daily_pattern
